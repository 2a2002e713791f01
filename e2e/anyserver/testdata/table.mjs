// SPDX-License-Identifier: MPL-2.0

// Responds with all that it knows of the consumer: at /table by a table, elsewhere by the gateway.
// At /orders/route is the page's handler for Next.js.
import { serve } from "@hono/node-server";
import { check } from "vault-apikeys/server";
import { GET } from "./route.js";

const good = { name: "zoe", scopes: ["orders:read", "reports"], metadata: { tariff: "Zoë 50%" }, id: "ID" };
const table = { good, weak: 403, later: 503 };

async function respond(request) {
  if (request.url.endsWith("/route")) return GET(request);
  const { refusal, consumer, headers } = await check(request, request.url.endsWith("/table") ? { gateway: table } : {});
  return refusal ?? Response.json(consumer, { headers });
}
serve({ fetch: respond, port: 8000, hostname: "127.0.0.1" });
