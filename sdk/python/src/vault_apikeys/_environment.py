# SPDX-License-Identifier: MPL-2.0
"""The environment variables of Vault and OpenBao. The rule is that of sdk/vaultclient."""

from __future__ import annotations

import os
from typing import Optional


def variable(name: str, given: Optional[str]) -> Optional[str]:
    """Return VAULT_<name>, or else BAO_<name>, unless this may be about another server.

    `given` is the address of Vault that the program names, if it does.
    """
    value = _read("VAULT_" + name)
    if not value and _bao_counts(name, given):
        value = _read("BAO_" + name)
    return value or None


def _read(name: str) -> str:
    """Return a variable without the line break that a file or a Kubernetes secret leaves at its end."""
    return os.environ.get(name, "").strip()


def _bao_counts(name: str, given: Optional[str]) -> bool:
    variables = [value for value in (_read("VAULT_ADDR"), _read("VAULT_AGENT_ADDR")) if value]
    addresses = [given] if given else variables
    if not addresses:
        return True
    bao = _read("BAO_ADDR").rstrip("/")
    same = bao in [address.rstrip("/") for address in addresses]
    if name.startswith("TOKEN"):
        return same or not bao
    return same and not variables
