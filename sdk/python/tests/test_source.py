# SPDX-License-Identifier: MPL-2.0
"""What the scripts do not show: processes, threads, files, and what is kept quiet."""

import asyncio
import base64
import errno
import hashlib
import hmac
import json
import multiprocessing
import os
import pickle
import re
import resource
import socket
import stat
import tempfile
import threading
import time
import traceback
import unittest
from pathlib import Path
from unittest import mock

import world

from vault_apikeys import (
    ClaimError,
    Claims,
    Fetched,
    Key,
    NoKeyError,
    Source,
    VaultError,
    approle,
    claims,
    file,
    keys,
    token,
    vault,
)
from vault_apikeys._attempts import Attempts
from vault_apikeys._key import Hidden
from vault_apikeys._vault import Client

SECRET = "s3cr3t-of-a-test"


def attributes(one):
    """Return what repr() shows of an object and of all that it holds, as a debugger or a crash report would."""
    held = list(one) if isinstance(one, (list, tuple)) else list(getattr(one, "__dict__", {}).values())
    held += one.values() if isinstance(one, dict) else []
    mine = [each for each in held if isinstance(each, (list, tuple, dict)) or "vault_apikeys" in type(each).__module__]
    return "\n".join([repr(one), repr(getattr(one, "__dict__", "")), *map(attributes, mine)])


class Folder(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.path = Path(folder.name) / "key"


class Files(Folder):
    def test_key_as_people_save_it(self):
        for content in [b"K1", b"K1\r\n", b'\xef\xbb\xbf"K1"\n', "K1\n".encode("utf-16"), b" 'K1' ",
                        b'{"api_key": "K1", "version": 3}']:
            with self.subTest(content):
                self.path.write_bytes(content)
                self.assertEqual(Source(file(self.path))(), "K1")

    def test_what_is_no_key_is_an_error_without_it(self):
        for content in [b"", b"two words", b'{"api_key": 5}', b'{"api_key": "' + SECRET.encode(), b"x" * 70000]:
            with self.subTest(content[:20]):
                self.path.write_bytes(content)
                with self.assertRaises(NoKeyError) as caught:
                    Source(file(self.path))()
                self.assertNotIn(SECRET, str(caught.exception))

    def test_variable_with_two_keys(self):
        with mock.patch.dict(os.environ, ACME="K1, K2"):
            source = Source(keys("ACME"))
            self.assertEqual(source(), "K1")
            self.assertEqual(source.successor(source.key()).reveal(), "K2")
            self.assertEqual(source(), "K2")
        many = mock.patch.dict(os.environ, ACME="K1 K2 K3")
        with many, self.assertRaisesRegex(NoKeyError, "ACME must hold one or two"):
            Source(keys("ACME"))()


class Quiet(Folder):
    def test_nothing_prints_the_key(self):
        self.path.write_text(SECRET)
        source = Source(file(self.path), hosts=["api.example.com"])
        shown = [repr(source.key()), str(source.key()), f"{source}", repr(vars(source)), json.dumps(str(source.key()))]
        with self.assertRaises(TypeError):
            pickle.dumps(source.key())
        with socket.create_server(("127.0.0.1", 0)) as elsewhere, self.assertRaises(ValueError) as caught:
            source.urlopen(f"http://127.0.0.1:{elsewhere.getsockname()[1]}/", timeout=1)
        shown += traceback.format_exception(caught.exception)
        with self.assertRaises(ValueError) as caught:
            Key(SECRET + " ")
        shown.append(str(caught.exception))
        self.assertNotIn(SECRET, "".join(shown))

    def test_no_attribute_shows_a_secret(self):
        self.path.write_text(SECRET + " another")
        two = Source(keys(file=self.path))
        self.assertEqual(two.successor(two.key()).reveal(), "another")
        at = "http://127.0.0.1:1"
        whsec = base64.b64encode(SECRET.encode()).decode()
        origins = [vault("acme", login=login, address=at) for login in [token(SECRET), approle("role", SECRET)]]
        origins.append(claims(self.path, secrets=["whsec_" + whsec], address=at))
        for source in [two, *map(Source, origins)]:
            with self.subTest(source):
                shown = attributes(source)
                self.assertIn("_origin", shown)
                self.assertNotIn(SECRET, shown)
                self.assertNotIn(whsec, shown)

    def test_no_variable_of_a_traceback_shows_a_secret(self):
        self.path.write_text("broken " + SECRET)
        with socket.create_server(("127.0.0.1", 0)) as closed:
            at = f"http://127.0.0.1:{closed.getsockname()[1]}"
        for origin in [file(self.path), vault("acme", login=token(SECRET), address=at),
                       vault("acme", login=approle("role", SECRET), address=at)]:
            with self.subTest(origin), self.assertRaises((NoKeyError, VaultError)) as caught:
                origin.fetch(None)
            report = traceback.TracebackException.from_exception(caught.exception, capture_locals=True)
            self.assertNotIn(SECRET, "".join(report.format()))

    def test_hosts(self):
        for bad in ["", "*.example.com", "https://a.example.com/path", "ftp://a.example.com", "user@a.example.com"]:
            with self.subTest(bad), self.assertRaisesRegex(ValueError, "must be like"):
                Source(keys("ACME"), hosts=[bad])
        with self.assertRaisesRegex(TypeError, "list"):
            Source(keys("ACME"), hosts="api.example.com")
        source = Source(keys("ACME"), hosts=["127.0.0.1"])
        for url, name in [("http://127.0.0.1:8000/v1", "http://127.0.0.1:8000"), ("https://[::1]/", "https://[::1]")]:
            with self.assertRaisesRegex(ValueError, re.escape(f"add '{name}' to hosts=")):
                source.urlopen(url)
            Source(keys("ACME"), hosts=[name]).hosts.require(url)


class Log(Folder):
    def test_a_look_that_fails(self):
        clock = 0.0
        source = Source(file(self.path), clock=lambda: clock)
        with self.assertLogs("vault_apikeys", "WARNING") as logged, self.assertRaises(NoKeyError):
            source()
        self.assertRegex(logged.output[0], "there is no API key yet, and requests fail until there is one; "
                                           "the next request looks for it again: .*key")
        self.path.write_text("K1")
        clock = 10.0
        self.assertEqual(source(), "K1")
        self.path.unlink()
        clock = 1000.0
        with self.assertLogs("vault_apikeys", "WARNING") as logged:
            self.assertEqual(source(), "K1")
        self.assertRegex(logged.output[0], "cannot get the API key; the last one stays in use: .*key")

    def test_a_key_that_is_refused_is_named_once(self):
        self.path.write_text("K1")
        for origin, more in [(file(self.path), ""), (keys(file=self.path), ""),
                             (claims(self.path), "; the next key comes with the next claim code")]:
            with self.subTest(origin), self.assertLogs("vault_apikeys", "WARNING") as logged:
                self.path.write_text('{"api_key": "K1", "version": 3}' if more else "K1")
                origin.patience = 0.0
                source = Source(origin)
                for _ in range(3):
                    self.assertIsNone(Attempts(source, "https://api.example.com/orders").following(source.key(), True))
            self.assertEqual([record.getMessage() for record in logged.records], [
                "a server answers 401, and no API key was found that it accepts; the key may have ended, "
                f"or the server has another reason{more}: api.example.com, {source.key()!r}"])


class Own:
    """An origin of a program's own, which fails at first."""

    pause = patience = 0.0

    def __init__(self, *results):
        self._results = list(results)

    def attach(self, take):
        pass

    def fetch(self, refused):
        result = self._results.pop(0)
        if isinstance(result, BaseException):
            raise result
        return result


class Origins(unittest.TestCase):
    def test_a_look_that_ends_in_any_way_is_followed_by_others(self):
        for broken in [asyncio.CancelledError(), SystemExit(), "no Fetched"]:
            with self.subTest(broken):
                source = Source(Own(broken, Fetched(Key("K1"), 1.0)))
                with self.assertLogs("vault_apikeys", "WARNING"), self.assertRaisesRegex(NoKeyError, "failed with"):
                    source()
                self.assertEqual(source(), "K1")


class Processes(Folder):
    def test_fork_while_a_look_is_under_way(self):
        self.path.write_text("K1")
        source = Source(file(self.path))
        held, release = threading.Event(), threading.Event()
        fetch = source._origin.fetch

        def slow(refused):
            held.set()
            release.wait()
            return fetch(refused)

        with mock.patch.object(source._origin, "fetch", slow):
            look = threading.Thread(target=source)
            look.start()
            held.wait()

            def after_fork():
                release.set()
                os._exit(0 if source() == "K1" else 1)

            child = multiprocessing.get_context("fork").Process(target=after_fork)
            child.start()
            child.join(20)
            release.set()
            look.join()
        self.assertEqual(child.exitcode, 0)

    def test_asyncio(self):
        self.path.write_text("K1")
        source = Source(file(self.path))

        async def all_at_once():
            return await asyncio.gather(*(source.get() for _ in range(20)))

        self.assertEqual(asyncio.run(all_at_once()), ["K1"] * 20)


class Vault(Folder):
    def setUp(self):
        super().setUp()
        self.world = world.World()
        self.addCleanup(self.world.close)
        self.run_ = self.world.post("/run?script=claim.txt", {})
        self.address = self.run_["address"]

    def step(self, **result):
        return self.world.post("/next?id=" + self.run_["id"], result)

    def test_a_claim_survives_a_restart(self):
        self.step()
        code = self.step()["text"]
        source = Source(claims(self.path, address=self.address))
        with self.assertRaisesRegex(NoKeyError, "no key was claimed yet"):
            source()
        nowhere = self.path.with_name("file")
        nowhere.touch()
        with self.assertRaises(OSError):  # and the code stays good
            claims(nowhere / "key", address=self.address).redeem(code)
        with self.assertRaisesRegex(OSError, "is a folder"):
            claims(self.path.parent, address=self.address).redeem(code)
        soft, hard = resource.getrlimit(resource.RLIMIT_FSIZE)
        resource.setrlimit(resource.RLIMIT_FSIZE, (0, hard))  # as on a full disk, only empty files can be made
        try:
            with self.assertRaises(OSError):
                source._origin.redeem(code)
        finally:
            resource.setrlimit(resource.RLIMIT_FSIZE, (soft, hard))
        source._origin.redeem(code + "\n")
        self.assertEqual(sorted(self.path.parent.iterdir()), [nowhere, self.path])
        key = source()
        self.assertEqual(stat.S_IMODE(self.path.stat().st_mode), 0o600)
        self.assertEqual(Source(claims(self.path, address=self.address))(), key)
        with self.assertRaises(ClaimError):
            source._origin.redeem(code)

    def test_a_claimed_key_is_kept_where_the_store_cannot_be_replaced(self):
        origin = claims(self.path, address=self.address)
        self.path.write_text(json.dumps({"api_key": "a-former-key" * 20, "version": 1}))
        self.path.chmod(0o644)
        self.step()
        code = self.step()["text"]
        with mock.patch.object(Path, "replace", side_effect=OSError(errno.EBUSY, "busy")):  # as for a mounted file
            key = origin.redeem(code)
        kept = json.loads(self.path.read_text())
        self.assertLess(abs(time.time() - kept.pop("time")), 60)
        self.assertEqual(kept, {"api_key": key.reveal(), "version": key.version})
        self.assertEqual(stat.S_IMODE(self.path.stat().st_mode), 0o600)
        self.assertEqual(list(self.path.parent.iterdir()), [self.path])

    def test_a_claimed_key_that_cannot_be_stored_is_in_the_file_that_the_error_names(self):
        secret = base64.b64encode(b"k" * 32).decode()
        origin = claims(self.path, address=self.address, secrets=["whsec_" + secret])
        self.step()
        body = json.dumps({"data": {"claim_code": self.step()["text"]}}).encode()
        now = int(time.time())
        digest = hmac.new(b"k" * 32, f"m1.{now}.".encode() + body, hashlib.sha256).digest()
        signature = "v1," + base64.b64encode(digest).decode()
        headers = {"Webhook-Id": "m1", "Webhook-Timestamp": str(now), "Webhook-Signature": signature}
        with mock.patch.object(Path, "replace", side_effect=OSError(errno.EBUSY, "busy")):
            with self.assertRaises(OSError) as caught:  # there is no store that could be written in place
                origin.receive(headers, body)
        (kept,) = self.path.parent.iterdir()
        self.assertIn(f"from {kept}", str(caught.exception))
        self.assertTrue(json.loads(kept.read_text())["api_key"])
        with mock.patch.object(origin, "_redeem", side_effect=AssertionError("the code is used twice")):
            self.assertEqual(origin.receive(headers, body), 204)

    def test_a_webhook_is_taken_once_and_only_with_its_signature(self):
        self.step()
        code = self.step()["text"]
        secret = base64.b64encode(b"k" * 32).decode()
        origin = claims(self.path, address=self.address, secrets=["whsec_" + secret])
        source = Source(origin)
        body = json.dumps({"type": "version.activated", "data": {"claim_code": code}}).encode()

        def headers(key, at):
            signed = f"m1.{at}.".encode() + body
            signature = base64.b64encode(hmac.new(key, signed, hashlib.sha256).digest()).decode()
            return {"Webhook-Id": "m1", "Webhook-Timestamp": str(at), "Webhook-Signature": f"v1,AAAA v1,{signature}"}

        now = int(time.time())
        self.assertEqual(origin.receive(headers(b"x" * 32, now), body), 401)
        self.assertEqual(origin.receive(headers(b"k" * 32, now - 900), body), 401)
        self.assertEqual(origin.receive({}, body), 401)
        self.assertEqual(origin.receive(headers(b"k" * 32, "9" * 5000), body), 401)
        self.assertEqual(origin.receive(headers(b"k" * 32, now), body), 204)
        self.assertEqual(origin.receive(headers(b"k" * 32, now), body), 204)
        self.assertTrue(source())

    def test_a_login_without_rights_is_not_repeated_for_each_look(self):
        logins, dead, allowed = [], set(), set()

        def send(client, method, path, body, held):
            if path == "auth/approle/login":
                logins.append(f"t{len(logins)}")
                return {"auth": {"client_token": logins[-1], "lease_duration": 3600}}
            if held.reveal() in dead or path.startswith("apikeys/") and held.reveal() not in allowed:
                raise VaultError("Vault answers 403", 403)
            return {"data": {"api_key": "K1", "ttl": 60}}

        origin = vault("acme", login=approle("role", SECRET), address=self.address)
        with mock.patch.object(Client, "_send", send):
            for _ in range(5):
                with self.assertRaises(VaultError):
                    origin.fetch(None)
            self.assertEqual(logins, ["t0"])
            dead.add("t0")
            allowed.add("t1")
            self.assertEqual(origin.fetch(None).key.reveal(), "K1")
            self.assertEqual(logins, ["t0", "t1"])

    def test_a_login_that_vault_refuses_is_not_repeated_until_its_secret_has_changed(self):
        """Vault locks an AppRole for all clients after five failures."""
        logins, status, reason = [], 400, "invalid role or secret ID"

        def send(client, method, path, body, held):
            if path != "auth/approle/login":
                return {"data": {"api_key": "K1", "ttl": 60}}
            logins.append(body["secret_id"].reveal())
            if logins[-1] == "alive":
                return {"auth": {"client_token": "t", "lease_duration": 3600}}
            raise VaultError(f"Vault answers {status}", status, reason)

        def refused(origin, text):
            for _ in range(5):
                with self.assertRaisesRegex(VaultError, f"^login refused: {reason}; {text}$"):
                    origin.fetch(None)

        self.path.write_text("dead")
        with mock.patch.object(Client, "_send", send):
            origin = vault("acme", login=approle("role", secret_id_file=self.path), address=self.address)
            waits = f"not tried again until {self.path} has changed, or for 15 minutes"
            refused(origin, waits)
            self.path.write_text("another dead one")
            refused(origin, waits)
            with mock.patch("vault_apikeys._vault.time.monotonic", return_value=time.monotonic() + 901):
                refused(origin, waits)
            self.assertEqual(logins, ["dead", "another dead one", "another dead one"])
            self.path.write_text("alive")
            self.assertEqual(origin.fetch(None).key.reveal(), "K1")

            logins.clear()
            origin = vault("acme", login=approle("role", "dead"), address=self.address)
            refused(origin, "not tried again for 15 minutes")
            later = time.monotonic() + 901
            with mock.patch("vault_apikeys._vault.time.monotonic", lambda: later):
                refused(origin, "not tried again for 15 minutes")
            self.assertEqual(logins, ["dead", "dead"])

            status = 403
            origin = vault("acme", login=approle("role", "dead"), address=self.address)
            refused(origin, "403 may be Vault's user lockout: see sys/locked-users")

            status, reason = 400, ""  # another server answers, such as one that expects TLS
            logins.clear()
            for _ in range(2):
                with self.assertRaisesRegex(VaultError, "^Vault answers 400$"):
                    origin.fetch(None)
            self.assertEqual(logins, ["dead", "dead"])

    def test_a_message_that_is_repeated_to_another_program_is_not_redeemed_again(self):
        self.step()
        body = json.dumps({"data": {"claim_code": self.step()["text"]}}).encode()
        one, other = (claims(self.path, address=self.address) for _ in range(2))
        with mock.patch.object(Claims, "_signed", return_value=True):
            self.assertEqual(one.receive({"Webhook-Id": "m1"}, body), 204)
            with mock.patch.object(other, "_redeem", side_effect=AssertionError("the code is used twice")):
                self.assertEqual(other.receive({"Webhook-Id": "m1"}, body), 204)

    def test_errors_of_vault_name_the_cause(self):
        with self.assertRaisesRegex(NoKeyError, "GET apikeys/static-creds/nobody: Vault answers 404"):
            Source(vault("nobody", login=token(SECRET), address=self.address))()
        with mock.patch.object(Hidden, "reveal", return_value=""):  # the world refuses a request without a token
            with self.assertRaisesRegex(VaultError, "Vault answers 403: permission denied$"):
                vault("acme", login=token(SECRET), address=self.address).fetch(None)
        with mock.patch.dict(os.environ, {"VAULT_TOKEN": "", "HOME": str(self.path.parent)}):
            with self.assertRaisesRegex(VaultError, "set VAULT_TOKEN"):
                vault("acme")


if __name__ == "__main__":
    unittest.main()
