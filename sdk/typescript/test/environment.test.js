// SPDX-License-Identifier: MPL-2.0

// Which environment variables choose the server, and what it is sent. The rule is that of sdk/vaultclient.

import assert from "node:assert/strict";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { vault } from "vault-apikeys";
import { startWorld } from "./world.js";

test("OpenBao's variables send nobody away from Vault's address", async (t) => {
  let asked;
  // Plays all servers. The address of each has a path of its own.
  const server = createServer(({ url, headers }, response) => {
    asked = [url.split("/v1/")[0], headers["x-vault-namespace"] ?? "-", headers["x-vault-token"]].join(" ");
    response.end('{"data": {"api_key": "K1"}}');
  });
  await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
  t.after(() => {
    server.closeAllConnections();
    server.close();
  });
  const address = `http://127.0.0.1:${server.address().port}`;
  clear();

  const home = await mkdtemp(join(tmpdir(), "home-"));
  t.after(() => rm(home, { recursive: true }));
  await writeFile(join(home, ".vault-token"), "hvs.stored");

  Object.assign(process.env, { HOME: home, BAO_TOKEN: "s.bao" });
  for (const [name, value, want] of [
    ["BAO_ADDR", `${address}/bao`, "/bao - s.bao"],
    ["BAO_NAMESPACE", "other", "/bao other s.bao"],
    ["VAULT_TOKEN", "hvs.vault", "/bao other hvs.vault"],
    ["VAULT_ADDR", `${address}/vault`, "/vault - hvs.vault"],
    ["VAULT_ADDR", `${address}/vault/ \r\n`, "/vault - hvs.vault"],
    ["VAULT_AGENT_ADDR", `${address}/agent`, "/agent - hvs.vault"],
    ["VAULT_AGENT_ADDR", "", "/vault - hvs.vault"],
    ["VAULT_NAMESPACE", "team", "/vault team hvs.vault"],
    ["VAULT_TOKEN", "", "/vault team hvs.stored"], // the token of OpenBao is another server's
    ["BAO_ADDR", `${address}/vault/`, "/vault team s.bao"],
    ["BAO_ADDR", "", "/vault team s.bao"],
  ]) {
    process.env[name] = value;
    await vault("acme").fetch();
    assert.equal(asked, want, `with ${name}=${value}`);
  }

  process.env.BAO_CACERT = "/there/is/no/such/file";
  process.env.VAULT_ADDR = "https://vault.test";
  vault("acme"); // reads no certificates of OpenBao
  Object.assign(process.env, { VAULT_ADDR: "", VAULT_AGENT_ADDR: "", BAO_ADDR: "https://bao.test" });
  assert.throws(() => vault("acme"), { code: "ENOENT" });

  // An address that the program names counts like VAULT_ADDR.
  process.env.VAULT_NAMESPACE = "";
  await vault("acme", { address: `${address}/given` }).fetch();
  assert.equal(asked, "/given - hvs.stored");
  vault("acme", { address: "https://given.test" });
  assert.throws(() => vault("acme", { address: "https://bao.test" }), { code: "ENOENT" });
});

test("the token is where vault login has put it", async (t) => {
  let asked;
  const server = createServer(({ headers }, response) => {
    asked = headers["x-vault-token"];
    response.end('{"data": {"api_key": "K1"}}');
  });
  await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
  const home = await mkdtemp(join(tmpdir(), "home-"));
  t.after(async () => {
    server.closeAllConnections();
    server.close();
    await rm(home, { recursive: true });
  });
  clear();
  const helper = join(home, "helper");
  await writeFile(helper, '#!/bin/sh\n[ "$1" = get ] && printf "%s" "$HELD"\n', { mode: 0o755 });
  await writeFile(join(home, ".vault-token"), "hvs.stored");
  await writeFile(join(home, "bao-token"), "s.kept\n");
  Object.assign(process.env, { HOME: home, HELD: "hvs.of-helper" });
  const address = `http://127.0.0.1:${server.address().port}`;
  const holds = async (want) => {
    await vault("acme", { address }).fetch();
    assert.equal(asked, want);
  };
  await holds("hvs.stored");
  await writeFile(join(home, ".vault"), `# a comment\ntoken_helper = "${helper}"\n`);
  await holds("hvs.of-helper");
  await writeFile(join(home, ".vault"), JSON.stringify({ token_helper: helper }));
  await holds("hvs.of-helper");
  process.env.HELD = "";
  await assert.rejects(vault("acme", { address }).fetch(), /helper has no token of Vault: run vault login/);
  process.env.BAO_TOKEN_PATH = join(home, "bao-token");
  await holds("s.kept");
});

function clear() {
  for (const name of Object.keys(process.env)) if (/^(BAO|VAULT)_/.test(name)) delete process.env[name];
}

test("certificates and the proxy for Vault", async (t) => {
  const world = await startWorld();
  t.after(() => world.close());
  const { address, secure, certificate } = await world.post("/run?script=claim.txt", {});
  const folder = await mkdtemp(join(tmpdir(), "ca-"));
  t.after(() => rm(folder, { recursive: true }));
  clear();
  process.env.VAULT_TOKEN = "hvs.vault";
  const fetches = async (at) => assert.equal((await vault("acme", { address: at }).fetch()).key.version, 1);

  await assert.rejects(fetches(secure), /Vault cannot be reached at .* \((DEPTH_ZERO|UNABLE|SELF)/);
  await mkdir(join(folder, "authorities"));
  await writeFile(join(folder, "README"), "no certificate");
  process.env.VAULT_CAPATH = folder;
  assert.throws(() => vault("acme", { address: secure }), /there is no certificate in VAULT_CAPATH/);
  await writeFile(join(folder, "authorities", "ca.pem"), certificate);
  await fetches(secure);
  process.env.VAULT_CAPATH = "";
  process.env.VAULT_CACERT_BYTES = certificate;
  await fetches(secure);

  // A proxy that lets pass what has the login, and refuses the rest.
  const asked = [];
  const proxy = createServer((request, response) => {
    asked.push([request.method, request.url, request.headers["x-of-proxy"]].join(" "));
    if (!request.headers["proxy-authorization"]) response.statusCode = 407;
    response.end('{"data": {"api_key": "K1", "version": 1}}');
  });
  proxy.on("connect", (request, socket) => {
    asked.push(`CONNECT ${request.url}`);
    const [host, port] = request.url.split(":");
    const there = connect(Number(port), host, () => {
      socket.write("HTTP/1.1 200 OK\r\n\r\n");
      there.pipe(socket).pipe(there);
    });
    there.on("error", () => socket.destroy());
    socket.on("error", () => there.destroy());
  });
  await new Promise((resolve) => proxy.listen(0, "127.0.0.1", resolve));
  t.after(() => {
    proxy.closeAllConnections();
    proxy.close();
  });
  const at = `127.0.0.1:${proxy.address().port}`;
  process.env.VAULT_HEADERS = '{"X-Of-Proxy": "yes"}';
  process.env.VAULT_PROXY_ADDR = `http://someone:password@${at}`;
  await fetches(secure);
  await fetches(address);
  assert.ok(asked.includes(`CONNECT ${secure.slice("https://".length)}`), asked.join("\n"));
  assert.equal(asked.at(-1), `GET ${address}/v1/apikeys/static-creds/acme yes`);
  process.env.VAULT_PROXY_ADDR = at;
  await assert.rejects(fetches(address), new RegExp(`Vault answers 407 through the proxy ${at}$`));
  for (const bad of ["X: y", "[1]", '{"X": 1}', '{"X-Vault-Token": "t"}']) {
    process.env.VAULT_HEADERS = bad;
    assert.throws(() => vault("acme", { address }), /VAULT_HEADERS must be/, bad);
  }
  process.env.VAULT_HEADERS = "";
});
