"""Conditions of server lists in SQL.

A condition is a `Term`, and its values are parameters, so that lists with the same kinds of filters share a statement.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Final, NamedTuple

import sqlalchemy as sa

from kilonova.core import regex, states
from kilonova.db.cell_schema import instance_addresses, instances, tags
from kilonova.sql import paging

_I, _A = instances.c, instance_addresses.c


@dataclass(frozen=True, slots=True)
class ServerFilter:
    """Conditions of a server list. None leaves a condition out.

    exact: allowed values by column. regex: patterns by column. addresses: patterns by IP version, for one of the
    server's fixed addresses. deleted: only deleted servers (True), only others (False), or both (None). soft_deleted:
    include soft-deleted servers; deleted=True has none otherwise, and deleted=False neither. tags: the server has all
    of these. tags_any: at least one. not_tags: not all. not_tags_any: none.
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
    """A condition without its values. on: a column, an IP version, or what tells terms of the same kind apart."""

    kind: str
    on: str


Terms = dict[Term, tuple[Any, ...]]
"""Conditions with their values."""

_VALUES: Final[dict[str, Sequence[Any]]] = {
    "auto_disk_config": (False, True), "config_drive": (False, True), "power_state": states.POWER_STATES,
    "progress": range(101),
}  # fmt: skip
"""All values of some columns. Patterns for these are tried here, so that the database looks for values."""


def terms(wanted: ServerFilter) -> Terms:
    """Return the conditions, except for `deleted`."""
    return dict(_terms(wanted))


def _terms(wanted: ServerFilter) -> Iterator[tuple[Term, tuple[Any, ...]]]:
    for name, values in wanted.exact.items():
        yield _one_of(name, values)
    for name, pattern in wanted.regex.items():
        yield _matching(name, pattern)
    for version, pattern in wanted.addresses.items():
        yield _address(version, pattern)
    if wanted.deleted is False and not wanted.soft_deleted:
        yield Term("is_not", "vm_state"), (states.SOFT_DELETED,)
    if wanted.changed_since is not None:
        yield Term("changed", "since"), (wanted.changed_since,)
    if wanted.changed_before is not None:
        yield Term("changed", "before"), (wanted.changed_before,)
    if wanted.locked is not None:
        yield Term("set" if wanted.locked else "unset", "locked_by"), ()
    for number, tag in enumerate(dict.fromkeys(wanted.tags)):
        yield Term("tagged", str(number)), ([tag],)
    if wanted.tags_any:
        yield Term("tagged", "any"), (list(wanted.tags_any),)
    if wanted.not_tags:
        names = list(dict.fromkeys(wanted.not_tags))
        yield Term("not_all_tags", "all"), (names, len(names))
    if wanted.not_tags_any:
        yield Term("not_tagged", "any"), (list(wanted.not_tags_any),)


def _one_of(name: str, values: Sequence[Any]) -> tuple[Term, tuple[Any, ...]]:
    return (Term("is", name), (values[0],)) if len(values) == 1 else (Term("among", name), (list(values),))


def _matching(name: str, pattern: str) -> tuple[Term, tuple[Any, ...]]:
    if name in _VALUES:
        return _one_of(name, [value for value in _VALUES[name] if regex.holds(pattern, str(int(value)))])
    plain = regex.plain(pattern)
    if plain is not None and plain.at_start and plain.at_end and isinstance(_I[name].type, sa.String):
        return Term("is", name), (plain.text,)
    if plain is not None and not (plain.at_start or plain.at_end):
        return Term("contains", name), (plain.text,)
    return Term("matches", name), (pattern,)


def _address(version: int, pattern: str) -> tuple[Term, tuple[Any, ...]]:
    """Digits and dots are searched for as they are. A whole IPv4 address also finds those that contain it."""
    plain, on = regex.plain(pattern, literal="."), str(version)
    if plain is None or plain.at_start != plain.at_end:
        return Term("address_matches", on), (version, pattern)
    text = plain.text.lower()
    if plain.at_start:
        return Term("address_is", on), (version, [text])
    if version == 4 and text.count(".") == 3:
        return Term("address_is", on), (version, _containing(*text.split(".")))
    return Term("address_contains", on), (version, text)


def _containing(first: str, second: str, third: str, last: str) -> list[str]:
    """Return the IPv4 addresses that contain this one as a text: 10.0.0.1 is a part of 110.0.0.12."""
    numbers = [str(number) for number in range(256)]
    return [
        f"{start}.{second}.{third}.{end}"
        for start in numbers if start.endswith(first)
        for end in numbers if end.startswith(last)
    ]  # fmt: skip


# -- SQL -----------------------------------------------------------------------------------------------------------


def parameters(wanted: Terms) -> dict[str, Any]:
    """Return the values of the conditions by the names of their parameters."""
    return {_name(term, place): value for term, values in wanted.items() for place, value in enumerate(values)}


def _name(term: Term, place: int) -> str:
    return f"{term.kind}_{term.on}_{place}"


def _value(term: Term, place: int, type_: Any, *, several: bool = False) -> sa.BindParameter[Any]:
    return sa.bindparam(_name(term, place), type_=type_, expanding=several)


def unindexed(dialect: str) -> Callable[[str], Any]:
    """Make expressions for columns of `instances` that keep SQLite, which has no statistics, from their indexes."""
    if dialect == "sqlite":
        return lambda name: paging.unindexed(_I[name])
    return _I.__getitem__


def condition(term: Term, column: Callable[[str], Any], dialect: str) -> Any:
    """Return the condition for servers. column: makes the expression for a column of `instances`."""
    if term.kind == "changed":
        return in_time(term, sa.func.coalesce(column("updated_at"), column("created_at")))
    if term.on in _I:
        return _on_column(term, column(term.on), dialect)
    owner, fits = on_related(term, dialect)
    fits = sa.and_(owner == _I.uuid, fits)
    if term.kind == "not_all_tags":
        return sa.select(sa.func.count()).where(fits).scalar_subquery() < _value(term, 1, sa.Integer())
    found = sa.exists(sa.select(1).where(fits))
    return sa.not_(found) if term.kind == "not_tagged" else found


def in_time(term: Term, moment: Any) -> sa.ColumnElement[bool]:
    """Return the condition of a term `changed` for the time of the change."""
    value = _value(term, 0, _I.updated_at.type)
    found: sa.ColumnElement[bool] = moment >= value if term.on == "since" else moment <= value
    return found


def _on_column(term: Term, column: Any, dialect: str) -> Any:
    match term.kind:
        case "is":
            return column == _value(term, 0, column.type)
        case "is_not":
            return column != _value(term, 0, column.type)
        case "among":
            return column.in_(_value(term, 0, column.type, several=True))
        case "set":
            return column.is_not(None)
        case "unset":
            return column.is_(None)
    # Text columns are not cast, because in MariaDB a cast loses the column's collation.
    text = column if isinstance(column.type, sa.String) else sa.cast(column, sa.String)
    return _found_in(text, _value(term, 0, sa.String()), term.kind, dialect)


def _found_in(text: Any, pattern: Any, kind: str, dialect: str) -> Any:
    if kind.endswith("matches"):
        return text.regexp_match(pattern)
    place = sa.func.strpos if dialect == "postgresql" else sa.func.instr
    return place(text, pattern) > 0


def on_related(term: Term, dialect: str) -> tuple[sa.Column[str], Any]:
    """For a term on a server's tags or addresses: the column with the server's uuid, and the condition for the rows."""
    if not term.kind.startswith("address"):
        return tags.c.resource_id, tags.c.tag.in_(_value(term, 0, tags.c.tag.type, several=True))
    if term.kind == "address_is":
        fits = _A.address.in_(_value(term, 1, _A.address.type, several=True))
    else:
        fits = _found_in(_A.address, _value(term, 1, _A.address.type), term.kind, dialect)
    return _A.instance_uuid, sa.and_(_A.version == _value(term, 0, _A.version.type), fits)
