"""Regular expressions from users, matched in linear time, so that no expression can block the process.

The engine is that of our JSON schema validator. It does not support features that need backtracking, such as
look-around and back references.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import lru_cache
from typing import NamedTuple

_MAX_COMPILED = 1 << 20  # bytes; nested repetitions can make a compiled expression huge


@lru_cache(256)
def matcher(pattern: str) -> Callable[[str], bool]:
    """Return a function that tells whether a text contains a match. ValueError for an invalid pattern."""
    import jsonschema_rs

    options = jsonschema_rs.RegexOptions(size_limit=_MAX_COMPILED)
    try:
        return jsonschema_rs.Draft4Validator({"type": "string", "pattern": pattern}, pattern_options=options).is_valid
    except (ValueError, jsonschema_rs.ValidationError):
        raise ValueError(f"{pattern!r} is no regular expression.") from None


def is_regex(text: str) -> bool:
    """Return whether the text is a valid expression and not empty."""
    try:
        matcher(text)
    except ValueError:
        return False
    return bool(text)


def holds(pattern: str, text: str | None) -> bool:
    """Return the SQL function REGEXP for databases without one. False for NULL and for an invalid pattern."""
    try:
        return text is not None and matcher(pattern)(text)
    except ValueError:
        return False


class Plain(NamedTuple):
    """An expression that only stands for a text. at_start, at_end: a match begins or ends where the value does."""

    text: str
    at_start: bool
    at_end: bool


def plain(pattern: str, literal: str = "") -> Plain | None:
    """Return the text that an expression stands for; None if it has other means than `^`, `$` and escaped characters.

    literal: special characters that stand for themselves here.
    """
    at_start = pattern.startswith("^")
    rest = pattern[1:] if at_start else pattern
    found = _PLAIN.fullmatch(rest)
    if found is None or any(special in _SPECIAL and special not in literal for special in _ESCAPED.sub("", found[1])):
        return None
    return Plain(_ESCAPED.sub(lambda escaped: escaped[1], found[1]), at_start, bool(found[2]))


_SPECIAL = frozenset(".[]{}()*+?|^$\\")
_ESCAPED = re.compile(r"\\([^\w\s])", re.ASCII)
_PLAIN = re.compile(r"((?:\\.|[^\\$])*)(\$?)", re.DOTALL)
