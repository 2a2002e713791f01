// SPDX-License-Identifier: MPL-2.0

const wrappers = 3; // through how many mail filters a link may have passed
// A whole code has 43 characters after its day, so what is glued to it does not count.
const codeStart = /^(?:claim_[0-9]+_[\w-]{43}|[\w-]*)/;

/**
 * Returns what stands before the # of a link, and the code behind it, as it arrives after mail programs
 * have changed it. Each is empty if there is none. Of a link that a filter has wrapped in its own, `page`
 * is the inner one.
 */
export function splitLink(given: string): { page: string; code: string } {
  const plain = given.replace(/[\r\n]/g, "").replace(/^[\s<(["']+/, "");
  let text = plain;
  for (let i = 0; i < wrappers && !text.includes("#claim_"); i++) {
    text = text.replace(/%[2-7][0-9a-f]/gi, (encoded) => decodeURIComponent(encoded));
    text = text.replace("*claim_", "#claim_"); // as Proofpoint writes it
  }
  if (!text.includes("#claim_")) text = plain;
  const at = text.indexOf(text.includes("#claim_") ? "#claim_" : "#");
  if (at < 0 && text.includes("/")) return { page: "", code: "" };
  if (at < 0 && !text.startsWith("claim_")) return { page: "", code: text.replace(/[\s>"']+$/, "") }; // the engine judges it
  const page = text.slice(0, Math.max(at, 0));
  const start = [...page.matchAll(/https?:\/\//gi)].at(text === plain ? 0 : -1);
  return { page: page.slice(start?.index), code: codeStart.exec(text.slice(at + 1))?.[0] ?? "" };
}
