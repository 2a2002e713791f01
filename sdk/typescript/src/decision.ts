// SPDX-License-Identifier: MPL-2.0

// What the gateway decides about a request, and a table that decides in its place in tests.

/** The client whose API key was accepted. */
export interface Consumer {
  /** The name of the key. A leased key has none. */
  name: string;
  scopes: string[];
  /** The values of the gateway's `identity` block, by their header: `plan` for X-Consumer-Plan. */
  metadata: Record<string, string>;
  /** The id of the key, which no rotation changes. */
  id: string;
  version: number;
  /** Headers that are incomplete, because they exceed `max_bytes` of the gateway. */
  omitted: string[];
}

/** API keys for tests, each with its consumer or with 401, 403 or 503. `{ "": null }` accepts requests without a key. */
export type Table = Readonly<Record<string, Partial<Consumer> | 401 | 403 | 503 | null>>;

/** Either the response to a refused request, or the consumer, who is undefined on a public route, and headers to add. */
export type Decision =
  | { refusal: Response; consumer?: undefined; headers?: undefined }
  | { refusal?: undefined; consumer: Consumer | undefined; headers: Headers };

const identity = "x-consumer-";
const announced = ["x-key-ends", "deprecation", "sunset", "link"];
const ofRefusals = ["content-type", "www-authenticate", "retry-after", "cache-control", "x-content-type-options"];
const words = new Map([
  [401, "unauthorized\n"],
  [403, "forbidden\n"],
  [503, "unavailable\n"],
]);

function accepted(consumer: Consumer | undefined, headers = new Headers()): Decision {
  // Shared caches would store the response to X-API-Key, unlike that to Authorization.
  if (consumer) headers.set("cache-control", "private");
  return { consumer, headers };
}

/** Refuses a request in the gateway's words. */
export function refused(status: number, challenge = ""): Decision {
  const headers = new Headers({ "content-type": "text/plain; charset=utf-8", "cache-control": "no-store" });
  if (status === 503) headers.set("retry-after", "1");
  else headers.set("www-authenticate", `Bearer realm="api"${challenge}`);
  return { refusal: new Response(words.get(status), { status, headers }) };
}

/** Reads a response of the gateway. Throws for that of another program, which must open no API. */
export async function fromResponse(response: Response): Promise<Decision> {
  const { status } = response;
  const fields = [...response.headers];
  const only = (names: string[]) => new Headers(fields.filter(([name]) => names.includes(name)));
  const body = await response.text();
  if (words.has(status)) return { refusal: new Response(body, { status, headers: only(ofRefusals) }) };
  const told = fields.filter(([name]) => name.startsWith(identity));
  const { id, name, scopes, omitted, ...rest } = Object.fromEntries(
    told.map(([name, value]) => [name.slice(identity.length), value]),
  );
  if (status !== 200 || id === undefined) {
    throw new Error(`the response with status ${status} is not that of a gateway's http listener`);
  }
  if (id === "") return accepted(undefined);
  const values = Object.entries(rest).filter(([, value]) => value !== "");
  const consumer = {
    name: name ?? "",
    scopes: scopes ? scopes.split(" ") : [],
    metadata: Object.fromEntries(values.map(([name, value]) => [name, decodeURIComponent(value)])),
    id,
    version: Number(response.headers.get("x-key-version")),
    omitted: omitted ? omitted.split(" ") : [],
  };
  return accepted(consumer, only(announced));
}

/** Decides by the headers that can have a key, as a gateway with the default `key` block would. */
export function fromTable(table: Table, presented: [string, string][]): Decision {
  const keys = presented.flatMap(([name, value]) =>
    name === "authorization" ? (/^bearer (.*)$/i.exec(value)?.slice(1) ?? []) : [value],
  );
  if (keys.length > 1) return refused(401, ', error="invalid_request"');
  const key = keys[0]?.trim() ?? "";
  const entry = Object.hasOwn(table, key) ? table[key] : 401;
  if (entry === null) return accepted(undefined);
  if (typeof entry === "object") {
    return accepted({ name: "", scopes: [], metadata: {}, id: "", version: 1, omitted: [], ...structuredClone(entry) });
  }
  const error = entry === 403 ? "insufficient_scope" : "invalid_token";
  return refused(entry ?? 401, key ? `, error="${error}"` : "");
}

/** Throws a TypeError for what is no table, such as a Map or a URL, or has an entry that a table cannot have. */
export function checkTable(table: Table): void {
  const plain = Object.prototype.toString.call(table) === "[object Object]";
  if (!plain || !Object.values(table).every((entry) => typeof entry === "object" || words.has(entry))) {
    throw new TypeError("a table must be an object that maps each API key to a consumer, or to 401, 403 or 503");
  }
}
