# SPDX-License-Identifier: MPL-2.0
"""Links as they arrive after mail programs have changed them."""

import json
import tempfile
import unittest
from pathlib import Path

from vault_apikeys import ClaimError, claims
from vault_apikeys._link import split_link
from world import ROOT


class Links(unittest.TestCase):
    def test_links_survive_mail_programs(self):
        for link in json.loads((ROOT / "testdata" / "vectors" / "link.json").read_text()):
            with self.subTest(link["what"]):
                self.assertEqual(split_link(link["text"]), (link["page"], link["code"]))

    def test_a_link_without_a_code_is_sent_nowhere(self):
        with tempfile.TemporaryDirectory() as folder, self.assertRaisesRegex(ClaimError, "has no claim code"):
            claims(Path(folder) / "key.json").redeem("https://filter.invalid/s/AbCd")
