// SPDX-License-Identifier: MPL-2.0

// The page keeps its session here alone: a reload forgets it. The address says what is
// shown, as #/keys/acme, so that links, back and forward work as everywhere.
const element = (id) => document.getElementById(id);
const main = element("main");
let session = "";
// searches are the texts that were searched for. An address has only the number of its text, which may
// be a key.
const searches = [""];
// shownAt is when the page that is there was read.
let shownAt = 0;
let asking = new AbortController();
// places has where the reader was on each page that was left, by the visit in the state of its history entry.
// The browser cannot restore that, because a page is read again.
const places = new Map();
let visit = null;
history.scrollRestoration = "manual";

// pages are by the first part of an address.
const pages = { "": "overview", all: "keys", keys: "key", rollovers: "rollovers", incidents: "incidents", search: "search" };

function post(path, body, signal) {
  const headers = { "Content-Type": "application/json", "Apikeys-Session": session };
  return fetch(path, { method: "POST", headers, body: JSON.stringify(body), signal });
}

// say tells what goes on, to screen readers too.
function say(text) {
  element("status").textContent = text;
}

// fragment is markup of the server, which is ready to be shown.
function fragment(markup) {
  const content = document.createElement("template");
  content.innerHTML = markup;
  return content.content;
}

// read returns the last line of an answer. Those before it say how far it is, and may have
// a part that can be shown by then.
async function read(response, showPart) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let text = "";
  for (;;) {
    const { done, value } = await reader.read();
    if (done) {
      throw new Error("the answer was cut off");
    }
    const lines = (text + value).split("\n");
    text = lines.pop();
    for (const line of lines.map((one) => JSON.parse(one))) {
      if (!line.progress) {
        return line;
      }
      say(line.progress);
      if (line.html) {
        showPart(fragment(line.html));
      }
    }
  }
}

// label says in the navigation and the title which page main has, and returns its heading.
function label(page) {
  for (const link of document.querySelectorAll("nav a")) {
    link.setAttribute("aria-current", page.startsWith(link.dataset.page.replace(/s$/, "")) ? "page" : "false");
  }
  const title = main.querySelector("h1");
  document.title = `${title?.textContent.trim() ?? ""} – API keys`;
  return title;
}

// ask returns what main is to show, or null where a look at the same page failed: then
// what is there stays, with the problem above it. shown.page is true where main has that
// page. Of one that takes longer it shows the first part until then.
async function ask(page, name, shown, signal) {
  const own = (id) => element(id).content.cloneNode(true);
  if (!session) {
    return own("locked");
  }
  try {
    const response = await post("view", { page, name, text: page === "search" ? (searches[name] ?? "") : "" }, signal);
    if (!response.ok) {
      return own("locked");
    }
    const whole = shown.page;
    const answer = await read(response, (part) => {
      if (whole || signal.aborted) {
        return;
      }
      main.replaceChildren(part);
      label(page);
      if (!shown.page) {
        scrollTo(0, 0);
      }
      shown.page = true;
    });
    const content = fragment(answer.html ?? "");
    if (answer.failed && shown.page) {
      element("notice").replaceChildren(content);
      return null;
    }
    return content;
  } catch (error) {
    if (signal.aborted) {
      throw error;
    }
    return own("gone");
  }
}

// plain is a part of an address as it was before it was encoded. Somebody may have typed
// one that never was.
function plain(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

// move notes the place on the page that is left, and returns that of the one in the address, if it has one.
function move() {
  if (visit) {
    places.set(visit, { top: scrollY, link: document.activeElement.closest("main a")?.getAttribute("href") });
  }
  visit = null; // until the next page is there
  if (!history.state) {
    history.replaceState({ visit: crypto.randomUUID() }, "");
  }
  return places.get(history.state.visit);
}

// show shows what the address says; again is true for the page that is there already.
async function show(again) {
  const [place, name = ""] = location.hash.slice(2).split("/").map(plain);
  const page = place === "incidents" && name ? "incident" : (pages[place] ?? place);
  const before = again ? null : move();
  asking.abort();
  asking = new AbortController();
  const { signal } = asking;
  say("Looking ...");
  element("notice").replaceChildren();
  const shown = { page: again };
  let content;
  try {
    content = await ask(page, name, shown, signal);
  } catch {
    return; // somebody went on to another page
  }
  say("");
  if (!content) {
    return;
  }
  main.replaceChildren(content);
  const only = main.querySelector("a[data-only]");
  if (only) {
    element("text").value = "";
    location.replace(only.href);
    return;
  }
  if (main.querySelector("[data-forget]")) {
    searches[name] = element("text").value = ""; // it was a key
  }
  shownAt = Date.now();
  const title = label(page);
  visit = history.state?.visit;
  if (before) {
    const link = [...main.querySelectorAll("a")].find((one) => one.getAttribute("href") === before.link);
    (link ?? title)?.focus({ preventScroll: true });
    scrollTo(0, before.top);
  } else if (!shown.page) {
    title?.focus();
    scrollTo(0, 0);
  } else if (document.activeElement === document.body) {
    title?.focus({ preventScroll: true }); // what had the focus is gone
  }
}

// go follows the address: a link that lets somebody in, or a page.
async function go() {
  const link = location.hash.match(/^#link=(.*)/);
  if (!link) {
    if (!location.hash || location.hash.startsWith("#/")) {
      await show(false);
    }
    return;
  }
  history.replaceState(null, "", "/#/");
  try {
    const response = await post("session", { link: link[1] });
    if (!response.ok) {
      main.replaceChildren(element("used").content.cloneNode(true));
      return;
    }
    session = (await response.json()).session;
  } catch {
    // The command has ended, as the page will say.
  }
  await show(false);
}

async function copy(button) {
  const command = button.previousElementSibling;
  const label = button.textContent;
  try {
    await navigator.clipboard.writeText(command.textContent);
    button.textContent = "Copied";
    say("Copied");
  } catch {
    getSelection().selectAllChildren(command);
    button.textContent = "Marked";
    say("Marked: copy it by hand");
  }
  setTimeout(() => {
    button.textContent = label;
    say("");
  }, 2000);
}

addEventListener("hashchange", go);
document.addEventListener("click", (event) => {
  const button = event.target.closest("button");
  if (event.target.matches(".skip")) {
    event.preventDefault(); // the address says which page is shown, and must stay
    main.focus();
  } else if (button?.matches(".copy")) {
    copy(button);
  } else if (button?.matches(".again")) {
    show(true);
  }
});
element("search").addEventListener("submit", (event) => {
  event.preventDefault();
  searches.push(element("text").value);
  location.hash = `#/search/${searches.length - 1}`;
});
main.addEventListener("submit", (event) => {
  event.preventDefault();
  const { role, state } = event.target.elements;
  location.hash = `#/all/${encodeURIComponent(`${role.value}:${state.value}`)}`;
});
// A page that stays open shows old things. It looks again when somebody comes back to it.
const oldAfter = 60_000;
function lookAgain() {
  if (session && !document.hidden && shownAt && Date.now() - shownAt > oldAfter) {
    shownAt = Date.now(); // once a minute, also if it fails
    show(true);
  }
}
document.addEventListener("visibilitychange", lookAgain);
addEventListener("focus", lookAgain);
go();
