"""Parsing of the image list's query parameters into search conditions."""

from __future__ import annotations

import csv
import re
from collections.abc import Callable
from datetime import timedelta

from kilonova.core import clock, json
from kilonova.core.errors import Invalid
from kilonova.embedded.images.search import Condition

_MAX_CONDITIONS, _MAX_VALUES = 50, 1000  # a statement of SQLite has at most a thousand levels and 32,766 values
_NOT_FILTERS = frozenset((
    "limit", "marker", "sort", "sort_key", "sort_dir", "member_status", "visibility", "os_hidden", "deleted",
))  # fmt: skip

Query = dict[str, list[str]]


class BadQuery(Invalid):
    code, message = "bad_query", "{value!r} is not a valid value of {name}."


class TooManyFilters(Invalid):
    code, message = "too_many_filters", f"A list takes at most {_MAX_CONDITIONS} filters and {_MAX_VALUES} values."


def parse_conditions(query: Query) -> tuple[Condition, ...]:
    """Convert the query parameters of an image list to search conditions.

    Hidden images are excluded unless the query has `os_hidden=true`. Raises BadQuery or TooManyFilters.
    """
    parsed = [_parse_flag("os_hidden", query.get("os_hidden", ["false"])[-1].lower())]
    tags, properties = [text.strip() for text in query.get("tag", ())], {}
    for name, texts in query.items():
        if name in _FILTERS:
            parsed.append(_FILTERS[name](name, texts[-1]))
        elif name != "tag" and name not in _NOT_FILTERS:
            properties[name] = _check_property(name, texts[-1])
    values = sum(len(condition.operands[0]) for condition in parsed if condition.compare == "in")
    if len(parsed) + len(tags) + len(properties) > _MAX_CONDITIONS or values > _MAX_VALUES:
        raise TooManyFilters
    if tags:
        parsed.append(Condition("tags", "holds_items", (json.dump_str(tags),)))
    if properties:
        parsed.append(Condition("properties", "holds_entries", (json.dump_str(properties),)))
    return tuple(parsed)


def _parse_exact(name: str, text: str) -> Condition:
    return Condition(name, "eq", (text,))


def _check_property(name: str, text: str) -> str:
    if name.endswith(("_min", "_max")) or (name == "changes-since" and text):  # Glance reserves these
        raise BadQuery(name=name, value=text)
    return text


def _parse_flag(name: str, text: str) -> Condition:
    if text not in ("true", "false"):
        raise BadQuery(name=name, value=text)
    return Condition(name, "eq", (text == "true",))


def parse_uint(name: str, text: str) -> int:
    """Parse a non-negative integer that fits in 64 bits. Raises BadQuery otherwise."""
    if not (text.isascii() and text.isdigit() and len(text) < 19):
        raise BadQuery(name=name, value=text)
    return int(text)


def _parse_number(name: str, text: str) -> Condition:
    """Parse a numeric filter such as `size`, or its inclusive bounds `size_min` and `size_max`."""
    column, sign = name.removesuffix("_min").removesuffix("_max"), -1 if text.startswith("-") else 1
    value = sign * parse_uint(name, text.removeprefix("-"))
    if name.endswith("_max"):
        return Condition(column, "lt", (value + 1,))
    return Condition(column, "gte" if name.endswith("_min") else "eq", (value,))


def _parse_text(name: str, text: str) -> Condition:
    """Parse a text filter of the form `x`, `eq:x` or `in:x,"y, z"`. A value with a colon needs `eq:`."""
    word, colon, rest = text.partition(":")
    if colon and word == "in":
        try:
            values = next(csv.reader([rest], strict=True), [])
        except csv.Error:
            raise BadQuery(name=name, value=text) from None
        if not re.fullmatch(r'(?:(?:"[^"]*+"|[^",]*+)(?:,|$))*+', rest):
            raise BadQuery(name=name, value=text)
        return Condition(name, "in", (values,))
    if colon and word != "eq":
        raise BadQuery(name=name, value=text)
    return _parse_exact(name, rest if colon else text)


def _parse_time(name: str, text: str) -> Condition:
    """Parse a time filter such as `gt:2026-01-31T12:00:00Z`.

    It compares whole seconds, because the API shows no fractions.
    """
    word, _, stamp = text.partition(":")
    if word not in _TIMES:
        word, stamp = "eq", text
    try:
        second = clock.from_iso(stamp).replace(microsecond=0)
        following = second + timedelta(seconds=1)
    except (ValueError, OverflowError):
        raise BadQuery(name=name, value=text) from None
    compare, operands = _TIMES[word]
    return Condition(name, compare, tuple((second, following)[index] for index in operands))


# operator: (comparison, operands), where operand 0 is the given second and 1 is the next second
_TIMES: dict[str, tuple[str, tuple[int, ...]]] = {
    "gt": ("gte", (1,)), "gte": ("gte", (0,)), "lt": ("lt", (0,)), "lte": ("lt", (1,)), "eq": ("within", (0, 1)),
    "neq": ("outside", (0, 1)),
}  # fmt: skip
_NUMBERS = ("size", "virtual_size", "min_disk", "min_ram")
_FILTERS: dict[str, Callable[[str, str], Condition]] = {
    "protected": _parse_flag, "created_at": _parse_time, "updated_at": _parse_time,
    **dict.fromkeys(("id", "name", "status", "container_format", "disk_format"), _parse_text),
    **dict.fromkeys(("owner", "checksum", "os_hash_algo", "os_hash_value"), _parse_exact),
    **{name + suffix: _parse_number for name in _NUMBERS for suffix in ("", "_min", "_max")},
}  # fmt: skip
"""The parser of each filter; any other parameter but `tag` filters on a custom image property."""
