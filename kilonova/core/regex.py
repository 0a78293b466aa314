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
def compile_matcher(pattern: str) -> Callable[[str], bool]:
    """Compile a pattern into a function that returns whether a string contains a match.

    Raises ValueError if the pattern is invalid.
    """
    import jsonschema_rs

    options = jsonschema_rs.RegexOptions(size_limit=_MAX_COMPILED)
    try:
        return jsonschema_rs.Draft4Validator({"type": "string", "pattern": pattern}, pattern_options=options).is_valid
    except (ValueError, jsonschema_rs.ValidationError):
        raise ValueError(f"{pattern!r} is no regular expression.") from None


def is_regex(text: str) -> bool:
    """Return whether the text is a valid, non-empty regular expression."""
    try:
        compile_matcher(text)
    except ValueError:
        return False
    return bool(text)


def sql_regexp(pattern: str, text: str | None) -> bool:
    """Return whether `text` contains a match of `pattern`; False for None or an invalid pattern.

    This implements the SQL function REGEXP for databases that lack it.
    """
    try:
        return text is not None and compile_matcher(pattern)(text)
    except ValueError:
        return False


class LiteralPattern(NamedTuple):
    """A regular expression that matches only a literal string. at_start, at_end: anchored by `^` or `$`."""

    text: str
    at_start: bool
    at_end: bool


def parse_literal(pattern: str, literal: str = "") -> LiteralPattern | None:
    """Reduce a regular expression to a literal string; None if it uses more than `^`, `$` and escapes.

    literal: special characters to treat as ordinary characters.
    """
    at_start = pattern.startswith("^")
    rest = pattern[1:] if at_start else pattern
    match = _LITERAL.fullmatch(rest)
    if match is None or any(special in _SPECIAL and special not in literal for special in _ESCAPED.sub("", match[1])):
        return None
    return LiteralPattern(_ESCAPED.sub(lambda escaped: escaped[1], match[1]), at_start, bool(match[2]))


_SPECIAL = frozenset(".[]{}()*+?|^$\\")
_ESCAPED = re.compile(r"\\([^\w\s])", re.ASCII)
_LITERAL = re.compile(r"((?:\\.|[^\\$])*)(\$?)", re.DOTALL)
