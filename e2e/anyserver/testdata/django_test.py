# SPDX-License-Identifier: MPL-2.0
"""A table in Django's settings, with both of its test clients."""

from django.test import SimpleTestCase, override_settings
from vault_apikeys.server import Consumer


@override_settings(APIKEYS_GATEWAY={"good": Consumer(name="acme")}, APIKEYS_HEADERS=["X-Token"])
class Orders(SimpleTestCase):
    def test_wsgi(self):
        self.assertEqual(self.client.get("/orders", HTTP_X_TOKEN="good").json(), {"name": "acme"})

    async def test_asgi(self):
        self.assertEqual((await self.async_client.get("/orders")).status_code, 401)
