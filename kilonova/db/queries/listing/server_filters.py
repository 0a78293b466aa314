"""Translation of server list filters into SQL conditions.

Each condition is a `Term` whose values are bind parameters, so that lists with the same kinds of filters share a
statement.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import field
from datetime import datetime
from itertools import product
from math import prod
from typing import Any, Final, NamedTuple

import sqlalchemy as sa

from kilonova.core import regex, states
from kilonova.core.data_classes import dataclass
from kilonova.db.cell_schema import instance_addresses, instances, tags
from kilonova.sql import paging

_I, _A = instances.c, instance_addresses.c


@dataclass(frozen=True, slots=True)
class ServerFilter:
    """The filters of a server list. A filter that is None or empty does not apply.

    exact: allowed values by column.
    regex: patterns by column.
    addresses: patterns by IP version; one of the server's fixed addresses must match.

    deleted: True for only deleted servers, False for only non-deleted ones, None for both.
    soft_deleted: also include soft-deleted servers when `deleted` is True or False.

    tags, tags_any, not_tags, not_tags_any: the server must have all, at least one, not all, or none of these tags.
    """

    exact: dict[str, Sequence[Any]] = field(default_factory=dict)
    regex: dict[str, str] = field(default_factory=dict)
    addresses: dict[int, str] = field(default_factory=dict)
    changed_since: datetime | None = None
    changed_before: datetime | None = None
    deleted: bool | None = False
    soft_deleted: bool = False
    locked: bool | None = None
    tags: Sequence[str] = ()
    tags_any: Sequence[str] = ()
    not_tags: Sequence[str] = ()
    not_tags_any: Sequence[str] = ()


class Term(NamedTuple):
    """One filter condition of a server list, without its values.

    kind: the comparison.
    on: a column, an IP version, or a label that distinguishes terms of the same kind.
    """

    kind: str
    on: str


Terms = dict[Term, tuple[Any, ...]]
"""The conditions of a server list, each with its values."""

_VALUES: Final[dict[str, Sequence[Any]]] = {
    "auto_disk_config": (False, True), "config_drive": (False, True), "power_state": states.POWER_STATES,
    "progress": range(101),
}  # fmt: skip
"""Columns with few possible values. Patterns are matched against these in Python, and become IN conditions."""
_MAX_SPELLINGS: Final = 256
"""An exact text with at most this many spellings in upper and lower case is looked up in an index."""


def matches_value(pattern: str, name: str, value: Any) -> bool:
    """Return whether the value of a server's column matches a pattern, as it does in the databases."""
    if isinstance(value, datetime):
        value = value.isoformat(" ", "seconds")
    elif isinstance(value, bool):
        if name == "config_drive" and regex.sql_regexp(pattern, "True" if value else ""):  # as Nova stores it
            return True
        value = int(value)
    return value is not None and regex.sql_regexp(pattern, str(value))


def to_terms(filters: ServerFilter, dialect: str) -> Terms:
    """Convert a server list's filters, except `deleted`, to filter conditions (`Term`) paired with their values."""
    return dict(_iter_terms(filters, dialect))


def _iter_terms(filters: ServerFilter, dialect: str) -> Iterator[tuple[Term, tuple[Any, ...]]]:
    for name, values in filters.exact.items():
        yield _build_value_term(name, values)
    for name, pattern in filters.regex.items():
        yield _build_regex_term(name, pattern, dialect)
    for version, pattern in filters.addresses.items():
        yield _build_address_term(version, pattern, dialect)
    if filters.deleted is False and not filters.soft_deleted:
        yield Term("is_not", "vm_state"), (states.SOFT_DELETED,)
    if filters.changed_since is not None:
        yield Term("changed", "since"), (filters.changed_since,)
    if filters.changed_before is not None:
        yield Term("changed", "before"), (filters.changed_before,)
    if filters.locked is not None:
        yield Term("set" if filters.locked else "unset", "locked_by"), ()
    for number, tag in enumerate(dict.fromkeys(filters.tags)):
        yield Term("tagged", str(number)), ([tag],)
    if filters.tags_any:
        yield Term("tagged", "any"), (list(filters.tags_any),)
    if filters.not_tags:
        names = list(dict.fromkeys(filters.not_tags))
        yield Term("not_all_tags", "all"), (names, len(names))
    if filters.not_tags_any:
        yield Term("not_tagged", "any"), (list(filters.not_tags_any),)


def _build_value_term(name: str, values: Sequence[Any]) -> tuple[Term, tuple[Any, ...]]:
    return (Term("is", name), (values[0],)) if len(values) == 1 else (Term("among", name), (list(values),))


def _build_regex_term(name: str, pattern: str, dialect: str) -> tuple[Term, tuple[Any, ...]]:
    if name in _VALUES:
        return _build_value_term(name, [value for value in _VALUES[name] if matches_value(pattern, name, value)])
    plain = regex.parse_literal(pattern)
    if plain is not None:
        cases = [regex.list_cases(char) for char in plain.text]
        spellings = prod(map(len, cases))
        if plain.at_start and plain.at_end and isinstance(_I[name].type, sa.String) and spellings <= _MAX_SPELLINGS:
            return _build_value_term(name, ["".join(chars) for chars in product(*cases)])
        if spellings == 1 and not (plain.at_start or plain.at_end):
            return Term("contains", name), (plain.text,)
        if dialect == "sqlite" and plain.text.isascii():  # its LIKE ignores the case of ASCII, and is fast
            escaped = "".join(f"/{char}" if char in "/%_" else char for char in plain.text)
            return Term("like", name), ("%" * (not plain.at_start) + escaped + "%" * (not plain.at_end),)
    kind, translated = _translate(pattern, dialect)
    return Term(kind, name), (translated,)


def _translate(pattern: str, dialect: str) -> tuple[str, str]:
    """Return the kind of term for a pattern, and its value. `server_search` evaluates the kind `complex`."""
    translated = pattern if dialect == "sqlite" else regex.translate_for_server(pattern, dialect)
    return ("complex", pattern) if translated is None else ("matches", translated)


def _build_address_term(version: int, pattern: str, dialect: str) -> tuple[Term, tuple[Any, ...]]:
    """Build the term for an IP address filter.

    Digits and dots match literally. A complete IPv4 address also matches addresses that contain it as a substring.
    """
    plain, on = regex.parse_literal(pattern, literal="."), str(version)
    if plain is None or plain.at_start != plain.at_end:
        kind, translated = _translate(pattern, dialect)
        return Term(f"address_{kind}", on), (version, translated)
    text = plain.text.lower()
    if plain.at_start:
        return Term("address_is", on), (version, [text])
    if version == 4 and text.count(".") == 3:
        return Term("address_is", on), (version, _list_containing_addresses(*text.split(".")))
    return Term("address_contains", on), (version, text)


def _list_containing_addresses(first: str, second: str, third: str, last: str) -> list[str]:
    """Return all IPv4 addresses that contain the given one as a substring: 110.0.0.12 contains 10.0.0.1."""
    numbers = [str(number) for number in range(256)]
    return [
        f"{start}.{second}.{third}.{end}"
        for start in numbers if start.endswith(first)
        for end in numbers if end.startswith(last)
    ]  # fmt: skip


# -- SQL -----------------------------------------------------------------------------------------------------------


def to_parameters(conditions: Terms) -> dict[str, Any]:
    """Return the values of a server list's filter conditions, keyed by SQL bind parameter name."""
    return {
        _format_parameter_name(term, position): value
        for term, values in conditions.items()
        for position, value in enumerate(values)
    }


def _format_parameter_name(term: Term, position: int) -> str:
    return f"{term.kind}_{term.on}_{position}"


def _bind(term: Term, position: int, type_: Any, *, several: bool = False) -> sa.BindParameter[Any]:
    return sa.bindparam(_format_parameter_name(term, position), type_=type_, expanding=several)


def get_unindexed_columns(dialect: str) -> Callable[[str], Any]:
    """Return a function that maps a column name of `instances` to an expression that bypasses its index.

    Only SQLite needs this, because it has no statistics; other dialects get the plain column.
    """
    if dialect == "sqlite":
        return lambda name: paging.bypass_index(_I[name])
    return _I.__getitem__


def build_condition(term: Term, column: Callable[[str], Any], dialect: str) -> Any:
    """Build the SQL condition for a term. column: maps a column name of `instances` to its expression."""
    if term.kind == "changed":
        return build_time_condition(term, sa.func.coalesce(column("updated_at"), column("created_at")))
    if term.on in _I:
        return _build_column_condition(term, column(term.on), dialect)
    owner, row_condition = build_related_condition(term, dialect)
    row_condition = sa.and_(owner == _I.uuid, row_condition)
    if term.kind == "not_all_tags":
        return sa.select(sa.func.count()).where(row_condition).scalar_subquery() < _bind(term, 1, sa.Integer())
    exists = sa.exists(sa.select(1).where(row_condition))
    return sa.not_(exists) if term.kind == "not_tagged" else exists


def build_time_condition(term: Term, moment: Any) -> sa.ColumnElement[bool]:
    """Build the SQL condition of a changes-since or changes-before term on the timestamp `moment`."""
    value = _bind(term, 0, _I.updated_at.type)
    clause: sa.ColumnElement[bool] = moment >= value if term.on == "since" else moment <= value
    return clause


def _build_column_condition(term: Term, column: Any, dialect: str) -> Any:
    match term.kind:
        case "is":
            return column == _bind(term, 0, column.type)
        case "is_not":
            return column != _bind(term, 0, column.type)
        case "among":
            return column.in_(_bind(term, 0, column.type, several=True))
        case "set":
            return column.is_not(None)
        case "unset":
            return column.is_(None)
        case "listed":
            listed = _bind(term, 0, sa.String())
            return column == sa.any_(sa.cast(listed, sa.ARRAY(sa.BigInteger)))
    return _build_text_search(to_text(column), _bind(term, 0, sa.String()), term.kind, dialect)


def to_text(column: Any) -> Any:
    """Return the SQL expression for a column as the text that patterns are matched against. Times have no fraction."""
    if isinstance(column.type, sa.String):
        return column  # in MariaDB, a cast would lose the column's collation
    text = sa.cast(column, sa.String)
    return sa.func.substr(text, 1, 19, type_=sa.String) if isinstance(column.type, sa.DateTime) else text


def _build_text_search(text: Any, pattern: Any, kind: str, dialect: str) -> Any:
    if kind.endswith("matches"):
        return text.regexp_match(pattern)
    if kind == "like":
        return text.like(pattern, escape="/")
    place = sa.func.strpos if dialect == "postgresql" else sa.func.instr
    return place(text, pattern) > 0


def build_related_condition(term: Term, dialect: str) -> tuple[sa.Column[str], Any]:
    """Return (server uuid column, SQL condition) for a term on the tags table or the addresses table."""
    if not term.kind.startswith("address"):
        return tags.c.resource_id, tags.c.tag.in_(_bind(term, 0, tags.c.tag.type, several=True))
    if term.kind == "address_is":
        row_condition = _A.address.in_(_bind(term, 1, _A.address.type, several=True))
    else:
        row_condition = _build_text_search(_A.address, _bind(term, 1, _A.address.type), term.kind, dialect)
    return _A.instance_uuid, sa.and_(_A.version == _bind(term, 0, _A.version.type), row_condition)
