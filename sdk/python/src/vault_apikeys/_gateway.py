# SPDX-License-Identifier: MPL-2.0
"""Requests to /auth of the gateway, from threads and from asyncio, over connections that stay open."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import re
import socket
import ssl
import time
import weakref
from collections.abc import AsyncGenerator, Sequence
from typing import NamedTuple, Optional, Union

from ._decision import Decision, Fields, Table, check_table, from_response, from_table, refused

DEFAULT = "http://127.0.0.1:9180"
KEY_HEADERS = ("Authorization", "X-API-Key")
TIMEOUT = 6.0  # seconds for a decision: one more than the gateway's decision_timeout
MAX_IDLE = 64  # connections in one pool
MAX_RESPONSE = 128 << 10  # bytes: twice the gateway's largest identity

_ADDRESS = re.compile(r"(?:(https?)://)?([\w.-]+|\[[0-9a-f:.]+\])(?::(\d{1,5}))?(?:/|/auth)?", re.ASCII | re.IGNORECASE)
_CONTROL = re.compile(r"[\x00-\x08\x0a-\x1f\x7f]")
_Stream = tuple[asyncio.StreamReader, asyncio.StreamWriter]

log = logging.getLogger("vault_apikeys")


class Request(NamedTuple):
    """A request to the API. `uri` is percent-encoded; `address` is that of the client, if the server knows it."""

    method: str
    uri: str
    fields: Fields
    address: Optional[str]


class Gateway:
    """Gets decisions from the gateway at an address, or from a table. If there is no decision, it is 503."""

    def __init__(self, gateway: Union[str, Table, None], headers: Sequence[str], timeout: float) -> None:
        if isinstance(headers, str):
            raise TypeError('headers must be a list of names, such as ["X-Token"]')
        self._key_headers = {name.lower() for name in headers}
        self._table: Optional[Table] = None
        self._timeout = timeout
        self._problem = ""
        if gateway is None:
            gateway = os.environ.get("APIKEYS_GATEWAY", "").strip() or DEFAULT
        if isinstance(gateway, str):
            self._address = _Address(gateway)
            self._sockets, self._streams = _Sockets(self._address), _Streams(self._address)
        else:
            check_table(gateway)
            self._table = gateway

    def decide(self, request: Request) -> Decision:
        """Decide about a request within the timeout."""
        if self._table is not None:
            return from_table(self._table, self._presented(request))
        try:
            return self._answered(self._sockets.exchange(self._message(request), time.monotonic() + self._timeout))
        except (OSError, ValueError) as error:
            return self._failed(error)

    async def awaited(self, request: Request) -> Decision:
        """Do what `decide` does, without a thread: a gateway that hangs would use up those of the server."""
        if self._table is not None:
            return self.decide(request)
        try:
            exchange = self._streams.exchange(self._message(request))
            return self._answered(await asyncio.wait_for(exchange, self._timeout))
        except (OSError, ValueError, asyncio.TimeoutError) as error:
            return self._failed(error)

    def _presented(self, request: Request) -> Fields:
        return [(name, value) for name, value in request.fields if name in self._key_headers]

    def _message(self, request: Request) -> bytes:
        """Describe a request as a proxy does. With other headers, a client could forge its method or its path."""
        fields = [("host", self._address.name), ("x-forwarded-method", request.method)]
        fields += [("x-forwarded-uri", request.uri), *self._presented(request)]
        fields += [("x-forwarded-host", value) for name, value in request.fields if name == "host"]
        if request.address:
            fields.append(("x-forwarded-for", request.address))
        lines = "".join(f"{name}: {_CONTROL.sub('?', value)}\r\n" for name, value in fields)
        return f"GET /auth HTTP/1.1\r\n{lines}\r\n".encode("latin-1", "replace")

    def _answered(self, decision: Decision) -> Decision:
        if self._problem:
            self._problem = ""
            log.warning("the gateway at %s responds again", self._address.name)
        return decision

    def _failed(self, error: Exception) -> Decision:
        late = isinstance(error, (asyncio.TimeoutError, socket.timeout))
        problem = f"no response within {self._timeout:g} seconds" if late else str(error)
        if problem != self._problem:
            self._problem = problem
            log.warning("cannot ask the gateway at %s, so requests get 503: %s", self._address.name, problem)
        return refused(503)


class _Address:
    def __init__(self, text: str) -> None:
        found = _ADDRESS.fullmatch(text.strip())
        if not found or int(found[3] or 0) > 65535:
            raise ValueError(f"gateway, or APIKEYS_GATEWAY, must be an address such as {DEFAULT}")
        self.tls = ssl.create_default_context() if (found[1] or "").lower() == "https" else None
        self.host, self.port = found[2].strip("[]"), int(found[3] or (443 if self.tls else 80))
        self.name = f"{found[2]}:{self.port}"


class _Response:
    """Collects a response. The gateway always sends Content-Length."""

    def __init__(self) -> None:
        self._received = b""

    def add(self, part: bytes) -> Optional[Decision]:
        """Return the decision once the response is complete."""
        if not part:
            raise ConnectionError("the connection was closed")
        self._received += part
        if not re.match(rb"HTTP/1\.[01] \d{3}", self._received[:12] + b"HTTP/1.1 200"[len(self._received):]):
            raise ValueError("the response is not that of a gateway's http listener")
        if len(self._received) > MAX_RESPONSE:
            raise ValueError(f"the response is longer than {MAX_RESPONSE} bytes")
        head, complete, body = self._received.partition(b"\r\n\r\n")
        if not complete:
            return None
        first, *lines = head.decode("latin-1").split("\r\n")
        fields = [(name.lower(), value.strip()) for name, _, value in (line.partition(":") for line in lines)]
        length = dict(fields).get("content-length", "")
        if not length.isdigit() or len(body) > int(length):
            raise ValueError(f"the response with status {first[9:12]} is not that of a gateway's http listener")
        return from_response(int(first[9:12]), fields, body) if len(body) == int(length) else None


def _close_all(idle: list[socket.socket]) -> None:
    with contextlib.suppress(IndexError):
        while True:
            idle.pop().close()


class _Sockets:
    """The pool of connections for threads."""

    def __init__(self, address: _Address) -> None:
        self._address = address
        self._idle: list[socket.socket] = []
        self._process = os.getpid()
        weakref.finalize(self, _close_all, self._idle)

    def exchange(self, message: bytes, deadline: float) -> Decision:
        if self._process != os.getpid():  # on a shared connection, a fork could read the decision of another request
            _close_all(self._idle)
            self._process = os.getpid()
        # The pool may be empty, and the gateway may have closed a connection while it was idle.
        with contextlib.suppress(IndexError, ConnectionError, ssl.SSLError):
            return self._use(self._idle.pop(), message, deadline)
        connection = socket.create_connection((self._address.host, self._address.port), _left(deadline))
        if self._address.tls:
            connection = self._address.tls.wrap_socket(connection, server_hostname=self._address.host)
        return self._use(connection, message, deadline)

    def _use(self, connection: socket.socket, message: bytes, deadline: float) -> Decision:
        response, decision = _Response(), None
        try:
            connection.settimeout(_left(deadline))
            connection.sendall(message)
            while decision is None:
                connection.settimeout(_left(deadline))
                decision = response.add(connection.recv(MAX_RESPONSE))
            return decision
        finally:
            if decision is not None and len(self._idle) < MAX_IDLE:
                self._idle.append(connection)
            else:
                connection.close()


def _left(deadline: float) -> float:
    return max(deadline - time.monotonic(), 0.001)


class _Streams:
    """A pool of connections for each event loop."""

    def __init__(self, address: _Address) -> None:
        self._address = address
        self._pools: dict[asyncio.AbstractEventLoop, tuple[list[_Stream], AsyncGenerator[None, None]]] = {}

    async def exchange(self, message: bytes) -> Decision:
        loop = asyncio.get_running_loop()
        if loop not in self._pools:
            self._pools[loop] = ([], self._until_the_end_of(loop))
            await self._pools[loop][1].asend(None)
        idle = self._pools[loop][0]
        if idle:
            with contextlib.suppress(ConnectionError, ssl.SSLError):  # the gateway has closed it while it was idle
                return await self._use(idle.pop(), message, idle)
        stream = await asyncio.open_connection(self._address.host, self._address.port, ssl=self._address.tls)
        return await self._use(stream, message, idle)

    async def _until_the_end_of(self, loop: asyncio.AbstractEventLoop) -> AsyncGenerator[None, None]:
        """Close the pool of a loop that ends: asyncio has no other hook for that than a suspended generator."""
        try:
            yield
        finally:
            for _, writer in self._pools.pop(loop)[0]:
                writer.close()

    async def _use(self, stream: _Stream, message: bytes, idle: list[_Stream]) -> Decision:
        (reader, writer), response, decision = stream, _Response(), None
        try:
            if writer.is_closing():  # uvloop would raise a RuntimeError
                raise ConnectionError("the connection was closed")
            writer.write(message)
            while decision is None:
                decision = response.add(await reader.read(MAX_RESPONSE))
            return decision
        finally:  # also if the request was cancelled: the next one must not read its decision
            if decision is not None and len(idle) < MAX_IDLE:
                idle.append(stream)
            else:
                writer.close()
