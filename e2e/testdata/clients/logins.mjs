// SPDX-License-Identifier: MPL-2.0

// Fetches its key with each kind of login for each line of its input, and prints the failures.

import { createInterface } from "node:readline";
import { appRole, kubernetes, token, tokenFile, vault } from "vault-apikeys";

const { env } = process;
const origins = Object.entries({
  approle: appRole({ roleId: env.ROLE_ID, secretId: env.SECRET_ID, mount: env.APPROLE }),
  kubernetes: kubernetes("pod", { jwtFile: env.JWT_FILE, mount: env.JWT_MOUNT }),
  "token file": tokenFile(env.SINK),
  token: token(env.HOUR_TOKEN),
}).map(([name, login]) => [name, vault("acme", { mount: env.MOUNT, login })]);
for await (const _ of createInterface(process.stdin)) {
  const failures = [];
  for (const [name, origin] of origins) {
    const got = await origin.fetch().catch((error) => error);
    if (got instanceof Error) failures.push(`${name}: ${got.message}`);
    else if (name === "token" && got.after > 3_600_000) failures.push("the token expires before the next fetch");
  }
  console.log(failures.join("; ") || "ok");
}
