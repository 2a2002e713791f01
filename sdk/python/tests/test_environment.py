# SPDX-License-Identifier: MPL-2.0
"""Which environment variables choose the server, and what it is sent. The rule is that of sdk/vaultclient."""

import base64
import io
import os
import tempfile
import threading
import unittest
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from unittest import mock

import world

from vault_apikeys import VaultError, vault
from vault_apikeys._proxy import vault_proxy


def asked(address=None):
    """Return address, namespace and token of what a client with the settings of the environment sends."""
    def answer(opener, request, **options):
        sent.append(request)
        return io.BytesIO(b'{"data": {"api_key": "K1"}}')

    sent = []
    with mock.patch.object(urllib.request.OpenerDirector, "open", answer):
        vault("acme", address=address).fetch(None)
    address, path = sent[-1].full_url.split("/v1/")
    assert path == "apikeys/static-creds/acme", path
    return " ".join([address, *(sent[-1].get_header(name, "-") for name in ("X-vault-namespace", "X-vault-token"))])


class Environment(unittest.TestCase):
    def setUp(self):
        home = tempfile.TemporaryDirectory()
        self.addCleanup(home.cleanup)
        Path(home.name, ".vault-token").write_text("hvs.stored")
        variables = mock.patch.dict(os.environ, {"HOME": home.name}, clear=True)
        variables.start()
        self.addCleanup(variables.stop)

    def test_openbaos_variables_send_nobody_away_from_vaults_address(self):
        for name, value, want in [
            ("BAO_TOKEN", "s.bao", "https://127.0.0.1:8200 - s.bao"),
            ("BAO_NAMESPACE", "other", "https://127.0.0.1:8200 other s.bao"),
            ("BAO_ADDR", "https://bao.test", "https://bao.test other s.bao"),
            ("VAULT_TOKEN", "hvs.vault", "https://bao.test other hvs.vault"),
            ("VAULT_ADDR", "https://vault.test", "https://vault.test - hvs.vault"),
            ("VAULT_ADDR", "https://vault.test\r\n", "https://vault.test - hvs.vault"),
            ("VAULT_AGENT_ADDR", "https://agent.test", "https://agent.test - hvs.vault"),
            ("VAULT_AGENT_ADDR", "", "https://vault.test - hvs.vault"),
            ("BAO_CACERT", "/there/is/no/such/file", "https://vault.test - hvs.vault"),
            ("VAULT_NAMESPACE", "team", "https://vault.test team hvs.vault"),
            ("VAULT_TOKEN", "", "https://vault.test team hvs.stored"),  # the token of OpenBao is another server's
            ("BAO_ADDR", "https://vault.test/", "https://vault.test team s.bao"),
            ("BAO_ADDR", "", "https://vault.test team s.bao"),
        ]:
            with self.subTest(f"{name}={value}"):
                os.environ[name] = value
                self.assertEqual(asked(), want)
        os.environ.update(VAULT_ADDR="", VAULT_AGENT_ADDR="")
        with self.assertRaises(FileNotFoundError):  # now the certificates of OpenBao count
            vault("acme")

    def test_a_given_address_counts_like_vaults(self):
        os.environ.update(BAO_TOKEN="s.bao", BAO_NAMESPACE="other", BAO_CACERT="/there/is/no/such/file")
        self.assertEqual(asked("https://given.test"), "https://given.test - s.bao")
        os.environ["BAO_ADDR"] = "https://bao.test"
        self.assertEqual(asked("https://given.test"), "https://given.test - hvs.stored")
        with self.assertRaises(FileNotFoundError):  # the same server: all variables of OpenBao count
            vault("acme", address="https://bao.test")

    def test_the_token_is_where_vault_login_has_put_it(self):
        home = Path(os.environ["HOME"])
        home.joinpath("bao-token").write_text("s.kept\n")
        helper = home / "helper"
        helper.write_text('#!/bin/sh\n[ "$1" = get ] && printf "%s" "$HELD"\n')
        helper.chmod(0o755)
        for name, value, want in [
            ("HOME", str(home), "hvs.stored"),
            ("HELD", "hvs.of-helper", "hvs.stored"),
            (".vault", f'# a comment\ntoken_helper = "{helper}"\n', "hvs.of-helper"),
            (".vault", f'{{"token_helper": "{helper}"}}', "hvs.of-helper"),
            ("BAO_TOKEN_PATH", str(home / "bao-token"), "s.kept"),
            ("VAULT_TOKEN", "hvs.vault", "hvs.vault"),
        ]:
            with self.subTest(f"{name}={value}"):
                if name == ".vault":
                    home.joinpath(name).write_text(value)
                else:
                    os.environ[name] = value
                self.assertEqual(asked().split()[-1], want)
        os.environ.update(VAULT_TOKEN="", BAO_TOKEN_PATH="", HELD="")
        with self.assertRaisesRegex(VaultError, "helper has no token of Vault: run vault login"):
            asked()


class Network(unittest.TestCase):
    """What the environment says of certificates, header fields and proxies."""

    def setUp(self):
        self.world = world.World()
        self.addCleanup(self.world.close)
        run = self.world.post("/run?script=claim.txt", {})
        self.address, self.secure = run["address"], run["secure"]
        self.certificate = run["certificate"]
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name)
        variables = mock.patch.dict(os.environ, {"VAULT_TOKEN": "hvs.vault"}, clear=True)
        variables.start()
        self.addCleanup(variables.stop)

    def test_certificates(self):
        inner = self.folder / "authorities" / "of-vault"
        inner.mkdir(parents=True)
        inner.joinpath("ca.pem").write_text(self.certificate)
        self.folder.joinpath("README").write_text("no certificate")
        with self.assertRaisesRegex(VaultError, "SSLCertVerificationError"):
            vault("acme", address=self.secure).fetch(None)
        for name, value in [("VAULT_CAPATH", str(self.folder)), ("VAULT_CACERT_BYTES", self.certificate),
                            ("VAULT_CACERT", str(inner / "ca.pem"))]:
            with self.subTest(name), mock.patch.dict(os.environ, {name: value}):
                self.assertEqual(vault("acme", address=self.secure).fetch(None).key.version, 1)
        inner.joinpath("ca.pem").unlink()
        with mock.patch.dict(os.environ, VAULT_CAPATH=str(self.folder)):
            with self.assertRaisesRegex(ValueError, "no certificate of an authority in VAULT_CAPATH"):
                vault("acme", address=self.secure)

    def proxy(self):
        """Start a proxy that refuses everything, and return its address and what it was asked."""
        class Handler(BaseHTTPRequestHandler):
            def do_GET(self):
                asked.append((self.command, self.path, self.headers["Proxy-Authorization"], self.headers["X-Of-Proxy"]))
                self.send_response(502)
                self.send_header("Content-Length", "0")
                self.end_headers()

            do_CONNECT = do_GET

            def log_message(self, *args):
                pass

        asked = []
        server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        return f"127.0.0.1:{server.server_port}", asked

    def test_no_proxy_of_the_environment_gets_what_is_for_this_machine(self):
        proxy, asked = self.proxy()
        os.environ.update(http_proxy="http://" + proxy, https_proxy="http://" + proxy)
        for address in [self.address, self.address.replace("127.0.0.1", "localhost")]:
            self.assertEqual(vault("acme", address=address).fetch(None).key.version, 1)
        self.assertEqual(asked, [])
        os.environ["no_proxy"] = "10.0.0.0/8, .internal"
        for host, want in [("10.1.2.3", None), ("vault.internal", None), ("127.0.0.2", None), ("[::1]", None),
                           ("192.0.2.1", "http://" + proxy), ("vault.test", "http://" + proxy)]:
            with self.subTest(host):
                self.assertEqual(vault_proxy(f"https://{host}:8200/v1/"), want)
        with mock.patch.dict(os.environ, {"ALL_PROXY": "socks5://127.0.0.1:1"}, clear=True):
            self.assertIsNone(vault_proxy("https://vault.test:8200/v1/"))  # Vault's command line ignores it, too

    def test_the_proxy_that_is_meant_for_vault(self):
        proxy, asked = self.proxy()
        os.environ["VAULT_PROXY_ADDR"] = f"http://someone:pass%20word@{proxy}"
        os.environ["VAULT_HEADERS"] = '{"X-Of-Proxy": "yes"}'
        with self.assertRaisesRegex(VaultError, f"answers 502 through the proxy {proxy}$"):
            vault("acme", address=self.address).fetch(None)
        with self.assertRaisesRegex(VaultError, f"cannot be reached at {self.secure} through the proxy {proxy} "):
            vault("acme", address=self.secure).fetch(None)
        login = "Basic " + base64.b64encode(b"someone:pass word").decode()
        self.assertEqual(set(asked), {("GET", self.address + "/v1/apikeys/static-creds/acme", login, "yes"),
                                      ("CONNECT", self.secure.removeprefix("https://"), login, None)})
        for bad in ["X: y", "[]", '{"X": 1}', '{"X-Vault-Token": "t"}']:
            os.environ["VAULT_HEADERS"] = bad
            with self.subTest(bad), self.assertRaisesRegex(ValueError, "VAULT_HEADERS must be"):
                vault("acme", address=self.address)


if __name__ == "__main__":
    unittest.main()
