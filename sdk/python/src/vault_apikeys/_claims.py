# SPDX-License-Identifier: MPL-2.0
"""Keys by claim codes, for clients that have no token of Vault."""

from __future__ import annotations

import base64
import binascii
import hashlib
import hmac
import json
import os
import re
import threading
import time
from collections.abc import Mapping, Sequence
from datetime import timedelta
from pathlib import Path
from typing import Callable, Optional, Union
from urllib.parse import urlsplit

from ._errors import ClaimError, VaultError
from ._exchange import Exchange
from ._key import Fetched, Hidden, Key, Quiet
from ._link import split_link
from ._shown import shown
from ._store import Kept, Store, StoreError
from ._vault import Client, key_of

TOLERANCE = 300
REMEMBERED = 256
NO_CODE = (
    "the link has no claim code: if a mail filter has replaced it, "
    "open it in a browser, and copy the address from there"
)


def claims(
    store: Union[str, os.PathLike[str]],
    *,
    replace_every: Optional[timedelta] = None,
    secrets: Sequence[str] = (),
    address: Optional[str] = None,
    namespace: Optional[str] = None,
    mount: str = "apikeys",
    now: Callable[[], float] = time.time,
) -> Claims:
    """Take keys by links or claim codes, each of which works once.

    A key that was claimed cannot be fetched again, so it is kept in the file `store`,
    which only its owner may read. Links and codes come from a person (`redeem`), codes also
    from the webhooks of the engine (`receive`), whose secrets, whsec_..., are `secrets`.

    Before a key ends, it is exchanged for the next one, at the address of the link that it came
    from. With `replace_every` that also happens when the key is that old. If there is an
    `address`, it is used instead of that of any link. `now` returns the time, for tests.
    """
    return Claims(Store(Path(store)), secrets, Client(None, address, namespace, mount), address, replace_every, now)


class Claims(Quiet):
    """The origin that `claims` makes."""

    pause = 0.05
    patience = 5.0  # covers the delivery of a webhook, which begins with the rotation
    awaits = "; the next key comes with the next claim code"

    def __init__(
        self,
        store: Store,
        secrets: Sequence[str],
        client: Client,
        address: Optional[str],
        replace_every: Optional[timedelta],
        now: Callable[[], float],
    ) -> None:
        """Use `claims` instead."""
        self._store = store
        self._secrets = [_secret(text) for text in secrets]  # in base64
        self._client = client
        self._fixed = address is not None
        self._public: Optional[Client] = None  # of the last link
        self._exchange = Exchange(store, self._client_for, replace_every, now)
        self._now = now
        self._lock = threading.Lock()
        self._done: dict[str, None] = {}
        self._take: Callable[[Key], None] = lambda _: None

    def __repr__(self) -> str:
        return shown(f"{self._client.mount}/claim")

    def reset(self) -> None:
        """Forget a lock that another thread held when the process forked."""
        self._lock = threading.Lock()
        self._client.reset()

    def attach(self, take: Callable[[Key], None]) -> None:
        """Remember the source that is given each key."""
        self._take = take

    def ending(self, key: Key, ends: float) -> None:
        """Note that a server says when a key ends, so that the next look exchanges it."""
        self._exchange.ending(key, ends)

    def fetch(self, refused: Optional[Key]) -> Fetched:
        """Return the key that was claimed last, by whichever process, or the next one if it is time for that."""
        return self._exchange.look(refused, self._take)

    def _client_for(self, address: Optional[str]) -> Optional[Client]:
        """Return the client for a key that came from the address of a link. One that the program names wins."""
        if self._fixed:
            return self._client
        if address is None:
            return None
        if self._public is None or self._public.address != address:
            self._public = Client(None, address, None, "apikeys", public=True)
        return self._public

    def redeem(self, code: str) -> Key:
        """Exchange a link, or the code in it, for its key, which is the current one from then on.

        Raises ClaimError for a code that is no good, and ValueError for a link that is not https. After
        a VaultError with `unavailable` the code may be good still: try again, or ask for a new one.
        """
        with self._lock:
            return self._redeem(code)

    def _redeem(self, code: str, message: str = "") -> Key:
        link, code = split_link(code)
        if not code:
            raise ClaimError(NO_CODE)
        address, messages = self._store.origin()
        if link:
            address = _address(link)
        client = self._client_for(address) or self._client

        def obtain() -> Kept:
            key = self._claim(client, code)
            self._take(key)
            return Kept(key, self._now(), address, None, [*messages, *([message] if message else [])])

        return self._store.fill(obtain).key

    def _claim(self, client: Client, code: str) -> Key:
        try:
            return key_of(client.call("POST", "claim", {"code": Hidden(code)}), client.mount)
        except VaultError as error:
            if error.status == 400:
                raise ClaimError("the claim code is unknown, was redeemed before, or its time is over") from None
            raise

    def receive(self, headers: Mapping[str, str], body: bytes) -> int:
        """Take a webhook of the engine, and return the HTTP status to answer.

        `body` is the raw body. 401 means that it is not signed with one of the secrets, 503
        that Vault cannot be reached now, so that the engine delivers it again.
        """
        fields = {name.lower(): value for name, value in headers.items()}
        identity = fields.get("webhook-id", "")
        if not self._signed(identity, fields.get("webhook-timestamp", ""), fields.get("webhook-signature", ""), body):
            return 401
        try:
            code = json.loads(body)["data"].get("claim_code")
        except (ValueError, KeyError, TypeError, AttributeError):
            return 400
        with self._lock:  # messages are repeated, and a code that is used twice raises an alarm
            if code and identity not in self._done and identity not in self._store.origin()[1]:
                try:
                    self._redeem(code, identity)
                except ClaimError:
                    pass
                except StoreError:
                    self._done[identity] = None  # the code is used up
                    raise
                except VaultError as error:
                    if error.unavailable:
                        return 503
                self._done[identity] = None
                while len(self._done) > REMEMBERED:
                    del self._done[next(iter(self._done))]
        return 204

    def _signed(self, identity: str, stamp: str, signatures: str, body: bytes) -> bool:
        if not re.fullmatch("[0-9]{1,15}", stamp) or abs(time.time() - int(stamp)) > TOLERANCE:
            return False
        signed = f"{identity}.{stamp}.".encode() + body
        secrets = (base64.b64decode(secret.reveal()) for secret in self._secrets)
        wanted = [base64.b64encode(hmac.new(secret, signed, hashlib.sha256).digest()) for secret in secrets]
        given = [text[3:].encode() for text in signatures.split() if text.startswith("v1,")]
        return any(hmac.compare_digest(one, other) for one in wanted for other in given)


def _address(link: str) -> str:
    """Return the address that a link leads to, without its query."""
    parts = urlsplit(link)
    return f"{parts.scheme}://{parts.netloc}{parts.path.rstrip('/')}/"


def _secret(text: str) -> Hidden:
    secret = Hidden(text.strip().removeprefix("whsec_"))
    try:
        good = base64.b64decode(secret.reveal(), validate=True) != b""
    except binascii.Error:
        good = False
    if not good:
        raise ValueError("the secret of a webhook must be whsec_ and base64")
    return secret
