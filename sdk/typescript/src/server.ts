// SPDX-License-Identifier: MPL-2.0

/**
 * Middleware for API servers, which has `apikeys gateway` check the API key of each request.
 *
 * The gateway decides which routes are public, and which scopes the others need. Without a decision
 * in time, the response is 503, never 401. This module imports nothing of Node.
 *
 * @module
 */
import { type Consumer, checkTable, type Decision, fromResponse, fromTable, refused, type Table } from "./decision.js";

export type { Consumer, Decision, Table };

declare global {
  namespace Express {
    interface Request {
      /** The client whose API key `checkKeys` has accepted. It is undefined on a public route. */
      consumer?: Consumer | undefined;
    }
  }
}

export interface CheckKeysOptions {
  /**
   * The address of the gateway's http listener: by default that of the environment variable
   * APIKEYS_GATEWAY, or http://127.0.0.1:9180. In tests it can be a table.
   */
  gateway?: string | Table | undefined;
  /** The headers that can have a key, as in the gateway's `key` block: by default Authorization and X-API-Key. */
  headers?: readonly string[] | undefined;
  /** Milliseconds to wait for a decision: by default 6000, a second more than the gateway's `decision_timeout`. */
  timeout?: number | undefined;
  /** Gets a line when the gateway fails, and when it responds again. The default is `console.warn`. */
  warn?: ((message: string) => void) | undefined;
}

export interface CheckOptions extends CheckKeysOptions {
  /** The IP address of the client, which a Request does not have. Without it, keys that are bound to addresses get 403. */
  address?: string | undefined;
}

/** What `checkKeys` uses of a request of Express, Connect or node:http. */
interface NodeRequest {
  method?: string | undefined;
  url?: string | undefined;
  originalUrl?: string | undefined;
  ip?: string | undefined;
  headers: Record<string, string | string[] | undefined>;
  headersDistinct?: Record<string, string[] | undefined>;
  socket?: { remoteAddress?: string | undefined };
  consumer?: Consumer | undefined;
}

interface NodeResponse {
  statusCode: number;
  hasHeader(name: string): boolean;
  setHeader(name: string, value: string): unknown;
  end(body: string): unknown;
}

/** A request to the API. `uri` is percent-encoded. */
interface Described {
  method: string;
  uri: string;
  host: string | undefined;
  address: string | undefined;
  values(header: string): string[];
}

const defaultGateway = "http://127.0.0.1:9180";

/** Returns middleware for Express and Connect, which refuses a request or sets `req.consumer`. */
export function checkKeys(
  options: CheckKeysOptions = {},
): (req: NodeRequest, res: NodeResponse, next: (error?: unknown) => void) => void {
  if ("socket" in options) throw new TypeError("checkKeys returns the middleware: write app.use(checkKeys())");
  const decide = decider(options);
  async function passes(req: NodeRequest, res: NodeResponse): Promise<boolean> {
    const values = (name: string) => [req.headersDistinct?.[name] ?? req.headers[name] ?? []].flat();
    const { refusal, consumer, headers } = await decide({
      method: req.method ?? "",
      uri: req.originalUrl ?? req.url ?? "",
      host: values("host")[0],
      address: req.ip ?? req.socket?.remoteAddress,
      values,
    });
    if (refusal) {
      res.statusCode = refusal.status;
      for (const [name, value] of refusal.headers) res.setHeader(name, value);
      res.end(await refusal.text());
      return false;
    }
    for (const [name, value] of headers) if (!res.hasHeader(name)) res.setHeader(name, value);
    req.consumer = consumer;
    return true;
  }
  return (req, res, next) => {
    passes(req, res).then((passed) => passed && next(), next);
  };
}

/** Checks a request in a framework with the Fetch API, such as Hono or Next.js. It does not read the body. */
export async function check(request: Request, options: CheckOptions = {}): Promise<Decision> {
  if (options.address?.includes("://")) {
    throw new TypeError("address is the IP address of the client; give that of the gateway as gateway");
  }
  const url = new URL(request.url);
  return decider(options)({
    method: request.method,
    uri: url.pathname + url.search,
    host: request.headers.get("host") ?? url.host,
    address: options.address,
    values: (name) => [request.headers.get(name) ?? []].flat(),
  });
}

/** Checks the options, and returns the function that decides by them. */
function decider(options: CheckKeysOptions): (request: Described) => Promise<Decision> {
  const { headers = ["Authorization", "X-API-Key"] } = options;
  const gateway = options.gateway ?? (globalThis.process?.env.APIKEYS_GATEWAY?.trim() || defaultGateway);
  const names = headers.map((name) => name.toLowerCase());
  const presented = (request: Described) =>
    names.flatMap((name) => request.values(name).map((value): [string, string] => [name, value]));
  if (typeof gateway !== "string") {
    checkTable(gateway);
    return async (request) => fromTable(gateway, presented(request));
  }
  const found = /^(https?:\/\/)?([\w.-]+|\[[0-9a-f:.]+\])(:\d{1,5})?(\/|\/auth)?$/i.exec(gateway.trim());
  if (!found) throw new TypeError(`gateway, or APIKEYS_GATEWAY, must be an address such as ${defaultGateway}`);
  const origin = `${found[1] ?? "http://"}${found[2]}${found[3] ?? ""}`;
  return (request) => {
    // With other headers, a client could forge its method or its path.
    const fields = presented(request);
    fields.push(["x-forwarded-method", request.method], ["x-forwarded-uri", request.uri]);
    if (request.host) fields.push(["x-forwarded-host", request.host]);
    if (request.address) fields.push(["x-forwarded-for", request.address]);
    return ask(origin, fields, options);
  };
}

/** The last problem of each gateway that fails, so that an outage is logged once. */
const problems = new Map<string, string>();

async function ask(origin: string, fields: [string, string][], options: CheckKeysOptions): Promise<Decision> {
  const { timeout = 6_000, warn = console.warn } = options;
  // fetch would repeat an invalid value, which can be a key, in its error.
  const headers = fields.map(([name, value]) => [name, value.replace(/[^\t -~\x80-\xff]/g, "?")]);
  // Next.js would cache the decision. A redirect would take the key elsewhere.
  const init = { headers, cache: "no-store", redirect: "manual", signal: AbortSignal.timeout(timeout) } as const;
  const send = () => fetch(`${origin}/auth`, init);
  try {
    // The gateway may have closed the connection while it was idle.
    const decision = await fromResponse(await send().catch(send));
    if (problems.delete(origin)) warn(`vault-apikeys: the gateway at ${origin} responds again`);
    return decision;
  } catch (error) {
    const { message, cause } = error as Error & { cause?: { code?: string } };
    const problem = init.signal.aborted ? `no response within ${timeout / 1000} seconds` : (cause?.code ?? message);
    if (problems.get(origin) !== problem) {
      warn(`vault-apikeys: cannot ask the gateway at ${origin}, so requests get 503: ${problem}`);
    }
    problems.set(origin, problem);
    return refused(503);
  }
}
