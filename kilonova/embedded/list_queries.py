"""Pages of lists in SQL, for any table of the embedded services.

A page reads about as many rows as it has, whatever else is in the table. `index_for_lists` makes indexes that have the
rows with one value of a column in the order of time, and a page is read from one of them until it is full. If few rows
match one of the filters, these are read and sorted instead; counting tells which is better.

Knows no table by name, and nothing of requests.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import lru_cache, reduce
from operator import add
from typing import Any, Final, Literal, NamedTuple

import sqlalchemy as sa

from kilonova.embedded.store import MarkerNotFound, Row, run
from kilonova.sql import paging
from kilonova.sql.connection import Connection

FEW: Final = 1000
"""So many rows are always read and sorted for a page, and five times as many as it has."""
ME: Final = sa.bindparam("me", type_=sa.String)
"""The project that asks."""


class Term(NamedTuple):
    """A condition without its values.

    The column `on` is the parameter `value` (`is`), one of its values (`in`), null, or not null (`set`). `ids`: the id
    is in the select `on`. `test`: the condition `on` holds. `seen`: `on` has pairs of a column with True, `ME` or a
    select, and one of these columns is that value or in that select. `any`: the same with the values that were found.
    """

    kind: Literal["is", "in", "null", "set", "ids", "test", "seen", "any"]
    on: Any
    value: str = ""


@dataclass(frozen=True, slots=True)
class Conditions:
    """The conditions of a list, which must all hold, and the values of their parameters."""

    terms: tuple[Term, ...] = ()
    values: Mapping[str, Any] = field(default_factory=dict)

    def __and__(self, other: Conditions) -> Conditions:
        return Conditions(self.terms + other.terms, {**self.values, **other.values})


EVERYTHING: Final = Conditions()
"""No conditions."""


def condition(kind: Any, on: Any, **values: Any) -> Conditions:
    """Return a single condition. values: those of the parameters in its SQL."""
    return Conditions((Term(kind, on),), values)


def columns_are(where: Mapping[str, Any], by: str = "w") -> Conditions:
    """Return the conditions that columns have these values; a list means one of, None means null.

    by: tells the parameters from those of other conditions on the same columns.
    """
    terms, values = [], {}
    for name, value in where.items():
        several = isinstance(value, list | tuple) and len(value) != 1
        found = value[0] if isinstance(value, list | tuple) and not several else value
        kind: Any = "null" if found is None else "in" if several else "is"
        terms.append(Term(kind, name, f"{by}_{name}"))
        values[f"{by}_{name}"] = found
    return Conditions(tuple(terms), values)


# -- indexes -------------------------------------------------------------------------------------------------------


def index_for_lists(table: sa.Table, *columns: str) -> None:
    """Add the indexes from which lists are read: for these columns, or for all by which rows are filtered or sorted."""
    every = [one.name for one in table.columns if one.name != "id" and not isinstance(one.type, sa.JSON | sa.Text)]
    for name in columns or every:
        sa.Index(_index(table, name), *(table.c[one] for one in dict.fromkeys((name, *_time(table)))))


def _index(table: sa.Table, column: str) -> str:
    return f"{table.name}_{column}"


def _time(table: sa.Table) -> tuple[str, ...]:
    """Return the columns by which all rows of a table have an order."""
    return ("created_at", "id") if "created_at" in table.c else ("id",)


@lru_cache
def _indexed(table: sa.Table) -> frozenset[str]:
    """Return the columns with an index of `index_for_lists`, and the id."""
    names = {index.name for index in table.indexes}
    return frozenset(("id", *(one.name for one in table.columns if _index(table, one.name) in names)))


def _is_indexed(table: sa.Table, term: Term) -> bool:
    """Return whether the rows that match a condition alone can be found by an index."""
    if term.kind == "any":
        return _indexed(table).issuperset(term.on)
    return term.kind == "ids" or (term.kind in ("is", "in", "null") and term.on in _indexed(table))


# -- pages ---------------------------------------------------------------------------------------------------------


class Start(NamedTuple):
    """Where a page starts to read. term: the condition whose rows it reads; None: all rows.

    few: they are sorted. Otherwise an index has them in the page's order.
    """

    term: Term | None = None
    few: bool = False


@dataclass(frozen=True, slots=True)
class _Page:
    """What the statements of one page have in common. after: the row before the page."""

    table: sa.Table
    keys: paging.Keys
    limit: int | None
    after: Row | None = None

    @property
    def by_time(self) -> bool:
        """Whether it is sorted by time alone."""
        return _is_by_time(self.table, self.keys)


def page(
    c: Connection, table: sa.Table, wanted: Conditions, order: paging.Keys, limit: int | None, marker: str | None
) -> list[Row]:
    """Return the matching rows in this order, at most `limit`; or those after the one whose id is `marker`.

    Rows with equal values are in the order of time, in the direction of the first key. Nulls are lower than values.
    Raises MarkerNotFound if no matching row has the id.
    """
    wanted = _with_values(c, wanted)
    asked = _Page(table, _complete(table, order, wanted.terms), limit)
    if marker is not None:
        found = one(c, table, wanted, marker)
        if found is None:
            raise MarkerNotFound(marker=marker)
        asked = replace(asked, after=found)
    start = _choose(c, asked, wanted)
    if start.few or (start.term is not None and start.term.kind != "any"):
        return _read(c, asked, wanted, start)
    return _in_order(c, asked, wanted) if start.term is None else _merged(c, asked, wanted, start.term)


def one(c: Connection, table: sa.Table, wanted: Conditions, key: str, *, lock: bool = False) -> Row | None:
    """Return the row with this id, if it matches. lock: no other transaction changes it until this one ends."""
    found = run(c, _one(table, wanted.terms, lock), {**wanted.values, "key": key}).mappings()
    return found[0] if found else None


def count(c: Connection, table: sa.Table, wanted: Conditions) -> int:
    """Return the number of matching rows, which are all read."""
    wanted = _with_values(c, wanted)
    return int(run(c, _count(table, wanted.terms), wanted.values).scalar_one())


def _complete(table: sa.Table, order: paging.Keys, terms: Sequence[Term]) -> paging.Keys:
    """The sort keys, without those that are equal in all matching rows, and with those that tell all rows apart."""
    descending = order[0][1] if order else False
    fixed = {term.on for term in terms if term.kind == "is"}
    keys: dict[str, bool] = {}
    for name, direction in (*order, *((name, descending) for name in _time(table))):
        if "id" not in keys and (name == "id" or name not in fixed):
            keys.setdefault(name, direction)
    return tuple(keys.items())


def _is_by_time(table: sa.Table, keys: paging.Keys) -> bool:
    return len(keys) > 0 and tuple(keys) == tuple((name, keys[0][1]) for name in _time(table))


def _with_values(c: Connection, wanted: Conditions) -> Conditions:
    """The same with the values that make rows visible, because databases misjudge how many a select would find."""
    terms, values = [], dict(wanted.values)
    for term in wanted.terms:
        if term.kind == "seen":
            for name, value in term.on:
                found = run(c, value, wanted.values).scalars() if isinstance(value, sa.Select) else [value]
                values[f"seen_{name}"] = [wanted.values["me"] if one is ME else one for one in found]
        terms.append(Term("any", tuple(name for name, _ in term.on)) if term.kind == "seen" else term)
    return Conditions(tuple(terms), values)


def _choose(c: Connection, asked: _Page, wanted: Conditions) -> Start:
    table, limit = asked.table, asked.limit
    options = tuple(term for term in wanted.terms if _is_indexed(table, term))
    by_id = next((term for term in options if term.on == "id"), None)
    if by_id or not options:
        return Start(by_id, few=by_id is not None)
    sorted_ = [term for term in options if asked.by_time and term.kind in ("is", "any")]
    if len(options) == 1 and (limit is None or (options[0].kind == "is" and sorted_)):
        return Start(options[0], few=options[0].kind != "is" or not sorted_)
    most = max(FEW, 5 * (limit or 0))
    counts = run(c, _counts(table, options, c.dialect.name), {**wanted.values, "most": most + 1}).one()
    least, place = min((number, place) for place, number in enumerate(counts))
    if least <= most or limit is None:
        return Start(options[place], few=options[place].kind != "is" or not sorted_)
    # What other projects have costs nothing.
    of_project = sorted(sorted_, key=lambda term: term.kind != "any" and term.on != "project_id")
    return Start(of_project[0] if of_project else None)


def _in_order(c: Connection, asked: _Page, wanted: Conditions) -> list[Row]:
    """Reads the index of the first sort key. Databases sort nulls differently, so these are read by themselves."""
    (name, descending), *rest = asked.keys
    if not asked.table.c[name].nullable:
        return _read(c, asked, wanted, Start())
    parts = [(Term("set", name), asked.keys), (Term("null", name), rest)]
    parts = parts if descending else parts[::-1]
    after = asked.after
    if after is not None and (after[name] is None) == (parts[1][0].kind == "null"):
        del parts[0]
    found: list[Row] = []
    for term, keys in parts:
        left = None if asked.limit is None else asked.limit - len(found)
        if left != 0:
            part = replace(asked, keys=keys, limit=left, after=after)
            found += _read(c, part, wanted & Conditions((term,)), Start(term if term.kind == "null" else None))
        after = None
    return found


def _merged(c: Connection, asked: _Page, wanted: Conditions, seen: Term) -> list[Row]:
    """Reads the rows with each value that makes them visible by themselves, so that nobody else's are read."""
    rest = Conditions(tuple(term for term in wanted.terms if term != seen), wanted.values)
    found: dict[str, Row] = {}
    for name in seen.on:
        for each in wanted.values[f"seen_{name}"]:
            part = columns_are({name: each}, "seen")
            found |= {row["id"]: row for row in _read(c, asked, rest & part, Start(part.terms[0]))}
    time, descending = _time(asked.table), asked.keys[0][1]
    return sorted(found.values(), key=lambda row: [row[name] for name in time], reverse=descending)[: asked.limit]


def _read(c: Connection, asked: _Page, wanted: Conditions, start: Start) -> list[Row]:
    values, nulls = {**wanted.values, "limit": asked.limit}, None
    if asked.after is not None:
        values |= {f"after_{name}": asked.after[name] for name, _ in asked.keys}
        nulls = tuple(asked.after[name] is None for name, _ in asked.keys)
    limited, dialect = asked.limit is not None, c.dialect.name
    statement = _statement(asked.table, wanted.terms, start, tuple(asked.keys), nulls, limited, dialect)
    return run(c, statement, values).mappings()


# -- statements ----------------------------------------------------------------------------------------------------

_Columns = Callable[[str], Any]
"""Makes the expression for a column."""


@lru_cache(1024)
def _statement(
    table: sa.Table,
    terms: tuple[Term, ...],
    start: Start,
    keys: paging.Keys,
    nulls: tuple[bool, ...] | None,
    limited: bool,
    dialect: str,
) -> sa.Select[Any]:
    """nulls: for each sort key whether the row before the page has no value; None for the first page."""
    plain: _Columns = table.c.__getitem__
    # SQLite has no statistics of single values, and would use an index of any other condition.
    other: _Columns = (lambda name: paging.unindexed(table.c[name])) if dialect == "sqlite" else plain
    where = [_condition(table, term, other) for term in terms if term != start.term]
    if start.term is not None:
        found = _condition(table, start.term, plain)
        ids = sa.union_all(*_ids_of(table, start.term)).subquery()
        where.append(table.c.id.in_(sa.select(*ids.c)) if start.few else found)
    columns = {name: (other if start.few else plain)(name) for name, _ in keys}
    never_null = next((term.on for term in terms if term.kind == "set"), "")
    if nulls is not None:
        where.append(_after(table, columns, keys, nulls, never_null, "" if start.few else dialect))
    statement = paging.ordered(sa.select(table).where(*where), columns, keys, never_null=never_null)
    index = _index_of(table, start, keys)
    if dialect in ("mysql", "mariadb") and index:
        statement = statement.with_hint(table, f"FORCE INDEX ({index})")
    return statement.limit(sa.bindparam("limit", type_=sa.Integer)) if limited else statement


def _index_of(table: sa.Table, start: Start, keys: paging.Keys) -> str | None:
    """Return the index from which a page is read, for databases that choose badly."""
    column = "id" if start.few else start.term.on if start.term else keys[0][0]
    if column == "id":
        return "PRIMARY"
    return _index(table, column) if column in _indexed(table) else None


def _ids_of(table: sa.Table, term: Term) -> list[sa.Select[Any]]:
    """Selects the ids of the rows that match one condition. Each select reads one index; two may have the same row."""
    if term.kind == "ids":
        return [term.on]
    ids = sa.select(table.c.id).correlate(None)
    if term.kind == "any":
        return [ids.where(_is_seen(table.c[name], name)) for name in term.on]
    return [ids.where(_condition(table, term, table.c.__getitem__))]


def _condition(table: sa.Table, term: Term, column: _Columns) -> Any:
    kind, on, value = term
    match kind:
        case "is":
            return column(on) == sa.bindparam(value, type_=table.c[on].type)
        case "in":
            return column(on).in_(sa.bindparam(value, type_=table.c[on].type, expanding=True))
        case "null":
            return column(on).is_(None)
        case "set":
            return column(on).is_not(None)
        case "seen":
            return sa.or_(*(_has(column(name), one) for name, one in on))
        case "any":
            return sa.or_(*(_is_seen(column(name), name) for name in on))
        case "ids":
            (key,) = on.selected_columns
            return sa.exists(on.where(key == table.c.id).correlate(table))
        case _:
            return on


def _is_seen(column: Any, name: str) -> sa.ColumnElement[bool]:
    found: sa.ColumnElement[bool] = column.in_(sa.bindparam(f"seen_{name}", type_=column.type, expanding=True))
    return found


def _has(column: Any, value: Any) -> sa.ColumnElement[bool]:
    found: sa.ColumnElement[bool] = column.in_(value) if isinstance(value, sa.Select) else column == value
    return found


def _after(
    table: sa.Table, columns: Mapping[str, Any], keys: paging.Keys, nulls: Sequence[bool], never_null: str, dialect: str
) -> sa.ColumnElement[bool]:
    """Return the condition for rows after the one before the page. dialect: "" where no index has the rows in order."""
    values = [
        None if null else sa.bindparam(f"after_{name}", type_=table.c[name].type)
        for (name, _), null in zip(keys, nulls, strict=True)
    ]
    descending = keys[0][1]
    in_index = keys[-1][1] == descending and (_is_by_time(table, keys) or _is_by_time(table, keys[1:]))
    if not (dialect and in_index) or any(nulls):
        return paging.after(columns, keys, values, never_null=never_null)
    beyond = paging.from_values([columns[name] for name, _ in keys], values, descending=descending, dialect=dialect)
    return sa.and_(beyond, columns["id"] != values[-1])


@lru_cache(256)
def _counts(table: sa.Table, terms: tuple[Term, ...], dialect: str) -> sa.Select[Any]:
    """Counts the rows of each condition, up to `most`."""
    most = sa.bindparam("most", type_=sa.Integer)
    # PostgreSQL would read the table until it has found so many, but only an index has them in order.
    in_time = [table.c[name] for name in _time(table)] if dialect == "postgresql" else []

    def number(term: Term) -> Any:
        found = (one if term.kind == "ids" else one.order_by(*in_time) for one in _ids_of(table, term))
        numbers = (sa.select(sa.func.count()).select_from(one.limit(most).subquery()) for one in found)
        return reduce(add, (one.scalar_subquery() for one in numbers))

    return sa.select(*map(number, terms))


@lru_cache(256)
def _one(table: sa.Table, terms: tuple[Term, ...], lock: bool) -> sa.Select[Any]:
    where = [_condition(table, term, table.c.__getitem__) for term in terms]
    statement = sa.select(table).where(table.c.id == sa.bindparam("key", type_=sa.String), *where)
    return statement.with_for_update() if lock else statement


@lru_cache(256)
def _count(table: sa.Table, terms: tuple[Term, ...]) -> sa.Select[Any]:
    where = [_condition(table, term, table.c.__getitem__) for term in terms]
    return sa.select(sa.func.count()).select_from(table).where(*where)
