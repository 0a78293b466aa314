"""Paginated SQL list queries for any table of the embedded services.

A page reads about as many rows as it returns, regardless of the table's size. `index_for_lists` creates indexes on
(column, creation time), and a page is read from one such index until it is full. If few rows match one of the filters,
those rows are read and sorted instead; a bounded count decides between the two plans.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import field, replace
from functools import lru_cache, reduce
from operator import add
from typing import Any, Final, Literal, NamedTuple

import sqlalchemy as sa

from kilonova.core.data_classes import dataclass
from kilonova.embedded.database_access import MarkerNotFound, Row, run
from kilonova.sql import paging
from kilonova.sql.connection import Connection

MAX_SORTED_ROWS: Final = 1000
"""If a filter matches at most this many rows, or five times the page size, they are all read and sorted."""
CALLER_PROJECT: Final = sa.bindparam("me", type_=sa.String)
"""The bind parameter for the requesting project's id."""


class Term(NamedTuple):
    """One filter condition of a list query. It omits the parameter values, so that it can key the statement cache.

    The meaning of `on` depends on the kind of condition.

    `is`, `in`: the column `on` equals, or is in, the bind parameter `value`. `null`, `set`: the column is null, or not
    null. `ids`: the row's id is in the SELECT `on`. `test`: `on` is an SQL condition.

    `seen`: the row is visible to the caller. `on` pairs columns with True, `CALLER_PROJECT` or a SELECT, and at least
    one column must match. `any`: like `seen`, with the values already looked up.
    """

    kind: Literal["is", "in", "null", "set", "ids", "test", "seen", "any"]
    on: Any
    value: str = ""


@dataclass(frozen=True, slots=True)
class Conditions:
    """The filter terms of a list query, combined with AND, and the values of their parameters."""

    terms: tuple[Term, ...] = ()
    values: Mapping[str, Any] = field(default_factory=dict)

    def __and__(self, other: Conditions) -> Conditions:
        return Conditions(self.terms + other.terms, {**self.values, **other.values})


EVERYTHING: Final = Conditions()
"""No conditions."""


def condition(kind: Any, on: Any, **values: Any) -> Conditions:
    """Build a list query's filter from a single condition.

    kind, on: the comparison and its column or SQL expression (see `Term`).
    values: the bind parameters of its SQL.
    """
    return Conditions((Term(kind, on),), values)


def match_columns(where: Mapping[str, Any], by: str = "w") -> Conditions:
    """Return equality conditions for the columns in `where`; a list means IN, and None means IS NULL.

    by: a prefix that distinguishes the bind parameters from those of other conditions on the same columns.
    """
    terms, values = [], {}
    for name, value in where.items():
        several = isinstance(value, list | tuple) and len(value) != 1
        operand = value[0] if isinstance(value, list | tuple) and not several else value
        kind: Any = "null" if operand is None else "in" if several else "is"
        terms.append(Term(kind, name, f"{by}_{name}"))
        values[f"{by}_{name}"] = operand
    return Conditions(tuple(terms), values)


# -- indexes -------------------------------------------------------------------------------------------------------


def index_for_lists(table: sa.Table, *columns: str) -> None:
    """Add a (column, creation time, id) index for paginated lists for each of the columns.

    By default, all columns except the id and JSON and text columns are indexed.
    """
    all_columns = [
        column.name
        for column in table.columns
        if column.name != "id" and not isinstance(column.type, sa.JSON | sa.Text)
    ]
    for name in columns or all_columns:
        sa.Index(
            _format_index_name(table, name),
            *(table.c[column] for column in dict.fromkeys((name, *_get_time_columns(table)))),
        )


def _format_index_name(table: sa.Table, column: str) -> str:
    return f"{table.name}_{column}"


def _get_time_columns(table: sa.Table) -> tuple[str, ...]:
    """Return the columns that define a table's total creation order: `created_at`, if it exists, and `id`."""
    return ("created_at", "id") if "created_at" in table.c else ("id",)


@lru_cache
def _get_indexed_columns(table: sa.Table) -> frozenset[str]:
    """Return the names of the columns that `index_for_lists` has indexed, plus `id`."""
    names = {index.name for index in table.indexes}
    return frozenset(
        ("id", *(column.name for column in table.columns if _format_index_name(table, column.name) in names))
    )


def _is_indexed(table: sa.Table, term: Term) -> bool:
    """Return whether an index can find the rows that match this term."""
    if term.kind == "any":
        return _get_indexed_columns(table).issuperset(term.on)
    return term.kind == "ids" or (term.kind in ("is", "in", "null") and term.on in _get_indexed_columns(table))


# -- pages ---------------------------------------------------------------------------------------------------------


class ScanPlan(NamedTuple):
    """The query plan for one page of a list: which index to scan.

    term: the filter condition whose index is scanned; None to scan all rows.
    few: True to read all rows that match this condition and sort them; False if an index provides the page's order.
    """

    term: Term | None = None
    few: bool = False


@dataclass(frozen=True, slots=True)
class _Page:
    """The table, sort keys and limit of a requested page; `after` is the last row of the previous page."""

    table: sa.Table
    keys: paging.Keys
    limit: int | None
    after: Row | None = None

    @property
    def by_time(self) -> bool:
        """Whether the page is sorted by creation time only."""
        return _is_by_time(self.table, self.keys)


def fetch_page(
    c: Connection, table: sa.Table, conditions: Conditions, order: paging.Keys, limit: int | None, marker: str | None
) -> list[Row]:
    """Return up to `limit` matching rows in the given order, starting after the row with the id `marker`.

    Ties are broken by creation time, in the direction of the first sort key. Nulls sort lowest. Raises MarkerNotFound
    if no matching row has the marker's id.
    """
    conditions = _resolve_visibility(c, conditions)
    page_spec = _Page(table, _complete_sort_keys(table, order, conditions.terms), limit)
    if marker is not None:
        marker_row = fetch_one(c, table, conditions, marker)
        if marker_row is None:
            raise MarkerNotFound(marker=marker)
        page_spec = replace(page_spec, after=marker_row)
    start = _choose_plan(c, page_spec, conditions)
    if start.few or (start.term is not None and start.term.kind != "any"):
        return _read(c, page_spec, conditions, start)
    return (
        _read_by_sort_index(c, page_spec, conditions)
        if start.term is None
        else _read_merged(c, page_spec, conditions, start.term)
    )


def fetch_one(c: Connection, table: sa.Table, conditions: Conditions, key: str, *, lock: bool = False) -> Row | None:
    """Return the row with the id `key` if it matches the conditions, else None.

    lock: lock the row until the transaction ends.
    """
    rows = run(c, _build_select_one(table, conditions.terms, lock), {**conditions.values, "key": key}).mappings()
    return rows[0] if rows else None


def count(c: Connection, table: sa.Table, conditions: Conditions) -> int:
    """Return the number of matching rows; this scans all of them."""
    conditions = _resolve_visibility(c, conditions)
    return int(run(c, _build_count(table, conditions.terms), conditions.values).scalar_one())


def _complete_sort_keys(table: sa.Table, order: paging.Keys, terms: Sequence[Term]) -> paging.Keys:
    """Return the effective sort keys: drop columns fixed by an equality filter, and append tie-breakers."""
    descending = order[0][1] if order else False
    fixed = {term.on for term in terms if term.kind == "is"}
    keys: dict[str, bool] = {}
    for name, direction in (*order, *((name, descending) for name in _get_time_columns(table))):
        if "id" not in keys and (name == "id" or name not in fixed):
            keys.setdefault(name, direction)
    return tuple(keys.items())


def _is_by_time(table: sa.Table, keys: paging.Keys) -> bool:
    return len(keys) > 0 and tuple(keys) == tuple((name, keys[0][1]) for name in _get_time_columns(table))


def _resolve_visibility(c: Connection, conditions: Conditions) -> Conditions:
    """Run the subqueries in a list's visibility conditions, and replace them by their results.

    Query planners misjudge the size of these subqueries.
    """
    terms, values = [], dict(conditions.values)
    for term in conditions.terms:
        if term.kind == "seen":
            for name, value in term.on:
                resolved = run(c, value, conditions.values).scalars() if isinstance(value, sa.Select) else [value]
                values[f"seen_{name}"] = [
                    conditions.values["me"] if item is CALLER_PROJECT else item for item in resolved
                ]
        terms.append(Term("any", tuple(name for name, _ in term.on)) if term.kind == "seen" else term)
    return Conditions(tuple(terms), values)


def _choose_plan(c: Connection, page_spec: _Page, conditions: Conditions) -> ScanPlan:
    table, limit = page_spec.table, page_spec.limit
    options = tuple(term for term in conditions.terms if _is_indexed(table, term))
    by_id = next((term for term in options if term.on == "id"), None)
    if by_id or not options:
        return ScanPlan(by_id, few=by_id is not None)
    ordered_terms = [term for term in options if page_spec.by_time and term.kind in ("is", "any")]
    if len(options) == 1 and (limit is None or (options[0].kind == "is" and ordered_terms)):
        return ScanPlan(options[0], few=options[0].kind != "is" or not ordered_terms)
    threshold = min(max(MAX_SORTED_ROWS, 5 * (limit or 0)), 2**31 - 2)  # PostgreSQL binds a 32-bit integer
    counts = run(
        c, _build_term_counts(table, options, c.dialect.name), {**conditions.values, "most": threshold + 1}
    ).one()
    least, index = min((number, index) for index, number in enumerate(counts))
    if least <= threshold or limit is None:
        return ScanPlan(options[index], few=options[index].kind != "is" or not ordered_terms)
    # Prefer a per-project index, so that the rows of other projects are not scanned.
    of_project = sorted(ordered_terms, key=lambda term: term.kind != "any" and term.on != "project_id")
    return ScanPlan(of_project[0] if of_project else None)


def _read_by_sort_index(c: Connection, page_spec: _Page, conditions: Conditions) -> list[Row]:
    """Read a page along the index of the first sort key.

    Rows with NULL in that key are read separately, because databases sort nulls differently.
    """
    (name, descending), *rest = page_spec.keys
    if not page_spec.table.c[name].nullable:
        return _read(c, page_spec, conditions, ScanPlan())
    parts = [(Term("set", name), page_spec.keys), (Term("null", name), rest)]
    parts = parts if descending else parts[::-1]
    after = page_spec.after
    if after is not None and (after[name] is None) == (parts[1][0].kind == "null"):
        del parts[0]
    rows: list[Row] = []
    for term, keys in parts:
        remaining = None if page_spec.limit is None else page_spec.limit - len(rows)
        if remaining != 0:
            part = replace(page_spec, keys=keys, limit=remaining, after=after)
            rows += _read(c, part, conditions & Conditions((term,)), ScanPlan(term if term.kind == "null" else None))
        after = None
    return rows


def _read_merged(c: Connection, page_spec: _Page, conditions: Conditions, seen: Term) -> list[Row]:
    """Read a page with one query per way in which a row can be visible to the caller, and merge the results.

    This avoids scanning rows that the caller may not see. seen: the visibility condition.
    """
    rest = Conditions(tuple(term for term in conditions.terms if term != seen), conditions.values)
    rows: dict[str, Row] = {}
    for name in seen.on:
        for value in conditions.values[f"seen_{name}"]:
            part = match_columns({name: value}, "seen")
            rows |= {row["id"]: row for row in _read(c, page_spec, rest & part, ScanPlan(part.terms[0]))}
    time, descending = _get_time_columns(page_spec.table), page_spec.keys[0][1]
    return sorted(rows.values(), key=lambda row: [row[name] for name in time], reverse=descending)[: page_spec.limit]


def _read(c: Connection, page_spec: _Page, conditions: Conditions, start: ScanPlan) -> list[Row]:
    values, nulls = {**conditions.values, "limit": page_spec.limit}, None
    if page_spec.after is not None:
        values |= {f"after_{name}": page_spec.after[name] for name, _ in page_spec.keys}
        nulls = tuple(page_spec.after[name] is None for name, _ in page_spec.keys)
    limited, dialect = page_spec.limit is not None, c.dialect.name
    statement = _build_statement(
        page_spec.table, conditions.terms, start, tuple(page_spec.keys), nulls, limited, dialect
    )
    return run(c, statement, values).mappings()


# -- statements ----------------------------------------------------------------------------------------------------

_Columns = Callable[[str], Any]
"""A function that returns the SQL expression for a column name."""


@lru_cache(1024)
def _build_statement(
    table: sa.Table,
    terms: tuple[Term, ...],
    start: ScanPlan,
    keys: paging.Keys,
    nulls: tuple[bool, ...] | None,
    limited: bool,
    dialect: str,
) -> sa.Select[Any]:
    """Build the SELECT for one page; the result is cached.

    nulls: for each sort key, whether it is NULL in the marker row; None for the first page.
    """
    plain: _Columns = table.c.__getitem__
    # SQLite has no statistics of single values, and would use an index of any other condition.
    other: _Columns = (lambda name: paging.bypass_index(table.c[name])) if dialect == "sqlite" else plain
    where = [_build_clause(table, term, other) for term in terms if term != start.term]
    if start.term is not None:
        start_clause = _build_clause(table, start.term, plain)
        ids = sa.union_all(*_select_ids(table, start.term)).subquery()
        where.append(table.c.id.in_(sa.select(*ids.c)) if start.few else start_clause)
    columns = {name: (other if start.few else plain)(name) for name, _ in keys}
    never_null = next((term.on for term in terms if term.kind == "set"), "")
    if nulls is not None:
        where.append(_build_marker_clause(table, columns, keys, nulls, never_null, "" if start.few else dialect))
    statement = paging.add_order_by(sa.select(table).where(*where), columns, keys, never_null=never_null)
    index = _choose_index(table, start, keys)
    if dialect in ("mysql", "mariadb") and index:
        statement = statement.with_hint(table, f"FORCE INDEX ({index})")
    return statement.limit(sa.bindparam("limit", type_=sa.Integer)) if limited else statement


def _choose_index(table: sa.Table, start: ScanPlan, keys: paging.Keys) -> str | None:
    """Return the name of the index to force for a page on MySQL and MariaDB, whose planners choose badly."""
    column = "id" if start.few else start.term.on if start.term else keys[0][0]
    if column == "id":
        return "PRIMARY"
    return _format_index_name(table, column) if column in _get_indexed_columns(table) else None


def _select_ids(table: sa.Table, term: Term) -> list[sa.Select[Any]]:
    """Return SELECTs for the ids that match a term. Each reads one index, and their results may overlap."""
    if term.kind == "ids":
        return [term.on]
    ids = sa.select(table.c.id).correlate(None)
    if term.kind == "any":
        return [ids.where(_build_visibility_clause(table.c[name], name)) for name in term.on]
    return [ids.where(_build_clause(table, term, table.c.__getitem__))]


def _build_clause(table: sa.Table, term: Term, column: _Columns) -> Any:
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
            return sa.or_(*(_build_match_clause(column(name), expected) for name, expected in on))
        case "any":
            return sa.or_(*(_build_visibility_clause(column(name), name) for name in on))
        case "ids":
            (key,) = on.selected_columns
            return sa.exists(on.where(key == table.c.id).correlate(table))
        case _:
            return on


def _build_visibility_clause(column: Any, name: str) -> sa.ColumnElement[bool]:
    clause: sa.ColumnElement[bool] = column.in_(sa.bindparam(f"seen_{name}", type_=column.type, expanding=True))
    return clause


def _build_match_clause(column: Any, value: Any) -> sa.ColumnElement[bool]:
    clause: sa.ColumnElement[bool] = column.in_(value) if isinstance(value, sa.Select) else column == value
    return clause


def _build_marker_clause(
    table: sa.Table, columns: Mapping[str, Any], keys: paging.Keys, nulls: Sequence[bool], never_null: str, dialect: str
) -> sa.ColumnElement[bool]:
    """Return the SQL condition for rows after the marker. `dialect` is "" if no index provides the order."""
    values = [
        None if null else sa.bindparam(f"after_{name}", type_=table.c[name].type)
        for (name, _), null in zip(keys, nulls, strict=True)
    ]
    descending = keys[0][1]
    in_index = keys[-1][1] == descending and (_is_by_time(table, keys) or _is_by_time(table, keys[1:]))
    if not (dialect and in_index) or any(nulls):
        return paging.build_after_condition(columns, keys, values, never_null=never_null)
    beyond = paging.build_range_condition(
        [columns[name] for name, _ in keys], values, descending=descending, dialect=dialect
    )
    return sa.and_(beyond, columns["id"] != values[-1])


@lru_cache(256)
def _build_term_counts(table: sa.Table, terms: tuple[Term, ...], dialect: str) -> sa.Select[Any]:
    """Build a SELECT that counts the rows matching each term, up to the bind parameter `most`."""
    most = sa.bindparam("most", type_=sa.Integer)
    # ORDER BY makes PostgreSQL use the index; otherwise it would scan the table until it reaches the limit.
    in_time = [table.c[name] for name in _get_time_columns(table)] if dialect == "postgresql" else []

    def count_term(term: Term) -> Any:
        id_selects = (
            select if term.kind == "ids" else select.order_by(*in_time) for select in _select_ids(table, term)
        )
        numbers = (sa.select(sa.func.count()).select_from(select.limit(most).subquery()) for select in id_selects)
        return reduce(add, (select.scalar_subquery() for select in numbers))

    return sa.select(*map(count_term, terms))


@lru_cache(256)
def _build_select_one(table: sa.Table, terms: tuple[Term, ...], lock: bool) -> sa.Select[Any]:
    where = [_build_clause(table, term, table.c.__getitem__) for term in terms]
    statement = sa.select(table).where(table.c.id == sa.bindparam("key", type_=sa.String), *where)
    return statement.with_for_update() if lock else statement


@lru_cache(256)
def _build_count(table: sa.Table, terms: tuple[Term, ...]) -> sa.Select[Any]:
    where = [_build_clause(table, term, table.c.__getitem__) for term in terms]
    return sa.select(sa.func.count()).select_from(table).where(*where)
