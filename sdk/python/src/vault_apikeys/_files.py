# SPDX-License-Identifier: MPL-2.0
"""Keys from a file of Vault Agent, or from a variable or file that a person keeps."""

from __future__ import annotations

import codecs
import json
import os
import re
from pathlib import Path
from typing import Any, Optional, Union

from ._errors import NoKeyError
from ._key import Fetched, Key, Origin, Quiet
from ._shown import shown_file, shown_variable

MAX_FILE = 64 << 10
POLL = 1.0
_BLANK = "".join(c for c in map(chr, range(0x3001)) if c.isspace()) + "\ufeff\u200b\u200c\u200d\u2060"
_QUOTES = ('""', "''", "``", "“”", "„“", "‘’", "«»")


def file(path: Union[str, os.PathLike[str]]) -> Origin:
    """Take the key from a file that Vault Agent renders, or anything that replaces it in one step.

    The file holds the API key alone, or the answer of static-creds as JSON,
    `{{ .Data | toJSON }}` in a template of Agent, which tells the version too. It is read
    every second while it is asked for, and at once when a server refuses the key.
    """
    return _File(Path(path))


def keys(variable: Optional[str] = None, *, file: Union[str, os.PathLike[str], None] = None) -> Origin:
    """Take one or two keys from an environment variable or a file that a person keeps up to date.

    The first is sent, and after a refusal the other: so the new key can be put before the
    old one at any time until the old one ends. White space, commas or line breaks stand
    between them; a line that begins with # is a comment. A file is read again while the
    program runs.
    """
    if (variable is None) == (file is None):
        raise TypeError("keys takes the name of an environment variable, or file=PATH")
    if file is not None:
        return _Keys(Path(file))
    return _Keys(str(variable))


def read_text(path: Path) -> str:
    """Read a short file as people and programs save it: with a byte-order mark or without, also in UTF-16."""
    try:
        with path.open("rb") as opened:
            content = opened.read(MAX_FILE + 1)
    except OSError as error:
        raise NoKeyError(f"{shown_file(path)}: {error.strerror}") from None
    if len(content) > MAX_FILE:
        raise NoKeyError(f"{shown_file(path)} is longer than {MAX_FILE} bytes")
    encoding = "utf-16" if content[:2] in (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE) else "utf-8-sig"
    return content.decode(encoding, "replace")


def parse_key(text: str, version: int = 0) -> Key:
    """Make a key of a text, without what comes along when it is pasted. The rule is that of sdk/token.Unwrap."""
    text = text.strip(_BLANK)
    while len(text) > 1 and text[0] + text[-1] in _QUOTES:
        text = text[1:-1].strip(_BLANK)
    return Key(text, version)


class _File(Quiet):
    pause = 0.05
    patience = 5.0  # Agent looks every 2 seconds at its quickest

    def __init__(self, path: Path) -> None:
        self._path = path

    def __repr__(self) -> str:
        return shown_file(self._path)

    def fetch(self, refused: Optional[Key]) -> Fetched:
        key = _parse(read_text(self._path).strip(_BLANK))
        if key is None:
            raise NoKeyError(f"{self!r} holds no API key, nor one JSON object with api_key")
        return Fetched(key, POLL)


def _parse(text: str) -> Optional[Key]:
    """Return the key in a file of Agent. Whoever raises an error for none does not have the text at hand."""
    try:
        if not text.startswith("{"):
            return parse_key(text)
        answer: Any = json.loads(text)
        version = answer.get("version", 0)
        return Key(answer["api_key"], version if isinstance(version, int) and version > 0 else 0)
    except (ValueError, KeyError, TypeError):
        return None


def _parse_all(text: str) -> list[Key]:
    """Return the keys that a person has listed, or none where one of them is no key."""
    lines = [line for line in text.splitlines() if not line.lstrip(_BLANK).startswith("#")]
    try:
        return [parse_key(word) for word in re.split(r"[\s,;]+", "\n".join(lines)) if word.strip(_BLANK)]
    except ValueError:
        return []


class _Keys(Quiet):
    pause = 0.0
    patience = 0.0  # nobody changes the keys because a request waits

    def __init__(self, place: Union[str, Path]) -> None:
        self._place = place  # a variable, or a file
        self._refused: Optional[Key] = None  # the key that was refused last

    def __repr__(self) -> str:
        if isinstance(self._place, Path):
            return shown_file(self._place)
        return "$" + shown_variable(self._place)

    def fetch(self, refused: Optional[Key]) -> Fetched:
        if isinstance(self._place, Path):
            found = _parse_all(read_text(self._place))
        elif self._place in os.environ:
            found = _parse_all(os.environ[self._place])
        else:
            raise NoKeyError(f"keys takes the name of an environment variable, and {self!r} is not set")
        if not 1 <= len(found) <= 2:
            rule = "one or two API keys, with a space, a comma or a line break between them"
            raise NoKeyError(f"{self!r} must hold {rule}")
        if refused is not None:
            self._refused = refused
        others = [key for key in found if self._refused is None or key.reveal() != self._refused.reveal()]
        return Fetched((others or found)[0], POLL)
