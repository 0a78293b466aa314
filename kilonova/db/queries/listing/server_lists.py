"""Server lists of one cell, with filters, sorting and paging.

A query reads about as many servers as it returns: `server_search` chooses the index to scan, and a page begins at the
marker's position in that index. The statement for each combination of filters is built once and cached.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from functools import cmp_to_key, lru_cache
from typing import Any, Final

import sqlalchemy as sa

from kilonova.core import states
from kilonova.core.data_classes import dataclass
from kilonova.core.server import Server
from kilonova.db.cell_schema import instances
from kilonova.db.queries.listing import server_filters
from kilonova.db.queries.listing.server_filters import (
    ServerFilter,
    Term,
    Terms,
    build_condition,
    get_unindexed_columns,
    to_parameters,
)
from kilonova.db.queries.listing.server_search import (
    MATCHED_IDS,
    ScanPlan,
    build_deleted_condition,
    choose_plan,
    select_ids,
)
from kilonova.db.queries.servers import COLUMNS, from_row
from kilonova.sql import paging
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

_I: Final = instances.c


@dataclass(frozen=True, slots=True)
class Order:
    """The sort order of a server list. keys: (column, descending), most significant first.

    Ties are sorted by creation time, in the direction of the first key.
    """

    keys: tuple[tuple[str, bool], ...] = (("created_at", True),)

    @property
    def all_keys(self) -> tuple[tuple[str, bool], ...]:
        """The sort keys plus the tie-breakers created_at and id. The uuid only breaks ties between cells."""
        given, descending = dict(self.keys), self.keys[0][1]
        return (*self.keys, *((name, descending) for name in ("created_at", "id") if name not in given))

    def sorted(self, servers: Iterable[Server]) -> list[Server]:
        """Return the servers in this order."""
        return sorted(servers, key=cmp_to_key(self.compare))

    def compare(self, left: Server, right: Server) -> int:
        """Return a negative number if `left` sorts first, a positive number if `right` does, and 0 if equal."""
        for name, descending in (*self.all_keys, ("uuid", False)):
            left_value, right_value = getattr(left, name), getattr(right, name)
            if left_value == right_value:
                continue
            less = right_value is not None and (left_value is None or left_value < right_value)
            return (1 if less else -1) if descending else (-1 if less else 1)
        return 0


def list_page(
    database: Database, filters: ServerFilter, order: Order, limit: int, marker: Server | None = None
) -> list[Server]:
    """Return up to `limit` matching servers after the marker. Raises SearchTooWide."""
    with database.read() as connection:
        lists = [
            _read_page(connection, terms, deleted, order, limit, marker)
            for deleted, terms in _split_by_deleted(filters, database.dialect)
        ]
    return lists[0] if len(lists) == 1 else order.sorted(server for servers in lists for server in servers)[:limit]


_SOFT_DELETED: Final = Term("is", "vm_state"), (states.SOFT_DELETED,)


def _split_by_deleted(filters: ServerFilter, dialect: str) -> Iterator[tuple[bool, Terms]]:
    """Split a filter into separate queries for deleted and non-deleted servers. Yields (deleted, terms)."""
    terms = server_filters.to_terms(filters, dialect)
    if filters.deleted is not False:
        yield True, terms
    if not filters.deleted:
        yield False, terms
    elif filters.soft_deleted and terms.get(_SOFT_DELETED[0], _SOFT_DELETED[1]) == _SOFT_DELETED[1]:
        yield False, dict([*terms.items(), _SOFT_DELETED])


def _read_page(
    connection: Connection, conditions: Terms, deleted: bool, order: Order, limit: int, marker: Server | None
) -> list[Server]:
    servers: list[Server] = []
    parts = _split_by_nulls(Order(tuple(key for key in order.all_keys if Term("is", key[0]) not in conditions)))
    if marker is not None:
        parts = parts[next(place for place, (within, _) in enumerate(parts) if _is_in(marker, within)) :]
    for within, part in parts:
        servers += _read(connection, conditions | within, deleted, part, limit - len(servers), marker)
        if len(servers) == limit:
            break
        marker = None
    return servers


def _split_by_nulls(order: Order) -> list[tuple[Terms, Order]]:
    """Split a list into the servers whose first sort key is NULL and the rest, in result order.

    Databases sort NULL differently, and comparisons with it are never true.
    """
    (name, descending), *rest = order.all_keys
    if not _I[name].nullable:
        return [({}, order)]
    having: tuple[Terms, Order] = ({Term("set", name): ()}, order)
    without = [({Term("unset", name): ()} | within, part) for within, part in _split_by_nulls(Order(tuple(rest)))]
    return [having, *without] if descending else [*without, having]


def _is_in(marker: Server, within: Terms) -> bool:
    return all((getattr(marker, term.on) is None) == (term.kind == "unset") for term in within)


def _read(
    connection: Connection, conditions: Terms, deleted: bool, order: Order, limit: int, marker: Server | None
) -> list[Server]:
    keys = order.all_keys
    by_time = keys[0][0] == "created_at" and _has_index(keys)
    start, conditions = choose_plan(connection, conditions, deleted=deleted, by_time=by_time, limit=limit)
    values = to_parameters(conditions) | {"limit": limit}
    nulls = None
    if marker is not None:
        values |= {f"marker_{name}": getattr(marker, name) for name, _ in keys} | {"limit": limit + 1}
        nulls = tuple(getattr(marker, name) is None for name, _ in keys)
    statement = _build_statement(tuple(conditions), deleted, start, keys, nulls, connection.dialect.name)
    servers = [from_row(row) for row in connection.execute(statement, values)]
    if marker is not None and servers and _is_before(servers[0], marker, keys):
        del servers[0]
    return servers[:limit]


def _is_before(server: Server, marker: Server, keys: paging.Keys) -> bool:
    """Return whether a server ties with the paging marker on all sort keys and has a uuid up to the marker's."""
    return server.uuid <= marker.uuid and all(getattr(server, name) == getattr(marker, name) for name, _ in keys)


def _has_index(keys: paging.Keys) -> bool:
    """Return whether an index provides this order: at most one key, then creation time in the same direction."""
    descending = keys[0][1]
    return len(keys) <= 3 and tuple(keys[-2:]) == (("created_at", descending), ("id", descending))


# -- SQL -----------------------------------------------------------------------------------------------------------


@lru_cache(256)
def _build_statement(
    conditions: tuple[Term, ...],
    deleted: bool,
    start: ScanPlan,
    keys: paging.Keys,
    nulls: tuple[bool, ...] | None,
    dialect: str,
) -> sa.Select[Any]:
    """Build the SELECT for one page of a server list.

    nulls: for each sort key, whether the marker's value is NULL; None for the first page.
    """
    if start.few:
        return _build_sorting_statement(conditions, deleted, start, keys, nulls, dialect)
    index = start.term.on if start.term else keys[0][0]
    other = get_unindexed_columns(dialect)
    where = [build_condition(term, _I.__getitem__ if term.on == index else other, dialect) for term in conditions]
    if nulls is not None:
        where.append(_build_marker_condition(_I, keys, nulls, dialect))
    statement = paging.add_order_by(_select_servers(COLUMNS, deleted, where), _I, keys, never_null=keys[0][0])
    if dialect in ("mysql", "mariadb") and _has_index(keys):
        statement = statement.with_hint(instances, f"FORCE INDEX (instances_deleted_{index})")
    return statement


def _build_sorting_statement(
    conditions: tuple[Term, ...],
    deleted: bool,
    start: ScanPlan,
    keys: paging.Keys,
    nulls: tuple[bool, ...] | None,
    dialect: str,
) -> sa.Select[Any]:
    """Build a SELECT that sorts the ids of the few servers matching a filter, then reads the page's rows."""
    other = get_unindexed_columns(dialect)
    columns = {name: other(name) for name, _ in keys}
    where = [build_condition(term, other, dialect) for term in conditions if term != start.term]
    if start.term == MATCHED_IDS:
        where.append(build_condition(MATCHED_IDS, _I.__getitem__, dialect))
    elif start.term:
        where.append(_I.id.in_(select_ids(start.term, deleted, dialect)))
    if nulls is not None:
        where.append(_build_marker_condition(columns, keys, nulls, dialect))
    ids = paging.add_order_by(_select_servers([_I.id], deleted, where), columns, keys, never_null=keys[0][0])
    if dialect in ("mysql", "mariadb"):
        ids = ids.with_hint(instances, "FORCE INDEX (PRIMARY)")
    page_ids = ids.subquery()
    page = sa.select(*COLUMNS).join(page_ids, page_ids.c.id == _I.id)
    return paging.add_order_by(page, columns, keys, never_null=keys[0][0])


def _select_servers(columns: Sequence[sa.ColumnElement[Any]], deleted: bool, where: list[Any]) -> sa.Select[Any]:
    limit = sa.bindparam("limit", type_=sa.Integer)
    return sa.select(*columns).where(build_deleted_condition(deleted), _I.hidden == sa.false(), *where).limit(limit)


def _build_marker_condition(
    columns: Any, keys: paging.Keys, nulls: tuple[bool, ...], dialect: str
) -> sa.ColumnElement[bool]:
    values = [
        None if null else sa.bindparam(f"marker_{name}", type_=_I[name].type)
        for (name, _), null in zip(keys, nulls, strict=True)
    ]
    if _has_index(keys):
        return paging.build_range_condition(
            [columns[name] for name, _ in keys], values, descending=keys[0][1], dialect=dialect
        )
    return paging.build_after_condition(columns, keys, values, including=True, never_null=keys[0][0])
