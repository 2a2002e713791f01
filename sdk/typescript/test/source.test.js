// SPDX-License-Identifier: MPL-2.0

// What the scripts do not show: redirects, requests that are given up, and what is kept quiet.

import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, beforeEach, test } from "node:test";
import { inspect } from "node:util";
import { Worker } from "node:worker_threads";
import { appRole, Key, keys, NoKeyError, Source, vault } from "vault-apikeys";

let address;
let seen;
// Accepts K2-secret alone, and redirects to what the path says: /307/orders, or /307/away for another host.
const server = createServer(async (request, response) => {
  const [host, port] = request.headers.host.split(":");
  const key = request.headers["x-api-key"];
  const [, status, to] = request.url.split("/");
  let body = "";
  for await (const part of request) body += part;
  seen.push([host, request.method, request.url, key, body].join(" "));
  if (host === "127.0.0.1" && key !== "K2-secret") response.statusCode = 401;
  else if (to) {
    response.writeHead(Number(status), { location: to === "away" ? `http://localhost:${port}/away` : `/${to}` });
  }
  response.end(request.headers["content-length"]);
});
before(async () => {
  await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
  address = `http://127.0.0.1:${server.address().port}`;
  process.env.ACME_TEST_KEYS = "K1-secret K2-secret";
});
beforeEach(() => {
  seen = [];
});
after(() => {
  server.closeAllConnections();
  server.close();
});

const make = (origin = keys("ACME_TEST_KEYS")) => new Source(origin, { hosts: [address], header: "X-API-Key" });

test("a redirect elsewhere goes without the key", async () => {
  assert.equal((await make().fetch(`${address}/307/away`)).status, 200);
  assert.deepEqual(seen, [
    "127.0.0.1 GET /307/away K1-secret ",
    "127.0.0.1 GET /307/away K2-secret ",
    "localhost GET /away  ",
  ]);
});

test("a body follows a redirect with its length", async () => {
  const answer = await make().fetch(`${address}/307/orders`, { method: "POST", body: "order" });
  assert.equal(await answer.text(), "5");
  assert.equal(seen.at(-1), "127.0.0.1 POST /orders K2-secret order");
});

test("a stream is sent once, and a redirect that needs no body is followed", async () => {
  const source = make();
  await source.successor(await source.current());
  const stream = () => ({ method: "POST", body: new Blob(["order"]).stream(), duplex: "half" });
  assert.equal((await source.fetch(`${address}/303/orders`, stream())).status, 200);
  assert.deepEqual(seen, ["127.0.0.1 POST /303/orders K2-secret order", "127.0.0.1 GET /orders K2-secret "]);
  await assert.rejects(source.fetch(`${address}/307/orders`, stream()), /cannot be sent again/);
});

test("a request that is given up waits for no key", async () => {
  const refused = deferred();
  const hung = deferred();
  const origin = {
    pause: 0,
    patience: 0,
    fetch: async (key) => {
      if (key) {
        refused.resolve();
        await hung.promise;
      }
      return { key: new Key("K1-secret") };
    },
  };
  const giveUp = new AbortController();
  const answer = make(origin).fetch(address, { signal: giveUp.signal });
  await refused.promise;
  giveUp.abort();
  await assert.rejects(answer, { name: "AbortError" });
  hung.resolve();
});

test("a worker thread has a source of its own, and a key that is sent there has no secret", async () => {
  const code = `
    const { parentPort, workerData } = require("node:worker_threads");
    import("vault-apikeys").then(async ({ keys, Source }) => {
      const source = new Source(keys("ACME_TEST_KEYS"), { hosts: [workerData.address], header: "X-API-Key" });
      const answer = await source.fetch(workerData.address);
      parentPort.postMessage({ status: answer.status, sent: JSON.stringify(workerData.key) });
    });`;
  const worker = new Worker(code, { eval: true, workerData: { address, key: await make().current() } });
  const [message] = await once(worker, "message");
  assert.deepEqual(message, { status: 200, sent: '{"version":0}' });
  assert.equal(seen.at(-1), "127.0.0.1 GET / K2-secret ");
});

test("a login without rights is not repeated for each look", async (t) => {
  const logins = [];
  const dead = new Set();
  const engine = createServer((request, response) => {
    const held = request.headers["x-vault-token"];
    let answer = { data: { api_key: "K1-secret", ttl: 60 } };
    if (request.url === "/v1/auth/approle/login") {
      logins.push(`t${logins.length}`);
      answer = { auth: { client_token: logins.at(-1), lease_duration: 3600 } };
    } else if (dead.has(held) || (request.url.startsWith("/v1/apikeys/") && held !== "t1")) response.statusCode = 403;
    response.end(JSON.stringify(answer));
  });
  await new Promise((resolve) => engine.listen(0, "127.0.0.1", resolve));
  t.after(() => engine.close());
  const login = appRole({ roleId: "role", secretId: "a secret" });
  const origin = vault("acme", { login, address: `http://127.0.0.1:${engine.address().port}` });
  for (let look = 0; look < 5; look++) await assert.rejects(origin.fetch(), /Vault answers 403/);
  assert.deepEqual(logins, ["t0"]);
  dead.add("t0");
  assert.equal((await origin.fetch()).key.reveal(), "K1-secret");
  assert.deepEqual(logins, ["t0", "t1"]);
});

test("a login that Vault refuses is not repeated until its secret has changed", async (t) => {
  const logins = [];
  let status = 400;
  let errors = ["invalid role or secret ID"];
  const engine = createServer(async (request, response) => {
    let body = "";
    for await (const part of request) body += part;
    let answer = { data: { api_key: "K1-secret", ttl: 60 } };
    if (request.url === "/v1/auth/approle/login") {
      logins.push(JSON.parse(body).secret_id);
      answer = { auth: { client_token: "t", lease_duration: 3600 } };
      if (logins.at(-1) !== "alive") {
        response.statusCode = status;
        answer = { errors };
      }
    }
    response.end(JSON.stringify(answer));
  });
  await new Promise((resolve) => engine.listen(0, "127.0.0.1", resolve));
  const folder = await mkdtemp(join(tmpdir(), "apikeys-"));
  t.after(async () => {
    engine.closeAllConnections();
    engine.close();
    await rm(folder, { recursive: true });
  });
  const address = `http://127.0.0.1:${engine.address().port}`;
  const file = join(folder, "secret-id");
  const using = (secretId) => vault("acme", { address, login: appRole({ roleId: "role", secretId }) });
  const refused = async (origin, end) => {
    const says = `login refused: invalid role or secret ID; ${end}`;
    for (let look = 0; look < 5; look++) await assert.rejects(origin.fetch(), { message: says });
  };

  const origin = using({ file });
  await writeFile(file, "dead");
  const waits = `not tried again until ${file} has changed, or for 15 minutes`;
  await refused(origin, waits);
  await writeFile(file, "also dead");
  await refused(origin, waits);
  let now = performance.now() + 901_000;
  t.mock.method(performance, "now", () => now);
  await refused(origin, waits);
  await writeFile(file, "alive");
  assert.equal((await origin.fetch()).key.reveal(), "K1-secret");
  const given = using("dead");
  await refused(given, "not tried again for 15 minutes");
  assert.deepEqual(logins, ["dead", "also dead", "also dead", "alive", "dead"]);
  now += 901_000;
  await refused(given, "not tried again for 15 minutes");
  assert.equal(logins.length, 6);
  status = 403;
  await refused(using("dead"), "403 may be Vault's user lockout: see sys/locked-users");
  status = 400;
  errors = undefined; // another server answers, such as one that expects TLS
  const other = using("dead");
  for (const before of [logins.length, logins.length + 1]) {
    await assert.rejects(other.fetch(), { message: "POST auth/approle/login: Vault answers 400" });
    assert.equal(logins.length, before + 1);
  }
});

test("a look that fails says whether there is a key", async () => {
  const warnings = [];
  let now = 0;
  let key;
  const origin = {
    pause: 0,
    patience: 0,
    fetch: async () => {
      if (!key) throw new NoKeyError("the origin is away");
      return { key, after: 1000 };
    },
  };
  const source = new Source(origin, { clock: () => now, warn: (message) => warnings.push(message) });
  await assert.rejects(source.key(), /there is no API key yet: the origin is away/);
  key = new Key("K1-secret");
  assert.equal(await source.key(), "K1-secret");
  key = undefined;
  now = 100_000;
  assert.equal(await source.key(), "K1-secret");
  assert.deepEqual(warnings, [
    "there is no API key yet, and requests fail until there is one; the next request looks for it again: the origin is away",
    "cannot get the API key; the last one stays in use: the origin is away",
  ]);
});

test("an origin that fails before it returns a promise is asked again", async () => {
  let looks = 0;
  const origin = {
    pause: 0,
    patience: 0,
    fetch: () => {
      if (looks++ === 0) throw new Error("not configured yet");
      return Promise.resolve({ key: new Key("K1-secret") });
    },
  };
  const source = new Source(origin, { warn: () => {} });
  await assert.rejects(source.key(), /there is no API key yet/);
  assert.equal(await source.key(), "K1-secret");
});

function deferred() {
  const made = {};
  made.promise = new Promise((resolve) => {
    made.resolve = resolve;
  });
  return made;
}

test("nothing prints the key", async () => {
  const source = make();
  const key = await source.current();
  const shown = [source, key, { key }].flatMap((one) => [inspect(one, { showHidden: true, depth: 9 }), `${one}`]);
  shown.push(JSON.stringify([source, key]), JSON.stringify(structuredClone(key)));
  await assert.rejects(source.fetch(address.replace("127.0.0.1", "localhost")), (error) => {
    shown.push(inspect(error));
    return /not one of the hosts.* add "http:\/\/localhost:\d+" to hosts/.test(error.message);
  });
  assert.deepEqual(seen, []);
  process.env.ACME_TEST_THREE = "K1-secret K2-secret K3-secret";
  await assert.rejects(make(keys("ACME_TEST_THREE")).key(), (error) => {
    shown.push(inspect(error));
    return error instanceof NoKeyError;
  });
  assert.throws(
    () => new Key("a secret"),
    (error) => shown.push(inspect(error)) > 0,
  );
  assert.doesNotMatch(shown.join("\n"), /secret/);
});
