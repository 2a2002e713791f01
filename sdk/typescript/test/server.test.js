// SPDX-License-Identifier: MPL-2.0

// The middleware with a gateway that misbehaves. e2e/anyserver has the real gateway and the real frameworks.

import assert from "node:assert/strict";
import { createServer } from "node:http";
import { test } from "node:test";
import { check, checkKeys } from "vault-apikeys/server";

async function listen(t, handle) {
  const server = createServer(handle);
  await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
  t.after(() => {
    server.closeAllConnections();
    server.close();
  });
  return `http://127.0.0.1:${server.address().port}`;
}

const odd = {
  "another-program": (res) => res.end("ok"),
  redirect: (res) => res.writeHead(302, { location: "/auth", "x-consumer-id": "1" }).end(),
  "cut-off": (res) => res.destroy(),
  hang: () => {},
};

/** Starts a gateway that accepts each key under its own name, but for those in `odd`. */
async function stub(t) {
  const requests = [];
  const gateway = await listen(t, ({ headers }, res) => {
    const key = headers["x-api-key"] ?? "";
    if (requests.push(headers) === 1 && key === "closed-once") res.destroy();
    else if (odd[key]) odd[key](res);
    else res.writeHead(200, { "x-consumer-id": "1", "x-consumer-name": key, sunset: "of the key" }).end();
  });
  return { gateway, requests };
}

const request = (key, more) => new Request("http://api.test/a%2Fb?q=1", { headers: { "x-api-key": key, ...more } });

test("what is no decision is 503, and is logged once without the key", async (t) => {
  for (const key of Object.keys(odd)) {
    const { gateway, requests } = await stub(t);
    const lines = [];
    const options = { gateway, warn: (line) => lines.push(line), timeout: key === "hang" ? 100 : 30_000 };
    for (const { refusal } of [await check(request(key), options), await check(request(key), options)]) {
      assert.deepEqual([refusal.status, refusal.headers.get("retry-after")], [503, "1"], key);
    }
    assert.equal(lines.length, 1, key);
    assert.ok(!lines[0].includes(key), lines[0]);
    if (key === "redirect") assert.equal(requests.length, 2);
    await check(request("good"), { ...options, timeout: undefined });
    assert.match(lines[1], /responds again/);
  }
});

test("a connection that the gateway closes is replaced", async (t) => {
  const { gateway } = await stub(t);
  assert.equal((await check(request("closed-once"), { gateway })).consumer.name, "closed-once");
});

test("the gateway gets the request as it came, and no cache is asked", async (t) => {
  const { gateway, requests } = await stub(t);
  const fetched = t.mock.method(globalThis, "fetch");
  await check(request("a", { cookie: "c", "x-forwarded-for": "192.0.2.9" }), { gateway });
  await check(request("a", { "x-token": "t" }), { gateway, address: "192.0.2.1", headers: ["X-Token"] });
  const names = ["x-forwarded-uri", "x-forwarded-host", "x-forwarded-for", "cookie", "x-api-key", "x-token"];
  assert.deepEqual(
    requests.map((fields) => names.map((name) => fields[name] ?? "-").join(" ")),
    ["/a%2Fb?q=1 api.test - - a -", "/a%2Fb?q=1 api.test 192.0.2.1 - - t"],
  );
  assert.equal(fetched.mock.calls[0].arguments[1].cache, "no-store");
});

test("with node:http, headers of the API have precedence", async (t) => {
  const middleware = checkKeys({ gateway: (await stub(t)).gateway });
  const api = await listen(t, (req, res) => {
    res.setHeader("sunset", "of the API");
    middleware(req, res, () => res.end(req.consumer.name));
  });
  const response = await fetch(api, { headers: { "x-api-key": "a" } });
  const got = [await response.text(), response.headers.get("sunset"), response.headers.get("cache-control")];
  assert.deepEqual(got, ["a", "of the API", "private"]);
});

test("options as people write them", async (t) => {
  const { gateway } = await stub(t);
  t.after(() => delete process.env.APIKEYS_GATEWAY);
  for (const address of [gateway.slice(7), `${gateway}/`, `${gateway}/auth\n`]) {
    process.env.APIKEYS_GATEWAY = address;
    assert.equal((await check(request("a"))).consumer.name, "a");
  }
  for (const gateway of ["", "unix:/run/gateway.sock", "http://user:secret@127.0.0.1"]) {
    assert.throws(() => checkKeys({ gateway }), /must be an address such as [^@]*$/);
  }
  for (const table of [new Map(), new URL(gateway), { good: 200 }, { good: "acme" }]) {
    assert.throws(() => checkKeys({ gateway: table }), /a table must be an object/);
  }
  assert.throws(() => checkKeys({ socket: {}, headers: {} }), /app.use\(checkKeys\(\)\)/);
  await assert.rejects(check(request("a"), { address: gateway }), /address is the IP address of the client/);
});

test("a table replaces the gateway", async (t) => {
  t.mock.method(globalThis, "fetch", () => assert.fail("a table needs no network"));
  const gateway = { good: { name: "acme" }, weak: 403, later: 503, "": null };
  const got = [];
  for (const key of ["good", "weak", "later", "other", "constructor", ""]) {
    const { refusal, consumer } = await check(request(key), { gateway });
    got.push(refusal?.status ?? consumer?.name ?? "public");
  }
  assert.deepEqual(got, ["acme", 403, 503, 401, 401, "public"]);
  assert.equal((await check(request("good"), { gateway: {} })).refusal.status, 401);
});
