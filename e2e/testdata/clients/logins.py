# SPDX-License-Identifier: MPL-2.0
"""Fetches its key with each kind of login for each line of its input, and prints the failures."""

import os
import sys

from vault_apikeys import VaultError, approle, kubernetes, token, token_file, vault

env = os.environ
logins = {
    "approle": approle(env["ROLE_ID"], env["SECRET_ID"], mount=env["APPROLE"]),
    "kubernetes": kubernetes("pod", jwt_file=env["JWT_FILE"], mount=env["JWT_MOUNT"]),
    "token file": token_file(env["SINK"]),
    "token": token(env["HOUR_TOKEN"]),
}
origins = {name: vault("acme", mount=env["MOUNT"], login=login) for name, login in logins.items()}
for _ in sys.stdin:
    failures: list[str] = []
    for name, origin in origins.items():
        try:
            if origin.fetch(None).after > 3600 and name == "token":
                failures.append("the token expires before the next fetch")
        except VaultError as error:
            failures.append(f"{name}: {error}")
    print("; ".join(failures) or "ok", flush=True)
