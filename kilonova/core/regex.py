"""Regular expressions from users, matched in linear time, so that no expression can block the process.

The syntax is Python's, against which Nova validates list filters, with the POSIX classes that MariaDB adds. Case is
ignored, as by Nova on MariaDB. Features that need backtracking are refused. Each expression is translated for the
engine of our JSON schema validator, and simple ones also for database servers, which then give the same result.
"""

from __future__ import annotations

import re
import warnings
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable
from functools import cache, lru_cache
from re import _parser  # type: ignore[attr-defined]  # the standard library has no public parser
from typing import Any, Final, NamedTuple

from kilonova.core.errors import Invalid

_MAX_LENGTH: Final = 2000  # characters
_MAX_COMPILED: Final = 16 << 20  # bytes; nested repetitions can make a compiled expression huge
_MAX_SQL_BOUND: Final = 255  # PostgreSQL's limit for {n,m}
_MAX_SQL_PATHS: Final = 256 * 256
"""The most ways in which a simple expression may match at one position. MariaDB tries each of them."""
_LAST_CASED: Final = 0x1E943
_TOO_LARGE: Final = "it is too long or repeats too much"
_CHARACTERS: Final = ("LITERAL", "NOT_LITERAL", "ANY", "IN")
_UNSUPPORTED: Final = {
    "ASSERT": "look-around is not supported", "ASSERT_NOT": "look-around is not supported",
    "FAILURE": "look-around is not supported", "GROUPREF": "back references are not supported",
    "GROUPREF_EXISTS": "conditions are not supported", "ATOMIC_GROUP": "atomic groups are not supported",
    "POSSESSIVE_REPEAT": "possessive quantifiers are not supported",
}  # fmt: skip
_CATEGORIES: Final = {
    "CATEGORY_DIGIT": r"\p{Nd}", "CATEGORY_NOT_DIGIT": r"\P{Nd}", "CATEGORY_WORD": r"[\p{L}\p{N}_]",
    "CATEGORY_NOT_WORD": r"[^\p{L}\p{N}_]", "CATEGORY_SPACE": r"\p{White_Space}",
    "CATEGORY_NOT_SPACE": r"\P{White_Space}",
}  # fmt: skip
_POSIX_CLASSES: Final = {
    "alnum": "0-9A-Za-z", "alpha": "A-Za-z", "blank": r"\x20\t", "cntrl": r"\x00-\x1f\x7f", "digit": "0-9",
    "graph": r"\x21-\x7e", "lower": "a-z", "print": r"\x20-\x7e", "punct": r"\x21-\x2f\x3a-\x40\x5b-\x60\x7b-\x7e",
    "space": r"\s", "upper": "A-Z", "word": r"\w", "xdigit": "0-9A-Fa-f",
}  # fmt: skip
_POSIX_CLASS: Final = re.compile(rf"\[:({'|'.join(_POSIX_CLASSES)}):\]")


class PatternRefused(Invalid):
    """A filter's regular expression is malformed, too large, or needs backtracking."""

    code, message = "pattern_refused", "Cannot search for {pattern!r}: {why}."


def is_regex(text: str) -> bool:
    """Return whether the text is a well-formed, non-empty regular expression. `compile_matcher` may still refuse it."""
    try:
        _parse(text)
    except PatternRefused:
        return False
    return bool(text)


@lru_cache(64)
def compile_matcher(pattern: str) -> Callable[[str], bool]:
    """Compile a pattern into a function that returns whether a string contains a match. Raises PatternRefused."""
    import jsonschema_rs

    if len(pattern) > _MAX_LENGTH:
        raise PatternRefused(pattern=pattern[:50] + "…", why=_TOO_LARGE)
    translator = _Translator(pattern, None)
    expression = translator.translate()
    if translator.has_word_boundary:
        expression = _PaddedTranslator(pattern, None).translate()
    schema = {"type": "string", "pattern": expression}
    options = jsonschema_rs.RegexOptions(size_limit=_MAX_COMPILED)
    try:
        matches = jsonschema_rs.Draft4Validator(schema, pattern_options=options).is_valid
    except (ValueError, jsonschema_rs.ValidationError):
        raise PatternRefused(pattern=pattern, why=_TOO_LARGE) from None
    return (lambda text: matches(_pad(text))) if translator.has_word_boundary else matches


def sql_regexp(pattern: str, text: str | None) -> bool:
    """Return whether `text` contains a match of `pattern`; False for None. Raises PatternRefused.

    This implements the SQL function REGEXP for SQLite.
    """
    return text is not None and compile_matcher(pattern)(text)


@lru_cache(256)
def translate_for_server(pattern: str, dialect: str) -> str | None:
    """Return the expression in the syntax of PostgreSQL or MariaDB; None if the server might give another result.

    Raises PatternRefused.
    """
    translator = _Translator(pattern, dialect)
    text = translator.translate()
    return text if translator.is_simple and translator.paths <= _MAX_SQL_PATHS else None


def list_cases(char: str) -> list[str]:
    """Return the characters that match this one when case is ignored, including itself."""
    return sorted(case for case in {char, char.lower(), char.upper()} if len(case) == 1)


def _parse(pattern: str) -> Any:
    try:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")  # about sets such as [a&&b], whose meaning Python may change
            return _parser.parse(_POSIX_CLASS.sub(lambda found: _POSIX_CLASSES[found[1]], pattern))
    except (re.error, ValueError, OverflowError, RecursionError):
        raise PatternRefused(pattern=pattern, why="it is not a regular expression in Python's syntax") from None


@cache
def _list_cased(last: int) -> list[int]:
    """Return the code points up to `last` that have another case."""
    return [point for point in range(last + 1) if chr(point).lower() != chr(point).upper()]


class _Translator:
    """A translation of one expression into plain syntax without flags: the cases of each letter are spelled out.

    dialect: that of a database server, or None for our own engine.
    is_simple: False once the expression has a part that database servers interpret or limit differently.
    paths: an upper bound of the ways in which a simple expression matches at one position of 255 characters.
    """

    def __init__(self, pattern: str, dialect: str | None) -> None:
        self.pattern, self.dialect = pattern, dialect
        self.is_simple, self.paths = len(pattern) <= _MAX_SQL_BOUND, 1
        self.has_word_boundary = False

    def translate(self) -> str:
        tree = _parse(self.pattern)
        try:
            return self._sequence(tree, tree.state.flags | re.IGNORECASE)
        except RecursionError:
            raise PatternRefused(pattern=self.pattern, why=_TOO_LARGE) from None

    def _sequence(self, nodes: Iterable[tuple[Any, Any]], flags: int) -> str:
        return "".join([self._node(str(kind), value, flags) for kind, value in nodes])

    def _node(self, kind: str, value: Any, flags: int) -> str:
        match kind:
            case "LITERAL" | "NOT_LITERAL":
                return self._set([("LITERAL", value)], flags, negated=kind == "NOT_LITERAL")
            case "ANY":
                self.is_simple &= not flags & re.DOTALL
                return r"(?:[^\n]|\n)" if flags & re.DOTALL else r"[^\n]"
            case "IN":
                items = [(str(name), item) for name, item in value]
                return self._set(items, flags, negated=items[0][0] == "NEGATE")
            case "AT":
                return self._anchor(str(value), flags)
            case "BRANCH":
                self.paths *= len(value[1])
                return f"(?:{'|'.join([self._sequence(branch, flags) for branch in value[1]])})"
            case "SUBPATTERN":
                return f"(?:{self._sequence(value[3], (flags | value[1]) & ~value[2])})"
            case "MAX_REPEAT" | "MIN_REPEAT":
                return self._repeat(value[0], None if value[1] == _parser.MAXREPEAT else value[1], value[2], flags)
        raise PatternRefused(pattern=self.pattern, why=_UNSUPPORTED.get(kind, "its syntax is not supported"))

    def _repeat(self, low: int, high: int | None, nodes: Any, flags: int) -> str:
        is_one_character = len(nodes) == 1 and str(nodes[0][0]) in _CHARACTERS
        self.is_simple &= is_one_character and max(low, high or 0) <= _MAX_SQL_BOUND // 8  # PostgreSQL unrolls bounds
        self.paths *= 256 if high is None else high - low + 1
        return f"(?:{self._sequence(nodes, flags)}){{{low},{'' if high is None else high}}}"

    def _anchor(self, name: str, flags: int) -> str:
        if "BOUNDARY" in name:
            self.is_simple, self.has_word_boundary = False, True
            return r"\b" if name == "AT_BOUNDARY" else r"\B"
        anchor = "^" if "BEGINNING" in name else "$"
        if flags & re.MULTILINE and not name.endswith("STRING"):
            self.is_simple = False
            return f"(?m:{anchor})"
        return r"\z" if anchor == "$" and self.dialect in ("mysql", "mariadb") else anchor

    def _set(self, items: list[tuple[str, Any]], flags: int, *, negated: bool) -> str:
        """Translate a set of characters, such as `[a-f]`, or a single one."""
        ranges = {(item, item) if kind == "LITERAL" else item for kind, item in items if kind in ("LITERAL", "RANGE")}
        if flags & re.IGNORECASE:
            ranges |= {(ord(case), ord(case)) for low, high in ranges for case in _list_other_cases(low, high)}
        parts = [self._range(low, high) for low, high in sorted(ranges)]
        categories = [str(item) for kind, item in items if kind == "CATEGORY"]
        self.is_simple &= not categories and len(parts) <= 100
        members = "".join(parts + [_CATEGORIES[name].strip("[]") for name in categories if name != "CATEGORY_NOT_WORD"])
        if "CATEGORY_NOT_WORD" not in categories:
            return f"[{'^' * negated}{members}]"
        if negated and members:
            raise PatternRefused(pattern=self.pattern, why=r"a negated set may hold \W only alone")
        others = _CATEGORIES["CATEGORY_WORD" if negated else "CATEGORY_NOT_WORD"]
        return f"(?:{others}|[{members}])" if members else others

    def _range(self, low: int, high: int) -> str:
        if 0xD800 <= low <= 0xDFFF or 0xD800 <= high <= 0xDFFF:
            raise PatternRefused(pattern=self.pattern, why="a surrogate is not a character")
        self.is_simple &= low > 0
        return self._escape(low) if low == high else f"{self._escape(low)}-{self._escape(high)}"

    def _escape(self, point: int) -> str:
        if point > 0x7F or chr(point).isalnum():
            return chr(point)
        return f"\\u{point:04x}" if self.dialect == "postgresql" else f"\\x{point:02x}"


class _PaddedTranslator(_Translator):
    """A translation for text from `_pad`. Our engine finds word boundaries only between ASCII characters."""

    def translate(self) -> str:
        return rf"^(?:(?:[^\n]|\n){{3}})*{super().translate()}"

    def _node(self, kind: str, value: Any, flags: int) -> str:
        text = super()._node(kind, value, flags)
        return rf"[a \n]{text}[a \n]" if kind in _CHARACTERS else text


def _pad(text: str) -> str:
    """Put each character between two ASCII characters of its kind: part of a word, line break, or other."""
    pads = ("a" if char.isalnum() or char == "_" else "\n" if char == "\n" else " " for char in text)
    return "".join([f"{pad}{char}{pad}" for pad, char in zip(pads, text, strict=True)])


def _list_other_cases(low: int, high: int) -> list[str]:
    """Return the other cases of the characters in a range of code points, as far as they are outside of it."""
    points = [low] if low == high else _list_cased(0x7F if high <= 0x7F else _LAST_CASED)
    inside = points[bisect_left(points, low) : bisect_right(points, high)]
    return [case for point in inside for case in list_cases(chr(point)) if not low <= ord(case) <= high]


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
