# SPDX-License-Identifier: MPL-2.0
"""Keys from the engine, by the HTTP API of Vault."""

from __future__ import annotations

import contextlib
import json
import os
import random
import ssl
import threading
import time
import urllib.error
import urllib.parse
import urllib.request
from http.client import HTTPException
from pathlib import Path
from typing import Any, Callable, Optional

from ._environment import variable
from ._errors import NoKeyError, VaultError
from ._key import Fetched, Hidden, Key, Origin
from ._login import Login, from_environment
from ._proxy import send_through, vault_proxy
from ._shown import has_key, shown, shown_address, shown_file

TIMEOUT = 10.0
MAX_ANSWER = 1 << 20
MAX_REASON = 500
REFUSED = 900.0  # seconds until a login that was refused is tried again; Vault's user lockout counts that long
LONGEST = 24 * 3600


def vault(
    name: str,
    *,
    login: Optional[Login] = None,
    address: Optional[str] = None,
    namespace: Optional[str] = None,
    mount: str = "apikeys",
) -> Origin:
    """Take the key of a name from the engine, and confirm its versions.

    What is not given comes from the environment, as for Vault's command line: address, token,
    namespace, certificates and proxy. The README lists the variables. The policy that is needed:
    read on static-creds/NAME, update on confirm/NAME.
    """
    return _Vault(name, Client(login or from_environment(address), address, namespace, mount))


def _is_safe(address: str) -> bool:
    """Return whether a key may be sent to a public address: over TLS, or to this machine."""
    parts = urllib.parse.urlsplit(address)
    local = parts.scheme == "http" and parts.hostname in ("localhost", "127.0.0.1", "::1")
    return bool(parts.hostname) and parts.username is None and (parts.scheme == "https" or local)


class _Named(ssl.SSLContext):
    """Expects the certificate of one name, whatever the address."""

    name: str

    def wrap_socket(self, *args: Any, **kwargs: Any) -> Any:
        kwargs["server_hostname"] = self.name
        return super().wrap_socket(*args, **kwargs)


def _tls(setting: Callable[[str], Optional[str]]) -> ssl.SSLContext:
    name = setting("TLS_SERVER_NAME")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if name:
        context = _Named(ssl.PROTOCOL_TLS_CLIENT)
        context.name = name
    authority, text, folder = (setting(one) for one in ("CACERT", "CACERT_BYTES", "CAPATH"))
    if authority or text:
        context.load_verify_locations(authority, cadata=None if authority else text)
    elif folder:
        for path in Path(folder).rglob("*"):  # OpenSSL itself reads only files that are named by a hash
            if path.is_file():
                with contextlib.suppress(ssl.SSLError):  # it is no certificate
                    context.load_verify_locations(path)
        if not context.get_ca_certs():
            raise ValueError(f"there is no certificate of an authority in VAULT_CAPATH, {folder}")
    else:
        context.load_default_certs()
    certificate = setting("CLIENT_CERT")
    if certificate:
        context.load_cert_chain(certificate, setting("CLIENT_KEY"))
    if (setting("SKIP_VERIFY") or "").lower() in ("1", "t", "true"):
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    return context


def _headers() -> dict[str, Hidden]:
    """Return the header fields that Vault's command line adds to each request."""
    try:
        fields: dict[str, Any] = json.loads(os.environ.get("VAULT_HEADERS") or "{}")
        good = all(isinstance(value, str) and not name.startswith("X-Vault-") for name, value in fields.items())
    except (ValueError, AttributeError):
        fields, good = {}, False
    if not good:
        raise ValueError("VAULT_HEADERS must be a JSON object of texts, with no name that begins with X-Vault-")
    return {name: Hidden(value) for name, value in fields.items()}


def _reason(error: urllib.error.HTTPError, sent: list[Hidden]) -> str:
    """Return Vault's explanation of a refusal, unless it repeats a secret that was sent."""
    try:
        text = " ".join("; ".join(json.loads(error.read(MAX_ANSWER))["errors"]).split())
    except (OSError, HTTPException, ValueError, KeyError, TypeError):
        return ""
    if len(text) > MAX_REASON or any(len(one.reveal()) > 8 and one.reveal() in text for one in sent):
        return "the reason is not shown"
    return shown(text)


class _Stay(urllib.request.HTTPRedirectHandler):
    """Hands redirects back, so that a body and a token go only where they should."""

    def redirect_request(self, *args: Any, **kwargs: Any) -> None:
        return None


class Client:
    """Speaks to one mount of the engine, and keeps its token alive.

    A `public` address is one for customers, from a link. It gets nothing of what the environment
    says about Vault, and what is sent to it follows no redirect.
    """

    def __init__(
        self, login: Optional[Login], address: Optional[str], namespace: Optional[str], mount: str, public: bool = False
    ) -> None:
        def setting(name: str) -> Optional[str]:
            return None if public else variable(name, address)

        if public and not _is_safe(address or ""):
            raise ValueError("a link must begin with https://, because the API key comes over it")
        self.address = address
        self.mount = mount.strip("/")
        self._public = public
        self._server = "the server" if public else "Vault"
        self._login = login
        chosen = address or variable("AGENT_ADDR", None) or variable("ADDR", None)
        self._hint = "" if chosen else "; VAULT_ADDR is not set"
        self._address = (chosen or "https://127.0.0.1:8200").rstrip("/")
        if urllib.parse.urlsplit(self._address).scheme not in ("http", "https"):
            raise ValueError("the address of Vault must begin with https:// or http://")
        self._namespace = namespace or setting("NAMESPACE")
        self._headers = {} if public else _headers()
        self._proxy = Hidden(setting("PROXY_ADDR") or setting("HTTP_PROXY") or "")
        handlers: list[urllib.request.BaseHandler] = [_Stay(), urllib.request.ProxyHandler({})]
        if self._address.startswith("https:"):
            handlers.append(urllib.request.HTTPSHandler(context=_tls(setting)))
        self._opener = urllib.request.build_opener(*handlers)
        self._lock = threading.Lock()
        self._token: Optional[Hidden] = None
        self._renew_at: float = 0
        self._renewable = False  # whether a renewal has succeeded
        self._dead: Optional[tuple[dict[str, Hidden], float, str]] = None  # a login that was refused, and until when

    def reset(self) -> None:
        """Forget a lock that another thread held when the process forked."""
        self._lock = threading.Lock()

    def call(self, method: str, path: str, body: Optional[dict[str, Any]] = None) -> dict[str, Any]:
        """Send a request below the mount and return the data of the answer."""
        path = f"{self.mount}/{path}"
        if self._login is None:
            return self._send(method, path, body, None).get("data") or {}
        held = self._hold(None)
        try:
            answer = self._send(method, path, body, held)
        except VaultError as error:
            if error.status != 403:
                raise
            fresh = self._hold(held)  # the token may be dead, and another one alive
            if fresh.reveal() == held.reveal():
                raise
            answer = self._send(method, path, body, fresh)
        return answer.get("data") or {}

    def idle_limit(self) -> float:
        """Return the seconds after which the next call has to renew a token that no login can replace."""
        if self._token is not None or not self._renewable:
            return float("inf")
        return max(self._renew_at - time.monotonic(), 1)

    def _hold(self, refused: Optional[Hidden]) -> Hidden:
        """Return a living token, renewed in time: another than the refused one, unless that lives."""
        with self._lock:
            login = self._login
            if login is None:
                raise VaultError("there is no login")
            now = time.monotonic()
            given = login.token()
            if given is not None:
                if login.renews and now >= self._renew_at:
                    self._renew(given, now)
                return given
            held = self._token
            if held is not None and held is refused and not self._lives(held):
                held = None
            if held is not None and now >= self._renew_at and not self._renew(held, now):
                held = None
            if held is None:
                held = self._take(self._log_in(login, now), now)
            return held

    def _log_in(self, login: Login, now: float) -> dict[str, Any]:
        """Log in, unless Vault has refused the same login: repeated, it would lock the role for all its clients."""
        path, body = login.request()
        if self._dead is not None:
            refused, until, why = self._dead
            if now < until and all(body[name].reveal() == value.reveal() for name, value in refused.items()):
                raise VaultError(why, 400)
        try:
            return self._send("POST", path, body, None)
        except VaultError as error:
            if error.status not in (400, 403) or not error.reason:  # without a reason, it is not Vault that answers
                raise
            why = f"login refused: {error.reason}"
            if error.status == 400:
                changed = f"until {shown_file(login.file)} has changed, or " if login.file else ""
                why += f"; not tried again {changed}for 15 minutes"
                self._dead = body, time.monotonic() + REFUSED, why
            elif "secret_id" in body:
                why += "; 403 may be Vault's user lockout: see sys/locked-users"
            raise VaultError(why, error.status) from None

    def _lives(self, held: Hidden) -> bool:
        """Return whether a token that was refused is alive, and has no right to what was asked: no login helps then."""
        try:
            self._send("GET", "auth/token/lookup-self", None, held)
        except VaultError as error:
            return error.status != 403
        return True

    def _take(self, answer: dict[str, Any], now: float) -> Hidden:
        auth: dict[str, Any] = answer.get("auth") or {}
        if not isinstance(auth.get("client_token"), str):
            raise VaultError("the login was answered without a token")
        held = self._token = Hidden(auth["client_token"])
        self._renew_at = now + (auth.get("lease_duration") or LONGEST) / 2
        return held

    def _renew(self, held: Hidden, now: float) -> bool:
        """Renew a token, and plan the next time. Return whether it lives on."""
        try:
            auth: dict[str, Any] = self._send("POST", "auth/token/renew-self", {}, held).get("auth") or {}
        except VaultError as error:
            self._renew_at = now + (60 if error.unavailable else 3600)
            return error.unavailable
        self._renewable = True
        self._renew_at = now + max(1, (auth.get("lease_duration") or LONGEST) / 2)
        return True

    def _request(
        self, method: str, url: str, body: Optional[dict[str, Any]], held: Optional[Hidden]
    ) -> urllib.request.Request:
        """Make a request. Secrets are plain in it alone, and so in no variable that a crash report may show."""
        data = None if body is None else json.dumps(body, default=Hidden.reveal).encode()
        request = urllib.request.Request(url, data, method=method)  # noqa: S310 - http(s) was checked
        request.add_header("X-Vault-Request", "true")
        request.add_header("Content-Type", "application/json")
        if held is not None:
            request.add_header("X-Vault-Token", held.reveal())
        if self._namespace:
            request.add_header("X-Vault-Namespace", self._namespace)
        for name, value in self._headers.items():
            request.add_header(name, value.reveal())
        return request

    def _send(self, method: str, path: str, body: Optional[dict[str, Any]], held: Optional[Hidden]) -> dict[str, Any]:
        url = f"{self._address}/v1/{urllib.parse.quote(path)}"
        if has_key(url):
            raise VaultError("an API key stands where the name of a key, a mount or an address belongs")
        what = f"{method} {shown(path)}"
        for redirected in (False, True):
            request = self._request(method, url, body, held)
            through = send_through(request, self._proxy.reveal() or vault_proxy(url))
            try:
                with self._opener.open(request, timeout=TIMEOUT) as answer:
                    content = answer.read(MAX_ANSWER)
                    return json.loads(content) if content else {}
            except urllib.error.HTTPError as error:
                with error:
                    target = error.headers.get("Location")
                    if error.code in (301, 302, 307, 308) and target and not redirected and not self._public:
                        target = urllib.parse.urljoin(url, target)  # a standby names the active node
                        if target.startswith("https:") or (url.startswith("http:") and target.startswith("http:")):
                            url = target
                            continue
                    secrets = [one for one in [held, *(body or {}).values()] if isinstance(one, Hidden)]
                    text = f"{what}: {self._server} answers {error.code}{through}"
                    raise VaultError(text, error.code, _reason(error, secrets)) from None
            except (OSError, HTTPException, ValueError) as error:
                reason = getattr(error, "reason", None)
                kind = type(reason if isinstance(reason, Exception) else error).__name__
                where = f"{shown_address(self._address)}{through} ({kind}){self._hint}"
                raise VaultError(f"{what}: {self._server} cannot be reached at {where}") from None
        raise VaultError(f"{what}: Vault redirects without an end")


def key_of(answer: dict[str, Any], mount: str) -> Key:
    """Return the key in an answer of the engine."""
    try:
        return Key(answer["api_key"], int(answer.get("version") or 0))
    except (KeyError, TypeError, ValueError):
        raise VaultError(f"{shown(mount)} answered without an API key") from None


class _Vault:
    pause = 1.0
    patience = 0.0  # Vault knows of a rotation before any server refuses the old key

    def __init__(self, name: str, client: Client) -> None:
        self._name = name
        self._client = client

    def __repr__(self) -> str:
        return shown(f"{self._client.mount}/static-creds/{self._name}")

    def reset(self) -> None:
        self._client.reset()

    def fetch(self, refused: Optional[Key]) -> Fetched:
        creds = self._client.call("GET", f"static-creds/{self._name}")
        try:
            key = Key(creds["api_key"], int(creds.get("version") or 0))
            after = min(max(int(creds.get("ttl") or 0), 1), LONGEST)
            overlap = min(max(int(creds.get("overlap_period") or 0), 0), LONGEST)
        except (KeyError, TypeError, ValueError):
            raise NoKeyError(f"{self!r} was answered without an API key") from None
        # Not all clients look in the same second.
        spread = min(after / 10, overlap / 10, 30) * random.random()  # noqa: S311 - guards nothing
        return Fetched(key, min(after + spread, self._client.idle_limit()))

    def confirm(self, version: int, instance: str) -> None:
        self._client.call("POST", f"confirm/{self._name}", {"version": version, "instance": instance})

    def attach(self, take: Callable[[Key], None]) -> None:
        """Bring keys only when asked."""
