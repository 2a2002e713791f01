// SPDX-License-Identifier: MPL-2.0

import { readdirSync, readFileSync } from "node:fs";
import { request as requestPlain } from "node:http";
import { type RequestOptions, request as requestTLS } from "node:https";
import { join } from "node:path";
import { variable } from "./environment.js";
import { NoKeyError, VaultError } from "./errors.js";
import { type Fetched, Key, type Origin } from "./key.js";
import { fromEnvironment, type Login } from "./login.js";
import { parseProxy, throughProxy } from "./proxy.js";
import { hasKey, shown, shownAddress, shownFile } from "./shown.js";

const timeout = 10_000;
const maxAnswer = 1 << 20;
const maxReason = 500;
const day = 24 * 3600;
const refusedFor = 900_000; // until a login that was refused is tried again; Vault's user lockout counts that long

/** Which mount of which Vault to speak to. What is not given comes from the environment. */
export interface VaultOptions {
  /** The URL of Vault; VAULT_ADDR if it is not given. */
  address?: string;
  /** The namespace; VAULT_NAMESPACE if it is not given. */
  namespace?: string;
  /** The path at which the engine is mounted; apikeys if it is not given. */
  mount?: string;
}

/**
 * Takes the key of a name from the engine, and confirms its versions.
 *
 * What is not given comes from the environment, as for Vault's command line: address, token, namespace,
 * certificates and proxy. The README lists the variables. The policy that is needed: read on
 * static-creds/NAME, update on confirm/NAME.
 */
export function vault(name: string, options: VaultOptions & { login?: Login } = {}): Origin {
  const client = new Client(options, options.login ?? fromEnvironment(options.address));
  const path = `static-creds/${encodeURIComponent(name)}`;
  return {
    pause: 1_000,
    patience: 0, // Vault knows of a rotation before any server refuses the old key
    toString: () => shown(`${client.mount}/static-creds/${name}`),
    async fetch(): Promise<Fetched> {
      const creds = await client.call("GET", path);
      const seconds = (value: unknown, least: number) => Math.min(Math.max(Number(value) || 0, least), day);
      const after = seconds(creds.ttl, 1);
      // Not all clients look in the same second.
      const spread = Math.min(after / 10, seconds(creds.overlap_period, 0) / 10, 30) * Math.random();
      return { key: keyOf(creds, client.mount), after: Math.min((after + spread) * 1000, client.idleLimit) };
    },
    async confirm(version, instance) {
      await client.call("POST", `confirm/${encodeURIComponent(name)}`, { version, instance });
    },
  };
}

/** Returns the key in an answer of the engine. */
export function keyOf(answer: Answer, mount: string): Key {
  try {
    return new Key(answer.api_key as string, Number(answer.version) || 0);
  } catch {
    throw new NoKeyError(`${shown(mount)} answered without an API key`);
  }
}

type Answer = Record<string, unknown>;

function tls(setting: (name: string) => string | undefined): RequestOptions {
  const file = (name: string) => {
    const path = setting(name);
    return path ? readFileSync(path) : undefined;
  };
  const options: RequestOptions = {
    ca: file("CACERT") ?? setting("CACERT_BYTES") ?? authorities(setting("CAPATH")),
    cert: file("CLIENT_CERT"),
    key: file("CLIENT_KEY"),
    rejectUnauthorized: !["1", "t", "true"].includes((setting("SKIP_VERIFY") ?? "").toLowerCase()),
  };
  const name = setting("TLS_SERVER_NAME");
  return name ? { ...options, servername: name } : options;
}

/** Reads all certificates below a folder. */
function authorities(folder?: string): string[] | undefined {
  if (!folder) return undefined;
  const files = readdirSync(folder, { recursive: true, withFileTypes: true }).filter((one) => !one.isDirectory());
  const texts = files.map((one) => readFileSync(join(one.parentPath ?? one.path, one.name), "latin1"));
  const found = texts.filter((text) => text.includes("BEGIN CERTIFICATE"));
  if (found.length === 0) throw new TypeError(`there is no certificate in VAULT_CAPATH, ${folder}`);
  return found;
}

/** Whether a key may be sent to an address of a link: over TLS, or to this machine. */
function isSafe(address: string): boolean {
  if (!URL.canParse(address)) return false;
  const { protocol, hostname, username } = new URL(address);
  const local = protocol === "http:" && ["localhost", "127.0.0.1", "[::1]"].includes(hostname);
  return username === "" && (protocol === "https:" || local);
}

/** Returns the header fields that Vault's command line adds to each request. */
function extraHeaders(): Record<string, string> {
  try {
    const fields = Object.entries(JSON.parse(process.env.VAULT_HEADERS || "{}") as Record<string, string>);
    if (fields.every(([name, value]) => typeof value === "string" && !name.startsWith("X-Vault-"))) {
      return Object.fromEntries(fields);
    }
  } catch {} // the error would show the text
  throw new TypeError("VAULT_HEADERS must be a JSON object of texts, with no name that begins with X-Vault-");
}

/** Returns Vault's explanation of a refusal, unless it repeats a secret that was sent. */
function reason(text: string, sent: unknown[]): string {
  try {
    const said = (JSON.parse(text) as { errors: string[] }).errors.join("; ").replace(/\s+/g, " ").trim();
    const repeats = sent.some((one) => typeof one === "string" && one.length > 8 && said.includes(one));
    return said.length <= maxReason && !repeats ? shown(said) : "the reason is not shown";
  } catch {
    return "";
  }
}

/**
 * Speaks to one mount of the engine, and keeps its token alive.
 *
 * An `open` address is one for customers, from a link. It gets nothing of what the environment says
 * about Vault, and what is sent to it follows no redirect.
 */
export class Client {
  readonly mount: string;
  readonly address: string | undefined;
  readonly #open: boolean;
  readonly #server: string;
  readonly #address: string;
  readonly #namespace: string | undefined;
  readonly #login: Login | undefined;
  readonly #tls: RequestOptions;
  readonly #headers: Record<string, string>;
  readonly #proxy: URL | undefined;
  readonly #hint: string;
  #dead: { sent: string; until: number; why: string } | undefined; // a login that was refused
  #token: string | undefined;
  #renewAt = 0;
  #renewable = false; // whether a renewal has succeeded
  #holding: Promise<string> | undefined;

  constructor(options: VaultOptions, login?: Login, open = false) {
    const setting = (name: string) => (open ? undefined : variable(name, options.address));
    if (open && !isSafe(options.address ?? "")) {
      throw new TypeError("a link must begin with https://, because the API key comes over it");
    }
    this.address = options.address;
    this.#open = open;
    this.#server = open ? "the server" : "Vault";
    this.mount = (options.mount ?? "apikeys").replace(/^\/+|\/+$/g, "");
    const address = options.address ?? variable("AGENT_ADDR") ?? variable("ADDR");
    this.#hint = address ? "" : "; VAULT_ADDR is not set";
    this.#address = (address ?? "https://127.0.0.1:8200").replace(/\/+$/, "");
    if (!/^https?:\/\//.test(this.#address)) {
      throw new TypeError("the address of Vault must begin with https:// or http://");
    }
    this.#namespace = options.namespace ?? setting("NAMESPACE");
    this.#login = login;
    this.#headers = open ? {} : extraHeaders();
    this.#proxy = parseProxy(setting("PROXY_ADDR") ?? setting("HTTP_PROXY"));
    this.#tls = this.#address.startsWith("https:") ? tls(setting) : {};
  }

  /** Sends a request below the mount and returns the data of the answer. */
  async call(method: string, path: string, body?: object): Promise<Answer> {
    const full = `${this.mount}/${path}`;
    if (!this.#login) return data(await this.#send(method, full, body));
    const held = await this.#hold();
    try {
      return data(await this.#send(method, full, body, held));
    } catch (error) {
      if (!(error instanceof VaultError) || error.status !== 403) throw error;
      const fresh = await this.#hold(held); // the token may be dead, and another one alive
      if (fresh === held) throw error;
      return data(await this.#send(method, full, body, fresh));
    }
  }

  /** The milliseconds after which the next call has to renew a token that no login can replace. */
  get idleLimit(): number {
    if (this.#token !== undefined || !this.#renewable) return Number.POSITIVE_INFINITY;
    return Math.max(this.#renewAt - performance.now(), 1000);
  }

  /** Returns a living token, renewed in time: another than the refused one, unless that lives. */
  async #hold(refused?: string): Promise<string> {
    while (this.#holding) {
      const held = await this.#holding.catch(() => undefined);
      if (held && held !== refused) return held;
    }
    this.#holding = this.#obtain(this.#login ?? {}, refused);
    try {
      return await this.#holding;
    } finally {
      this.#holding = undefined;
    }
  }

  async #obtain(login: Login, refused?: string): Promise<string> {
    const due = performance.now() >= this.#renewAt;
    if (login.token) {
      const given = await login.token();
      if (due && !login.kept) await this.#renew(given);
      return given;
    }
    const lives = this.#token !== undefined && (this.#token !== refused || (await this.#lives(this.#token)));
    if (this.#token && lives && (!due || (await this.#renew(this.#token)))) return this.#token;
    if (!login.request) throw new VaultError("the login brings no token");
    const auth = ((await this.#logIn(login, await login.request())).auth ?? {}) as Answer;
    if (typeof auth.client_token !== "string") throw new VaultError("the login was answered without a token");
    this.#plan(auth);
    this.#token = auth.client_token;
    return this.#token;
  }

  /** Logs in, unless Vault has refused the same login: repeated, it would lock the role for all its clients. */
  async #logIn(login: Login, { path, body }: { path: string; body: Record<string, string> }): Promise<Answer> {
    const sent = JSON.stringify(body);
    const now = performance.now();
    if (this.#dead?.sent === sent && now < this.#dead.until) throw new VaultError(this.#dead.why, 400);
    try {
      return await this.#send("POST", path, body);
    } catch (error) {
      // Without a reason, it is not Vault that answers.
      if (!(error instanceof VaultError && [400, 403].includes(error.status) && error.reason)) throw error;
      let why = `login refused: ${error.reason}`;
      if (error.status === 400) {
        why += `; not tried again ${login.file ? `until ${shownFile(login.file)} has changed, or ` : ""}for 15 minutes`;
        this.#dead = { sent, until: performance.now() + refusedFor, why };
      } else if ("secret_id" in body) why += "; 403 may be Vault's user lockout: see sys/locked-users";
      throw new VaultError(why, error.status);
    }
  }

  /** Whether a token that was refused is alive, and has no right to what was asked: no login helps then. */
  async #lives(held: string): Promise<boolean> {
    try {
      await this.#send("GET", "auth/token/lookup-self", undefined, held);
      return true;
    } catch (error) {
      return error instanceof VaultError && error.status !== 403;
    }
  }

  #plan(auth: Answer): void {
    this.#renewAt = performance.now() + Math.max(1, (Number(auth.lease_duration) || day) / 2) * 1000;
  }

  /** Renews a token, plans the next time, and returns whether it lives on. */
  async #renew(held: string): Promise<boolean> {
    try {
      this.#plan(((await this.#send("POST", "auth/token/renew-self", {}, held)).auth ?? {}) as Answer);
      this.#renewable = true;
      return true;
    } catch (error) {
      const later = error instanceof VaultError && error.unavailable;
      this.#renewAt = performance.now() + (later ? 60_000 : 3_600_000);
      return later;
    }
  }

  async #send(method: string, path: string, body?: object, held?: string): Promise<Answer> {
    if (hasKey(`${this.#address}/${path}`)) {
      throw new VaultError("an API key stands where the name of a key, a mount or an address belongs");
    }
    const headers: Record<string, string> = { "X-Vault-Request": "true", "Content-Type": "application/json" };
    Object.assign(headers, this.#headers);
    if (held) headers["X-Vault-Token"] = held;
    if (this.#namespace) headers["X-Vault-Namespace"] = this.#namespace;
    let url = new URL(`${this.#address}/v1/${path}`);
    const what = `${method} ${shown(path)}`;
    const through = this.#proxy ? ` through the proxy ${this.#proxy.host}` : "";
    for (const redirected of [false, true]) {
      const options = { method, headers, ...this.#tls };
      const answer = await exchange(url, options, body && JSON.stringify(body), this.#proxy).catch(
        (error: NodeJS.ErrnoException) => {
          const where = `${shownAddress(this.#address)}${through} (${error.code ?? error.name})${this.#hint}`;
          throw new VaultError(`${what}: ${this.#server} cannot be reached at ${where}`);
        },
      );
      if ([301, 302, 307, 308].includes(answer.status) && answer.location && !redirected && !this.#open) {
        const target = new URL(answer.location, url); // a standby names the active node
        if (target.protocol === "https:" || target.protocol === url.protocol) {
          url = target;
          continue;
        }
      }
      if (answer.status >= 300) {
        const why = reason(answer.text, [held, ...Object.values(body ?? {})]);
        throw new VaultError(`${what}: ${this.#server} answers ${answer.status}${through}`, answer.status, why);
      }
      try {
        return answer.text ? (JSON.parse(answer.text) as Answer) : {};
      } catch {
        throw new VaultError(`${what}: the answer is no JSON`);
      }
    }
    throw new VaultError(`${what}: Vault redirects without an end`);
  }
}

function data(answer: Answer): Answer {
  return (answer.data ?? {}) as Answer;
}

interface Exchanged {
  status: number;
  text: string;
  location: string | undefined;
}

/** Sends one request by Node's own client, which takes certificates; fetch does not. */
async function exchange(url: URL, given: RequestOptions, body?: string, proxy?: URL): Promise<Exchanged> {
  const send = url.protocol === "https:" ? requestTLS : requestPlain;
  const options = { ...given, signal: AbortSignal.timeout(timeout) };
  if (proxy) Object.assign(options, await throughProxy(proxy, url, options));
  return new Promise((resolve, reject) => {
    const sent = send(url, options, (answer) => {
      let text = "";
      answer.setEncoding("utf8");
      answer.on("data", (part: string) => {
        text += part;
        if (text.length > maxAnswer) answer.destroy(new Error("the answer is too long"));
      });
      answer.on("error", reject);
      answer.on("end", () => resolve({ status: answer.statusCode ?? 0, text, location: answer.headers.location }));
    });
    sent.on("error", reject);
    sent.end(body);
  });
}
