# SPDX-License-Identifier: MPL-2.0
"""What the gateway decides about a request, and a table that decides in its place in tests."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Optional, Union
from urllib.parse import unquote

Fields = list[tuple[str, str]]
"""Headers, with their names in lower case."""

_IDENTITY = "x-consumer-"
_ANNOUNCED = ("x-key-ends", "deprecation", "sunset", "link")
_OF_REFUSALS = ("content-type", "www-authenticate", "retry-after", "cache-control", "x-content-type-options")
_WORDS = {401: b"unauthorized\n", 403: b"forbidden\n", 503: b"unavailable\n"}


@dataclass(frozen=True)
class Consumer:
    """The client whose API key was accepted."""

    name: str = ""
    """The name of the key. A leased key has none."""
    scopes: Sequence[str] = ()
    metadata: Mapping[str, str] = field(default_factory=dict[str, str])
    """The values of the gateway's `identity` block, by their header: `plan` for X-Consumer-Plan."""
    id: str = ""
    """The id of the key, which no rotation changes."""
    version: int = 1
    omitted: Sequence[str] = ()
    """Headers that are incomplete, because they exceed `max_bytes` of the gateway."""


Table = Mapping[str, Union[Consumer, int, None]]
"""API keys for tests, each with its consumer or with 401, 403 or 503. `{"": None}` accepts requests without a key."""


@dataclass(frozen=True)
class Decision:
    """Status 200 with the consumer, who is None on a public route, or a refusal. `fields` are for the client."""

    status: int
    fields: Fields
    body: bytes = b""
    consumer: Optional[Consumer] = None

    def missing_in(self, names: Iterable[str]) -> Fields:
        """Return the fields to add to a response that has these already. Its own have precedence; links add up."""
        own = {name.lower() for name in names} - {"link"}
        return [(name, value) for name, value in self.fields if name not in own]


def accepted(consumer: Optional[Consumer], announced: Fields) -> Decision:
    """Let a request pass. Shared caches would store the response to X-API-Key, unlike that to Authorization."""
    return Decision(200, [*announced, ("cache-control", "private")] if consumer else [], consumer=consumer)


def refused(status: int, challenge: str = "") -> Decision:
    """Refuse a request in the gateway's words."""
    fields = [("content-type", "text/plain; charset=utf-8"), ("cache-control", "no-store")]
    if status == 503:
        fields.append(("retry-after", "1"))
    else:
        fields.append(("www-authenticate", 'Bearer realm="api"' + challenge))
    return _refusal(status, fields, _WORDS[status])


def _refusal(status: int, fields: Fields, body: bytes) -> Decision:
    return Decision(status, [*fields, ("content-length", str(len(body)))], body)


def from_response(status: int, fields: Fields, body: bytes) -> Decision:
    """Read a response of the gateway. Raises ValueError for that of another program, which must open no API."""
    if status in _WORDS:
        return _refusal(status, [one for one in fields if one[0] in _OF_REFUSALS], body)
    told = {name.removeprefix(_IDENTITY): value for name, value in fields if name.startswith(_IDENTITY)}
    if status != 200 or "id" not in told:
        raise ValueError(f"the response with status {status} is not that of a gateway's http listener")
    if not told["id"]:
        return accepted(None, [])
    consumer = Consumer(
        id=told.pop("id"),
        name=told.pop("name", ""),
        scopes=tuple(told.pop("scopes", "").split()),
        omitted=tuple(told.pop("omitted", "").split()),
        version=int(dict(fields).get("x-key-version") or 0),
        metadata={name: unquote(value) for name, value in told.items() if value},
    )
    return accepted(consumer, [one for one in fields if one[0] in _ANNOUNCED])


def from_table(table: Table, presented: Fields) -> Decision:
    """Decide by the headers that can have a key, as a gateway with the default `key` block would."""
    keys: list[str] = []
    for name, value in presented:
        scheme, _, rest = value.partition(" ")
        if name != "authorization":
            keys.append(value)
        elif scheme.lower() == "bearer":
            keys.append(rest)
    if len(keys) > 1:
        return refused(401, ', error="invalid_request"')
    key = keys[0].strip() if keys else ""
    entry = table.get(key, 401)
    if not isinstance(entry, int):
        return accepted(entry, [])
    error = "insufficient_scope" if entry == 403 else "invalid_token"
    return refused(entry, f', error="{error}"' if key else "")


def check_table(table: Mapping[str, object]) -> None:
    """Raise a TypeError for an entry that a table cannot have."""
    if not all(e is None or isinstance(e, Consumer) or (isinstance(e, int) and e in _WORDS) for e in table.values()):
        raise TypeError("a table must map each API key to a Consumer, or to 401, 403 or 503")
