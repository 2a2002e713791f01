# SPDX-License-Identifier: MPL-2.0
"""Finds the claim code in a link, as it arrives after mail programs have changed it."""

from __future__ import annotations

import re

WRAPPERS = 3  # through how many mail filters a link may have passed
# A whole code has 43 characters after its day, so what is glued to it does not count.
CODE = re.compile(r"claim_[0-9]+_[\w-]{43}|[\w-]*", re.ASCII)


def split_link(given: str) -> tuple[str, str]:
    """Return what stands before the # of a link, and the code behind it. Each is empty if there is none.

    Of a link that a filter has wrapped in its own, the first is the inner one.
    """
    text = plain = re.sub(r"[\r\n]", "", given).lstrip().lstrip("<([\"' ")
    for _ in range(WRAPPERS):
        if "#claim_" not in text:
            text = re.sub(r"%([2-7][0-9A-Fa-f])", lambda escape: chr(int(escape[1], 16)), text)
            text = text.replace("*claim_", "#claim_", 1)  # as Proofpoint writes it
    at = text.find("#claim_")
    if at < 0:
        text, at = plain, plain.find("#")
    if at < 0 and "/" in text:
        return "", ""
    if at < 0 and not text.startswith("claim_"):
        return "", text.rstrip(" \t>\"'")  # the engine judges it
    page = text[:max(at, 0)]
    starts = [found.start() for found in re.finditer(r"(?i)https?://", page)] or [0]
    start = starts[0 if text == plain else -1]
    return page[start:], CODE.findall(text, at + 1)[0]
