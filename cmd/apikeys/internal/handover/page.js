// SPDX-License-Identifier: MPL-2.0

import { examples } from "./example.js";

const element = (id) => document.getElementById(id);
const provider = document.body.dataset.provider || "your provider";

// tell shows a problem below the element that it is about.
function tell(text, about) {
  about.after(element("problem"));
  element("problem").textContent = text;
  element("problem").hidden = false;
  element("problem").scrollIntoView({ block: "nearest" });
}

// ask sends the request of a button, which waits for the answer. It returns the data of the answer, or
// shows the problem and returns nothing. refused makes the text for a refusal from its reason.
async function ask(button, path, body, refused) {
  if (button.ariaDisabled) return; // a disabled button would lose the focus
  button.ariaDisabled = "true";
  element("problem").hidden = true;
  let text = "There is no connection. Try again.";
  try {
    const response = await fetch(`v1/apikeys/${path}`, {
      method: "POST",
      headers: { "Content-Type": "application/json" },
      body: JSON.stringify(body),
      signal: AbortSignal.timeout?.(30_000),
    });
    const answer = await response.json();
    if (response.ok) return answer.data;
    text = response.status === 400 ? refused(answer.errors[0]) : "This is not possible at the moment. Try again in a minute.";
  } catch {
    // The text says it.
  } finally {
    button.ariaDisabled = null;
  }
  tell(text, button);
}

// Times are in UTC, as in the provider's e-mails.
const date = (time) => `${new Date(time).toLocaleString("en-GB", { dateStyle: "long", timeStyle: "short", timeZone: "UTC" })} UTC`;
const timeIn = (reason) => /\d{4}-\d\d-\d\dT[\d:]+Z/.exec(reason)?.[0];

// span writes a number of seconds in the largest unit of which there are two or more.
function span(seconds) {
  for (const [unit, size] of [["days", 86400], ["hours", 3600], ["minutes", 60]]) {
    if (seconds >= 2 * size) return `${Math.floor(seconds / size)} ${unit}`;
  }
  return `${seconds} seconds`;
}

// oldKey says until when the key before that of an answer works. expires is its own end, if it has one.
function oldKey(answer, expires) {
  if (answer.overlap_ends) return `Your old key works until ${date(answer.overlap_ends)}.`;
  if ("overlap_period" in answer) {
    const limit = expires ? `, but not after ${date(expires)}` : "";
    return `Your old key works until you use the new one, and ${span(answer.overlap_period)} more${limit}. A test counts as use.`;
  }
  return "If you have an older key, replace it with this one now.";
}

// fitKey makes the field as high as the key, for browsers without field-sizing.
function fitKey() {
  if (CSS.supports("field-sizing", "content")) return;
  element("key").style.height = "auto";
  element("key").style.height = `${element("key").scrollHeight + 4}px`;
}
addEventListener("resize", fitKey);

function present(answer, oldExpires) {
  element("name").textContent = answer.name ? ` for ${answer.name}` : "";
  element("key").value = answer.api_key;
  element("former").textContent = oldKey(answer, oldExpires);
  if (element("examples")) {
    for (const [id, text] of Object.entries(examples(answer.api_key, element("examples").dataset))) element(id).textContent = text;
  }
  for (const button of document.querySelectorAll("[data-copies]")) button.textContent = "Copy";
  element("result").hidden = false;
  fitKey();
  element("key").focus();
  element("key").select();
}

for (const button of document.querySelectorAll("[data-copies]")) {
  button.addEventListener("click", async () => {
    const source = element(button.dataset.copies);
    if (source.select) source.select();
    else getSelection().selectAllChildren(source);
    try {
      await navigator.clipboard.writeText(source.value ?? source.textContent);
      button.textContent = "Copied";
    } catch {
      tell("Your browser does not let this page copy. The text is selected: copy it yourself.", button);
    }
  });
}

// The code stands behind the # of the link, and is sent only when the button is pressed. It ends at the
// first character that it cannot have. For ten minutes, the engine repeats its answer to the same code
// and request_id. So the browser keeps the id until the key was shown. After that, only the entry of
// this page in the history of the tab has both, for Back and Reload.
const repeatable = 10 * 60_000;
const behind = location.hash.slice(1).replace(/%(5f|2d)/gi, (encoded) => decodeURIComponent(encoded));
const shown = !behind && Date.now() - history.state?.time < repeatable ? history.state : undefined;
const code = shown?.code ?? /claim_[0-9]+_[\w-]{43}/.exec(behind)?.[0];
let requestID = shown?.requestID;
element("fetch").hidden = !code;
if (behind && !code) tell(`This link is incomplete. Copy all of it from the message, or ask ${provider} for a new one.`, element("fetch"));

// remembered runs a step with the storage of the browser, which may be switched off.
function remembered(step) {
  try {
    return step(localStorage);
  } catch {
    return undefined;
  }
}

element("show").addEventListener("click", async () => {
  requestID ??= remembered((storage) => storage.getItem("request_id")) ?? crypto.getRandomValues(new Uint32Array(4)).join("-");
  if (!shown) remembered((storage) => storage.setItem("request_id", requestID));
  const answer = await ask(element("show"), "claim", { code, request_id: requestID }, () => {
    element("show").disabled = true;
    return `This link has been used, its time is over, or a newer one has replaced it. Ask ${provider} for a new one, unless you have a newer link already.`;
  });
  if (!answer) return;
  if (!shown) remembered((storage) => storage.removeItem("request_id"));
  history.replaceState(shown ?? { code, requestID, time: Date.now() }, "", location.pathname);
  element("fetch").hidden = true;
  present(answer);
});

// notHeld says why a key cannot be checked or replaced.
function notHeld(reason) {
  if (reason.includes("it ended at")) return `This key ended on ${date(timeIn(reason))}. If you have no newer one, ask ${provider} for a link.`;
  return `This key cannot be checked or replaced here. It may be incomplete or expired, or ${provider} replaces it for you. If in doubt, ask ${provider}.`;
}

let checkedExpires;

function forgetCheck() {
  element("until").textContent = "";
  element("replace").hidden = true;
}
element("mine").addEventListener("input", forgetCheck);

element("check").addEventListener("submit", async (event) => {
  event.preventDefault();
  forgetCheck();
  const key = element("mine").value;
  const found = await ask(element("look"), "lookup-self", { api_key: key }, notHeld);
  if (!found || key !== element("mine").value) return;
  checkedExpires = found.expire_time;
  const overlap = new Date(found.overlap_ends) < new Date() ? found.accepted_until : found.overlap_ends;
  const [end] = [overlap, found.expire_time].filter(Boolean).sort();
  element("until").textContent = end
    ? `This key works until ${date(end)}.${found.superseded_by ? " There is a newer one: get it with the button." : ""}`
    : "This key works. No last day is set.";
  element("replace").hidden = false;
  element("replace").scrollIntoView({ block: "nearest" });
});

element("replace").addEventListener("click", async () => {
  const answer = await ask(element("replace"), "rotate-self", { api_key: element("mine").value }, (reason) => {
    if (reason.includes("is new")) return `This key is new. You can replace it after ${date(timeIn(reason))}.`;
    if (reason.includes("ask again then")) {
      return `A new key is being prepared. You can get it here after ${date(timeIn(reason))}. Until then, use the one that you have.`;
    }
    if (reason.includes("ask again later")) return "This key works, but cannot be replaced now. Try again tomorrow.";
    return reason.includes("is over") ? `It is too late to replace this key here. Ask ${provider} for a link.` : notHeld(reason);
  });
  if (!answer) return;
  forgetCheck();
  present(answer, checkedExpires);
});

// Another link in the same tab changes only what is behind the #.
addEventListener("hashchange", () => location.reload());
