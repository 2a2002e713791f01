# SPDX-License-Identifier: MPL-2.0
"""Responds with all that it knows of the consumer: at /table by a table, elsewhere by the gateway. It has a WebSocket."""

from dataclasses import asdict

from fastapi import FastAPI, Request, WebSocket
from vault_apikeys.server import ApiKeyMiddleware, Consumer

TABLE = {"good": Consumer("zoe", ["orders:read", "reports"], {"tariff": "Zoë 50%"}, "ID"), "weak": 403, "later": 503}
api = FastAPI()


@api.get("/{_:path}")
async def whole(request: Request):
    return asdict(request.state.consumer)


@api.websocket("/orders")
async def stream(socket: WebSocket):
    await socket.accept()
    await socket.close()


real, double = ApiKeyMiddleware(api), ApiKeyMiddleware(api, TABLE)


async def app(scope, receive, send):
    await (double if scope.get("path") == "/table" else real)(scope, receive, send)
