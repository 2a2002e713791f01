// SPDX-License-Identifier: MPL-2.0

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { claims } from "vault-apikeys";
import { splitLink } from "../dist/link.js";

test("links survive mail programs", async () => {
  const links = JSON.parse(await readFile(new URL("../../../testdata/vectors/link.json", import.meta.url), "utf8"));
  for (const { what, text, page, code } of links) assert.deepEqual(splitLink(text), { page, code }, what);
});

test("a link without a code is sent nowhere", async () => {
  await assert.rejects(claims("unused.json").redeem("https://filter.invalid/s/AbCd"), /has no claim code/);
});
