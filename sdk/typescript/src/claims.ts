// SPDX-License-Identifier: MPL-2.0

import { createHmac, timingSafeEqual } from "node:crypto";
import { ClaimError, VaultError } from "./errors.js";
import { Exchange } from "./exchange.js";
import type { Fetched, Key, Origin } from "./key.js";
import { splitLink } from "./link.js";
import { shown } from "./shown.js";
import { Store, StoreError } from "./store.js";
import { Client, keyOf, type VaultOptions } from "./vault.js";

const tolerance = 300; // seconds
const remembered = 256;
const noCode =
  "the link has no claim code: if a mail filter has replaced it, open it in a browser, and copy the address from there";

/** What `claims` may be told besides the path of its file. */
export interface ClaimsOptions extends VaultOptions {
  /** The secrets of webhooks, whsec_... */
  secrets?: string[];
  /** After how many milliseconds a key is replaced. Without it, that happens only when the API says that it ends. */
  replaceEvery?: number;
  /** The time in milliseconds since 1970, for tests. */
  now?: () => number;
}

/** Header fields, such as a `Headers` or the `headers` of Node's requests. The case of names does not matter. */
export type HeaderFields = Iterable<readonly [string, string]> | Record<string, string | readonly string[] | undefined>;

/**
 * Takes keys by links or claim codes, each of which works once.
 *
 * A key that was claimed cannot be fetched again, so it is kept in the file `store`, which only its
 * owner may read. Links and codes come from a person (`redeem`), codes also from the webhooks of the
 * engine (`receive`).
 *
 * Before a key ends, it is exchanged for the next one, at the address of the link that it came from. If
 * there is an `address`, it is used instead of that of any link.
 */
export function claims(store: string, options: ClaimsOptions = {}): Claims {
  return new Claims(store, options);
}

/** The origin that `claims` makes. */
export class Claims implements Origin {
  readonly pause = 50;
  readonly patience = 5_000; // covers the delivery of a webhook, which begins with the rotation
  readonly awaits = "; the next key comes with the next claim code";
  readonly #store: Store;
  readonly #client: Client;
  readonly #fixed: boolean; // the program has named the address
  readonly #exchange: Exchange;
  readonly #now: () => number;
  readonly #secrets: Buffer[];
  readonly #done = new Set<string>();
  #public: Client | undefined; // of the last link
  #take: (key: Key) => void = () => {};
  #last: Promise<unknown> = Promise.resolve(); // one code at a time, in the order in which they come

  constructor(store: string, options: ClaimsOptions) {
    this.#store = new Store(store);
    this.#client = new Client(options);
    this.#fixed = options.address !== undefined;
    this.#now = options.now ?? Date.now;
    this.#exchange = new Exchange({
      store: this.#store,
      clientFor: (address) => this.#clientFor(address),
      take: (key) => this.#take(key),
      every: options.replaceEvery,
      now: this.#now,
    });
    this.#secrets = (options.secrets ?? []).map((text) => {
      const secret = Buffer.from(text.trim().replace(/^whsec_/, ""), "base64");
      if (secret.length === 0) throw new TypeError("the secret of a webhook must be whsec_ and base64");
      return secret;
    });
  }

  toString(): string {
    return shown(`${this.#client.mount}/claim`);
  }

  attach(take: (key: Key) => void): void {
    this.#take = take;
  }

  ending(key: Key, ends: Date): void {
    this.#exchange.ending(key, ends);
  }

  fetch(refused?: Key): Promise<Fetched> {
    return this.#exchange.look(refused);
  }

  /** Returns the client for a key that came from the address of a link. One that the program names wins. */
  #clientFor(address?: string): Client | undefined {
    if (this.#fixed) return this.#client;
    if (address && this.#public?.address !== address) this.#public = new Client({ address }, undefined, true);
    return address ? this.#public : undefined;
  }

  /**
   * Exchanges a link, or the code in it, for its key, which is the current one from then on.
   *
   * Rejects with ClaimError for a code that is no good, and with TypeError for a link that is not https.
   * After a VaultError that is `unavailable` the code may be good still: try again, or ask for a new one.
   */
  redeem(code: string): Promise<Key> {
    return this.#next(() => this.#redeem(code));
  }

  #next<T>(step: () => Promise<T>): Promise<T> {
    const done = this.#last.then(step, step);
    this.#last = done.catch(() => {});
    return done;
  }

  /** Claims a key and replaces the stored one in one step. */
  async #redeem(text: string, message?: string): Promise<Key> {
    const { page, code } = splitLink(text);
    if (!code) throw new ClaimError(noCode);
    const before = await this.#store.read().catch(() => undefined);
    const address = page ? addressOf(page) : before?.address;
    const client = this.#clientFor(address) ?? this.#client;
    const { key } = await this.#store.fill(async () => {
      const key = await this.#claim(client, code);
      this.#take(key);
      const messages = [...(before?.messages ?? []), ...(message ? [message] : [])];
      return { key, time: this.#now() / 1000, address, messages };
    });
    return key;
  }

  async #claim(client: Client, code: string): Promise<Key> {
    const answer = await client.call("POST", "claim", { code }).catch((error: unknown) => {
      if (error instanceof VaultError && error.status === 400) {
        throw new ClaimError("the claim code is unknown, was redeemed before, or its time is over");
      }
      throw error;
    });
    return keyOf(answer, client.mount);
  }

  /**
   * Takes a webhook of the engine, and returns the HTTP status to answer.
   *
   * `body` is the raw body. 401 means that it is not signed with one of the secrets, 503 that Vault
   * cannot be reached now, so that the engine delivers it again.
   */
  async receive(headers: HeaderFields, body: Uint8Array | string): Promise<number> {
    const raw = Buffer.from(body);
    const id = field(headers, "webhook-id");
    if (!this.#signed(id, field(headers, "webhook-timestamp"), field(headers, "webhook-signature"), raw)) return 401;
    let code: unknown;
    try {
      code = (JSON.parse(raw.toString()) as { data: { claim_code?: unknown } }).data.claim_code;
    } catch {
      return 400;
    }
    if (typeof code !== "string" || code === "") return 204;
    return this.#next(() => this.#once(id, code));
  }

  /** Redeems the code of a message unless it was seen before: a code that is used twice raises an alarm. */
  async #once(id: string, code: string): Promise<number> {
    const before = await this.#store.read().catch(() => undefined);
    if (!this.#done.has(id) && !before?.messages.includes(id)) {
      try {
        await this.#redeem(code, id);
      } catch (error) {
        if (error instanceof VaultError && error.unavailable) return 503;
        if (error instanceof StoreError) this.#done.add(id); // the code is used up
        if (!(error instanceof VaultError || error instanceof ClaimError)) throw error;
      }
      this.#done.add(id);
      if (this.#done.size > remembered) this.#done.delete(this.#done.values().next().value as string);
    }
    return 204;
  }

  #signed(id: string, stamp: string, signatures: string, body: Buffer): boolean {
    if (!/^[0-9]+$/.test(stamp) || Math.abs(Date.now() / 1000 - Number(stamp)) > tolerance) return false;
    const given = signatures.split(" ").filter((text) => text.startsWith("v1,"));
    return this.#secrets.some((secret) => {
      const wanted = createHmac("sha256", secret).update(`${id}.${stamp}.`).update(body).digest();
      return given.some((text) => {
        const signature = Buffer.from(text.slice(3), "base64");
        return signature.length === wanted.length && timingSafeEqual(signature, wanted);
      });
    });
  }
}

/** Returns the address that a link leads to, without its query. */
function addressOf(link: string): string {
  const url = URL.canParse(link) ? new URL(link) : undefined;
  if (!url || url.username) return link; // which no client takes
  return `${url.origin}${url.pathname.replace(/\/$/, "")}/`;
}

/** Returns the value of a header field; several are joined by spaces, as signatures are. */
function field(headers: HeaderFields, name: string): string {
  const all = Symbol.iterator in headers ? [...headers] : Object.entries(headers);
  return all.flatMap(([given, value]) => (given.toLowerCase() === name ? (value ?? []) : [])).join(" ");
}
