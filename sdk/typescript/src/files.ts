// SPDX-License-Identifier: MPL-2.0

import { open } from "node:fs/promises";
import { NoKeyError } from "./errors.js";
import { type Fetched, Key, type Origin } from "./key.js";
import { shownFile, shownVariable } from "./shown.js";

const maxFile = 64 << 10;
const poll = 1_000;

/**
 * Takes the key from a file that Vault Agent renders, or anything that replaces it in one step.
 *
 * The file holds the API key alone, or the answer of static-creds as JSON, `{{ .Data | toJSON }}`
 * in a template of Agent, which tells the version too. It is read every second while it is asked
 * for, and at once when a server refuses the key.
 */
export function file(path: string): Origin {
  return {
    pause: 50,
    patience: 5_000, // Agent looks every 2 seconds at its quickest
    toString: () => shownFile(path),
    async fetch() {
      const text = trim(await readText(path));
      try {
        return { key: text.startsWith("{") ? parseAnswer(text) : parseKey(text), after: poll };
      } catch {
        throw new NoKeyError(`${shownFile(path)} holds no API key, nor one JSON object with api_key`);
      }
    },
  };
}

/**
 * Takes one or two keys from an environment variable, or from a file that a person keeps up to date.
 *
 * The first is sent, and after a refusal the other: so the new key can be put before the old one at
 * any time until the old one ends. White space, commas or line breaks stand between them; a line
 * that begins with # is a comment. A file is read again while the program runs.
 */
export function keys(from: string | { file: string }): Origin {
  return typeof from === "string"
    ? new Keys(
        () => `$${shownVariable(from)}`,
        async () => process.env[from],
      )
    : new Keys(
        () => shownFile(from.file),
        () => readText(from.file),
      );
}

class Keys implements Origin {
  readonly pause = 0;
  readonly patience = 0; // nobody changes the keys because a request waits
  readonly #name: () => string;
  readonly #read: () => Promise<string | undefined>;
  #refused = ""; // the key that was refused last

  constructor(name: () => string, read: () => Promise<string | undefined>) {
    this.#name = name;
    this.#read = read;
  }

  toString(): string {
    return this.#name();
  }

  async fetch(refused?: Key): Promise<Fetched> {
    const text = await this.#read();
    if (text === undefined) {
      throw new NoKeyError(`keys takes the name of an environment variable, and ${this} is not set`);
    }
    const found = parseKeys(text);
    const first = found[0];
    if (!first || found.length > 2) {
      throw new NoKeyError(`${this} must hold one or two API keys, with a space, a comma or a line break between them`);
    }
    if (refused) this.#refused = refused.reveal();
    return { key: found.find((key) => key.reveal() !== this.#refused) ?? first, after: poll };
  }
}

/** Reads a short file as people and programs save it: with a byte-order mark or without, also in UTF-16. */
export async function readText(path: string): Promise<string> {
  const opened = await open(path).catch((error: NodeJS.ErrnoException) => {
    throw new NoKeyError(`${shownFile(path)} cannot be opened: ${error.code}`);
  });
  try {
    const { buffer, bytesRead } = await opened.read(Buffer.alloc(maxFile + 1), 0, maxFile + 1, 0);
    if (bytesRead > maxFile) throw new NoKeyError(`${shownFile(path)} is longer than ${maxFile} bytes`);
    const content = buffer.subarray(0, bytesRead);
    const mark = content.subarray(0, 2).toString("hex");
    const encoding = mark === "fffe" ? "utf-16le" : mark === "feff" ? "utf-16be" : "utf-8";
    return new TextDecoder(encoding).decode(content);
  } finally {
    await opened.close();
  }
}

const blank = /[\s\x85\u200b-\u200d\u2060]/;
const quotes = ['""', "''", "``", "“”", "„“", "‘’", "«»"];

/** Removes white space, and the characters without a width that web pages and files begin or end with. */
function trim(text: string): string {
  let [from, to] = [0, text.length];
  while (from < to && blank.test(text.charAt(from))) from++;
  while (from < to && blank.test(text.charAt(to - 1))) to--;
  return text.slice(from, to);
}

/** Makes a key of a text, without what comes along when it is pasted. The rule is that of sdk/token.Unwrap. */
function parseKey(text: string): Key {
  let key = trim(text);
  while (key.length > 1 && quotes.includes(key.charAt(0) + key.slice(-1))) key = trim(key.slice(1, -1));
  return new Key(key);
}

function parseAnswer(text: string): Key {
  const answer = JSON.parse(text) as { api_key: string; version?: unknown };
  return new Key(answer.api_key, Number.isInteger(answer.version) ? Math.max(0, Number(answer.version)) : 0);
}

function parseKeys(text: string): Key[] {
  const lines = text.split(/\r?\n/).filter((line) => !trim(line).startsWith("#"));
  const words = lines
    .join(" ")
    .split(/[\s,;]+/)
    .filter(trim);
  try {
    return words.map(parseKey);
  } catch {
    return [];
  }
}
