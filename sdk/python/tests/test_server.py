# SPDX-License-Identifier: MPL-2.0
"""The middleware with a gateway that misbehaves. e2e/anyserver has the real gateway and the real frameworks."""

import asyncio
import gc
import os
import threading
import unittest
import warnings
from concurrent.futures import ThreadPoolExecutor
from socketserver import StreamRequestHandler, ThreadingTCPServer
from unittest import mock

from vault_apikeys.server import ApiKeyMiddleware, ApiKeyWSGIMiddleware, Consumer


class Stub(ThreadingTCPServer):
    """Accepts each key under its own name, but for those in `odd`. It keeps the requests, and counts connections."""

    daemon_threads, request_queue_size = True, 128
    odd = {
        "another-program": b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok",
        "no-http": b"SSH-2.0\r\n",
        "redirect": b"HTTP/1.1 302 Found\r\nLocation: /auth\r\nX-Consumer-Id: 1\r\nContent-Length: 0\r\n\r\n",
        "chunks": b"HTTP/1.1 200 OK\r\nX-Consumer-Id: 1\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
        "cut-off": b"HTTP/1.1 200 OK\r\nX-Consumer-Id: 1\r\nContent-Len",
    }

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.address = "http://127.0.0.1:%d" % self.server_address[1]
        self.requests, self.connections = [], 0
        self.hanging, self.go_on = threading.Semaphore(0), threading.Event()
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()

    def handle_error(self, request, client_address):
        """A client that has given up is none."""

    def close(self):
        self.go_on.set()
        self.shutdown()
        self.server_close()


class Handler(StreamRequestHandler):
    def handle(self):
        self.server.connections += 1
        last = ""
        while self.rfile.readline():
            lines = iter(lambda: self.rfile.readline().decode("latin-1").rstrip("\r\n"), "")
            fields = dict(line.split(": ", 1) for line in lines)
            self.server.requests.append(fields)
            key = fields.get("x-api-key", "")
            if last == "then-idle":
                return
            if key in Stub.odd:
                return self.wfile.write(Stub.odd[key])
            if key == "hang":
                self.server.hanging.release()
                self.server.go_on.wait()
            last = key
            self.wfile.write(b"HTTP/1.1 200 OK\r\nX-Consumer-Id: 1\r\nX-Consumer-Name: %s\r\nSunset: of the key\r\n"
                             b"Link: <key>\r\nContent-Length: 0\r\n\r\n" % key.encode())


OWN = [("Sunset", "of the API"), ("Link", "<next>")]


async def asgi_app(scope, receive, send):
    consumer = scope["state"]["consumer"]
    await send({"type": "http.response.start", "status": 200, "headers": [(n.encode(), v.encode()) for n, v in OWN]})
    await send({"type": "http.response.body", "body": consumer.name.encode() if consumer else b"public"})


async def asgi(app, key, path="/orders", **more):
    """Return status, body and headers of the response to a request."""
    sent = []

    async def send(message):
        sent.append(message)

    scope = {"type": "http", "method": "GET", "path": path, "headers": [(b"x-api-key", key.encode())] if key else []}
    await app({**scope, **more}, None, send)
    if sent[0]["type"] == "websocket.close":
        return None
    return sent[0]["status"], sent[1]["body"].decode(), [(n.decode(), v.decode()) for n, v in sent[0]["headers"]]


def wsgi_app(environ, start_response):
    consumer = environ["apikeys.consumer"]
    start_response("200 OK", OWN)
    return [consumer.name.encode() if consumer else b"public"]


def wsgi(app, key, path="/orders", **more):
    started = []
    environ = {"REQUEST_METHOD": "GET", "PATH_INFO": path, **({"HTTP_X_API_KEY": key} if key else {}), **more}
    body = b"".join(app(environ, lambda *args: started.extend(args)))
    return int(started[0][:3]), body.decode(), started[1]


class Both:
    """What holds for both kinds. `client` returns a function that sends a request through the middleware."""

    def setUp(self):
        self.stub = Stub()
        self.addCleanup(self.stub.close)

    def test_a_connection_is_reused_and_replaced_when_the_gateway_has_closed_it(self):
        get = self.client(self.stub.address)
        self.assertEqual([get(key)[1] for key in ("a", "b", "then-idle")], ["a", "b", "then-idle"])
        self.assertEqual(self.stub.connections, 1)
        self.assertEqual(get("c")[:2], (200, "c"))
        self.assertEqual(self.stub.connections, 2)

    def test_what_is_no_decision_is_503_and_is_logged_once_without_the_key(self):
        for key in [*Stub.odd, "hang"]:
            with self.subTest(key), self.assertLogs("vault_apikeys") as log:
                get = self.client(self.stub.address, timeout=0.1 if key == "hang" else 30)
                for _ in range(2):
                    status, body, fields = get(key)
                    self.assertEqual((status, body, dict(fields)["retry-after"]), (503, "unavailable\n", "1"))
                self.assertEqual(len(log.output), 1)
                self.assertNotIn(key, log.output[0])

    def test_a_late_decision_is_not_taken_for_that_of_the_next_request(self):
        get = self.client(self.stub.address, timeout=2)
        self.assertEqual(get("hang")[0], 503)
        self.stub.go_on.set()
        self.assertEqual(get("next")[1], "next")

    def test_headers_of_the_api_have_precedence(self):
        get = self.client(self.stub.address)
        self.assertEqual(get("a")[2], [*OWN, ("link", "<key>"), ("cache-control", "private")])

    def test_a_decoded_path_stays_a_path(self):
        self.client(self.stub.address)("a\r\nb: c", "/a b?c\r\nd: %41")
        self.assertEqual(self.stub.requests, [{
            "host": self.stub.address[7:], "x-forwarded-method": "GET", "x-api-key": "a??b: c",
            "x-forwarded-uri": "/a%20b%3Fc%0D%0Ad:%20%2541",
        }])

    def test_the_address_as_people_write_it(self):
        for address in (self.stub.address[7:], self.stub.address + "/", self.stub.address + "/auth\n"):
            with mock.patch.dict(os.environ, APIKEYS_GATEWAY=address):
                self.assertEqual(self.client(None)("a")[0], 200)
        for address in ("", "unix:/run/gateway.sock", "http://user:secret@127.0.0.1", "127.0.0.1:99999"):
            with self.assertRaisesRegex(ValueError, "^gateway, or APIKEYS_GATEWAY, must be an address such as [^@]*$"):
                self.client(address)

    def test_a_table_replaces_the_gateway(self):
        with mock.patch.dict(os.environ, APIKEYS_GATEWAY=self.stub.address):
            get = self.client({"good": Consumer("acme"), "weak": 403, "later": 503, "": None})
            self.assertEqual(self.client({})("good")[0], 401)
        self.assertEqual([get(key)[:2] for key in ("good", "weak", "later", "other", "")], [
            (200, "acme"), (403, "forbidden\n"), (503, "unavailable\n"), (401, "unauthorized\n"), (200, "public")])
        self.assertEqual(self.client({"good": Consumer("acme")}, headers=["X-Token"])("good")[0], 401)
        self.assertEqual(self.stub.connections, 0)
        for entry in (200, "acme", {"name": "acme"}):
            self.assertRaisesRegex(TypeError, "a Consumer, or to 401", self.client, {"good": entry})


class WSGI(Both, unittest.TestCase):
    def client(self, gateway, **options):
        app = ApiKeyWSGIMiddleware(wsgi_app, gateway, **options)
        return lambda *args, **more: wsgi(app, *args, **more)

    def test_each_thread_gets_its_own_decision(self):
        get, keys = self.client(self.stub.address), [f"key{i}" for i in range(200)]
        with ThreadPoolExecutor(8) as threads:
            self.assertEqual([response[1] for response in threads.map(get, keys)], keys)
        self.assertLessEqual(self.stub.connections, 8)

    def test_a_fork_shares_no_connection(self):
        get = self.client(self.stub.address)
        get("parent")
        if (child := os.fork()) == 0:
            os._exit(get("child")[1] != "child")
        self.assertEqual(os.waitpid(child, 0)[1], 0)
        self.assertEqual((get("parent")[1], self.stub.connections), ("parent", 2))

    def test_the_path_is_that_of_the_client(self):
        self.client(self.stub.address)("a", "/\xc3\xa9", SCRIPT_NAME="/v1", QUERY_STRING="q=%2F&r")
        self.assertEqual(self.stub.requests[0]["x-forwarded-uri"], "/v1/%C3%A9?q=%2F&r")


class ASGI(Both, unittest.TestCase):
    def client(self, gateway, **options):
        app, loop = ApiKeyMiddleware(asgi_app, gateway, **options), asyncio.new_event_loop()
        self.addCleanup(loop.close)
        self.addCleanup(lambda: loop.run_until_complete(loop.shutdown_asyncgens()))
        return lambda *args, **more: loop.run_until_complete(asgi(app, *args, **more))

    def test_a_gateway_that_hangs_holds_up_no_other_request(self):
        app = ApiKeyMiddleware(asgi_app, self.stub.address, timeout=60)

        async def run():
            hanging = [asyncio.create_task(asgi(app, "hang")) for _ in range(50)]  # more than a pool has threads
            for _ in hanging:
                self.assertTrue(await asyncio.to_thread(self.stub.hanging.acquire, timeout=30))
            self.assertEqual((await asgi(app, "other"))[1], "other")
            for task in hanging:  # their clients have gone
                task.cancel()
            await asyncio.wait(hanging)
            self.stub.go_on.set()
            self.assertEqual((await asgi(app, "next"))[1], "next")

        asyncio.run(run())

    def test_each_event_loop_has_a_pool_which_ends_with_it(self):
        app = ApiKeyMiddleware(asgi_app, self.stub.address)
        gc.collect()
        with warnings.catch_warnings(record=True) as unclosed:
            warnings.simplefilter("always", ResourceWarning)
            self.assertEqual([asyncio.run(asgi(app, key))[1] for key in "abc"], ["a", "b", "c"])
            del app
            gc.collect()
        self.assertEqual((unclosed, self.stub.connections), ([], 3))

    def test_what_servers_put_into_the_scope(self):
        get = self.client(self.stub.address)
        for scope, uri, address in [
            ({"client": (None, 0)}, "/a/b", None),  # uvicorn 0.17 behind a proxy on the same host
            ({"client": ("192.0.2.1", 1), "raw_path": b"/a%2Fb"}, "/a%2Fb", "192.0.2.1"),
            ({"raw_path": b"/a/b?q", "query_string": b"q"}, "/a/b?q", None),  # Starlette's TestClient
            ({"raw_path": b"/before/a/rewrite"}, "/a/b", None),
        ]:
            self.assertEqual(get("a", "/a/b", **scope)[0], 200)
            asked = self.stub.requests[-1]
            self.assertEqual((asked["x-forwarded-uri"], asked.get("x-forwarded-for")), (uri, address))

    def test_requests_on_one_connection_keep_their_consumers(self):
        state, both = {"pool": "of the lifespan"}, []  # Hypercorn 0.17 has one for all streams of a connection

        async def slow(scope, receive, send):
            both.append(scope["state"]["pool"])
            while len(both) < 2:
                await asyncio.sleep(0)
            await asgi_app(scope, receive, send)

        app = ApiKeyMiddleware(slow, {"a": Consumer("a"), "b": Consumer("b")})

        async def run():
            return await asyncio.gather(*(asgi(app, key, http_version="2", state=state) for key in "ab"))

        self.assertEqual([response[1] for response in asyncio.run(run())], ["a", "b"])

    def test_a_websocket_is_refused_with_its_status_if_the_server_can(self):
        get = self.client({"later": 503})
        self.assertIsNone(get("later", type="websocket"))
        self.assertEqual(get("later", type="websocket", extensions={"websocket.http.response": {}})[0], 503)
