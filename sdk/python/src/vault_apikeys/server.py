# SPDX-License-Identifier: MPL-2.0
"""Middleware for API servers, which has `apikeys gateway` check the API key of each request.

    app.add_middleware(ApiKeyMiddleware)                       # FastAPI, Starlette: request.state.consumer
    app.wsgi_app = ApiKeyWSGIMiddleware(app.wsgi_app)          # Flask: request.environ["apikeys.consumer"]
    MIDDLEWARE = ["vault_apikeys.server.django_middleware"]    # Django: request.consumer

`gateway` is the address of the gateway's http listener: by default that of the environment variable
APIKEYS_GATEWAY, or http://127.0.0.1:9180. In tests it can be a `Table`. `headers` are those that can
have a key, as in the gateway's `key` block.

The gateway decides which routes are public, and which scopes the others need. On a public route, the
consumer is None. Without a decision within `timeout` seconds, the response is 503, never 401.
"""

from __future__ import annotations

import importlib
from collections.abc import Awaitable, Iterable, Mapping, MutableMapping, Sequence
from http import HTTPStatus
from typing import Any, Callable, Union
from urllib.parse import quote, unquote

from ._decision import Consumer, Decision, Fields, Table
from ._gateway import KEY_HEADERS, TIMEOUT, Gateway, Request

__all__ = ["ApiKeyMiddleware", "ApiKeyWSGIMiddleware", "Consumer", "Table", "django_middleware"]

_Message = MutableMapping[str, Any]
_Receive = Callable[[], Awaitable[Any]]
_Send = Callable[[Any], Awaitable[None]]

_IN_PATHS = "/!$&'()*+,;=:@"  # RFC 3986, section 3.3


class ApiKeyMiddleware:
    """ASGI middleware for asyncio. It checks WebSockets too. The consumer is in `scope["state"]["consumer"]`."""

    def __init__(
        self,
        app: Callable[..., Awaitable[None]],
        gateway: Union[str, Table, None] = None,
        *,
        headers: Sequence[str] = KEY_HEADERS,
        timeout: float = TIMEOUT,
    ) -> None:
        self.app = app
        self._gateway = Gateway(gateway, headers, timeout)

    async def __call__(self, scope: _Message, receive: _Receive, send: _Send) -> None:
        if scope["type"] == "lifespan":
            return await self.app(scope, receive, send)
        decision = await self._gateway.awaited(_of_scope(scope))
        if decision.status != 200:
            return await _refuse(scope, send, decision)

        async def announce(message: _Message) -> None:
            if message["type"] in ("http.response.start", "websocket.accept"):
                own: list[tuple[bytes, bytes]] = list(message.get("headers", []))
                more = decision.missing_in(name.decode("latin-1") for name, _ in own)
                message = {**message, "headers": own + _encoded(more)}
            await send(message)

        if scope.get("http_version") in ("2", "3"):  # Hypercorn 0.17 has one state for all streams of a connection
            scope["state"] = dict(scope.get("state", {}))
        scope.setdefault("state", {})["consumer"] = decision.consumer
        await self.app(scope, receive, announce)


def _of_scope(scope: _Message) -> Request:
    # The path as it was sent shows the gateway all that the application may take it for, unless it was rewritten.
    raw: Union[bytes, str] = scope.get("raw_path") or b""  # for WebSockets, uvicorn 0.17 has a str
    raw = (raw.encode() if isinstance(raw, str) else raw).partition(b"?")[0]
    path = quote(raw, _IN_PATHS + "%") if unquote(raw) == scope["path"] else quote(scope["path"], _IN_PATHS)
    fields = [(name.decode("latin-1").lower(), value.decode("latin-1")) for name, value in scope["headers"]]
    client = scope.get("client")  # behind a proxy, it can be (None, 0)
    uri = _uri(path, scope.get("query_string", b""))
    return Request(scope.get("method", "GET"), uri, fields, client[0] if client else None)


async def _refuse(scope: _Message, send: _Send, decision: Decision) -> None:
    kind = "http.response" if scope["type"] == "http" else "websocket.http.response"
    if scope["type"] != "http" and kind not in (scope.get("extensions") or ()):
        return await send({"type": "websocket.close", "code": 1008})  # the server responds with 403
    await send({"type": kind + ".start", "status": decision.status, "headers": _encoded(decision.fields)})
    await send({"type": kind + ".body", "body": decision.body})


def _encoded(fields: Fields) -> list[tuple[bytes, bytes]]:
    return [(name.encode("latin-1"), value.encode("latin-1")) for name, value in fields]


def _uri(path: str, query: bytes) -> str:
    return (path or "/") + ("?" + quote(query, _IN_PATHS + "%?") if query else "")


class ApiKeyWSGIMiddleware:
    """WSGI middleware. The consumer is in `environ["apikeys.consumer"]`."""

    def __init__(
        self,
        app: Callable[..., Iterable[bytes]],
        gateway: Union[str, Table, None] = None,
        *,
        headers: Sequence[str] = KEY_HEADERS,
        timeout: float = TIMEOUT,
    ) -> None:
        self.app = app
        self._gateway = Gateway(gateway, headers, timeout)

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        path: str = environ.get("SCRIPT_NAME", "") + environ.get("PATH_INFO", "")
        decision = self._gateway.decide(_of_environ(environ, path.encode("latin-1", "replace")))
        if decision.status != 200:
            start_response(f"{decision.status} {HTTPStatus(decision.status).phrase}", list(decision.fields))
            return [] if environ["REQUEST_METHOD"] == "HEAD" else [decision.body]

        def announce(status: str, own: Fields, exc_info: Any = None) -> Any:
            return start_response(status, [*own, *decision.missing_in(name for name, _ in own)], exc_info)

        environ["apikeys.consumer"] = decision.consumer
        return self.app(environ, announce)


def _of_environ(environ: Mapping[str, Any], path: bytes) -> Request:
    fields = [(name[5:].lower().replace("_", "-"), environ[name]) for name in environ if name.startswith("HTTP_")]
    uri = _uri(quote(path, _IN_PATHS), environ.get("QUERY_STRING", "").encode("latin-1", "replace"))
    return Request(environ["REQUEST_METHOD"], uri, fields, environ.get("REMOTE_ADDR"))


def django_middleware(get_response: Callable[[Any], Any]) -> Callable[[Any], Any]:
    """An entry for MIDDLEWARE of Django, under WSGI and ASGI. The consumer is in `request.consumer`.

    The settings APIKEYS_GATEWAY, APIKEYS_HEADERS and APIKEYS_TIMEOUT are the arguments of the other middleware.
    """
    settings = importlib.import_module("django.conf").settings
    respond = importlib.import_module("django.http").HttpResponse
    gateway = Gateway(
        getattr(settings, "APIKEYS_GATEWAY", None),
        getattr(settings, "APIKEYS_HEADERS", KEY_HEADERS),
        getattr(settings, "APIKEYS_TIMEOUT", TIMEOUT),
    )

    def refusal(decision: Decision) -> Any:
        return respond(decision.body, status=decision.status, headers=dict(decision.fields))

    def announce(decision: Decision, response: Any) -> Any:
        for name, value in decision.missing_in(response.headers):
            response[name] = f"{response[name]}, {value}" if name in response else value
        return response

    def check(request: Any) -> Any:
        decision = gateway.decide(_of_environ(request.META, request.path.encode()))
        request.consumer = decision.consumer
        return announce(decision, get_response(request)) if decision.status == 200 else refusal(decision)

    async def check_awaited(request: Any) -> Any:
        decision = await gateway.awaited(_of_environ(request.META, request.path.encode()))
        request.consumer = decision.consumer
        return announce(decision, await get_response(request)) if decision.status == 200 else refusal(decision)

    return check_awaited if importlib.import_module("asgiref.sync").iscoroutinefunction(get_response) else check


vars(django_middleware).update(sync_capable=True, async_capable=True)
