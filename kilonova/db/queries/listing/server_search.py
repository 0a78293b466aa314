"""A query planner for server lists: it counts each filter's matches to choose which index to scan.

There are two plans. One reads servers in sort order until the page is full. The other reads all servers that match one
filter and sorts them, which is better if few servers match.

The database cannot make this choice. SQLite has no per-value statistics, and no database has statistics for patterns,
tags and addresses.
"""

from __future__ import annotations

from functools import lru_cache
from typing import Any, Final, NamedTuple

import sqlalchemy as sa

from kilonova.core import regex
from kilonova.core.errors import Invalid
from kilonova.db.cell_schema import instance_addresses, instances
from kilonova.db.cell_schema.server_indexes import INDEXED, INDEXED_FOR_DELETED
from kilonova.db.queries.listing.server_filters import (
    Term,
    Terms,
    build_condition,
    build_related_condition,
    build_time_condition,
    get_unindexed_columns,
    to_parameters,
    to_text,
)
from kilonova.sql.connection import Connection

MAX_SORTED: Final = 1000
"""A filter's matches are read and sorted if there are at most this many, or at most five times the page size."""
MAX_SEARCHED: Final = 250_000
"""The maximum number of servers against which a pattern is matched."""
MATCHED_IDS: Final = Term("among", "id")
"""The term that replaces a pattern with the ids of the servers that match it."""

_I = instances.c
_LOW_CARDINALITY: Final = ("vm_state", "project_id")
"""Columns whose values many servers share, the most common last."""
_PATTERNS: Final = frozenset(("contains", "like", "matches", "address_contains", "address_matches"))
_INDEXED: Final = {False: frozenset(INDEXED), True: frozenset(INDEXED_FOR_DELETED)}


class SearchTooWide(Invalid):
    """A pattern filter would have to be matched against too many servers."""

    code = "search_too_wide"
    message = "A pattern is searched for among at most {most} servers. Add a filter that fewer servers match."


class ScanPlan(NamedTuple):
    """The query plan for a server list: which index to scan.

    term: the filter whose index is scanned; None to scan the index of the sort key.
    few: True to read all servers that match the filter and sort them; False to read them by creation time until the
        page is full.
    """

    term: Term | None = None
    few: bool = False


def choose_plan(
    connection: Connection, conditions: Terms, *, deleted: bool, by_time: bool, limit: int
) -> tuple[ScanPlan, Terms]:
    """Choose the index to scan for a server list, and return that plan with the filter conditions to use.

    In these conditions, a pattern may be replaced by the ids of the servers that match it. by_time: the list is sorted
    by creation time. Raises SearchTooWide if a pattern would have to be tested against too many servers.
    """
    if any(term.kind.endswith("complex") for term in conditions):
        return _match_in_python(connection, conditions, deleted)
    options = tuple(term for term in conditions if _has_index(term, deleted))
    ranges = [term for term in options if by_time and term.kind in ("is", "unset")]
    patterns = [term for term in conditions if term.kind in _PATTERNS]
    if len(options) == len(ranges) < 2 and not patterns:
        return ScanPlan(ranges[0] if ranges else None), conditions
    threshold = max(MAX_SORTED, 5 * limit)
    if options:
        values = to_parameters(conditions) | {"most": threshold + 1}
        counts = connection.execute(_select_counts(options, deleted, connection.dialect.name), values).one()
        count, term = min(zip(counts, options, strict=True))
        if count <= threshold:
            return ScanPlan(term, few=term not in ranges), conditions
    for term in patterns:
        matched_ids = _search(connection, term, conditions, deleted)
        if matched_ids is not None:
            rest = {other: values for other, values in conditions.items() if other != term}
            return ScanPlan(MATCHED_IDS, few=True), rest | {MATCHED_IDS: (matched_ids,)}
    return ScanPlan(min(ranges, key=_rank_by_frequency) if ranges else None), conditions


def _match_in_python(connection: Connection, conditions: Terms, deleted: bool) -> tuple[ScanPlan, Terms]:
    """Replace the patterns that a database server cannot evaluate by the ids of the servers that match them."""
    dialect = connection.dialect.name
    patterns = {term: values[-1] for term, values in conditions.items() if term.kind.endswith("complex")}
    rest = {term: values for term, values in conditions.items() if term not in patterns}
    matches = []
    for term, pattern in patterns.items():
        statement = _select_texts(term, tuple(rest), deleted, dialect)
        rows = connection.execute(statement, to_parameters(rest) | {"most": MAX_SEARCHED + 1}).all()
        if len(rows) > MAX_SEARCHED:
            raise SearchTooWide(most=MAX_SEARCHED)
        matches.append({server_id for server_id, text in rows if regex.sql_regexp(pattern, text)})
    ids = sorted(set.intersection(*matches))
    if dialect == "postgresql" and len(ids) > MAX_SORTED:  # a statement has at most 65,535 parameters
        return ScanPlan(), rest | {Term("listed", "id"): ("{" + ",".join(map(str, ids)) + "}",)}
    return ScanPlan(MATCHED_IDS, few=True), rest | {MATCHED_IDS: (ids,)}


def _has_index(term: Term, deleted: bool) -> bool:
    """Return whether an index can find the servers that match this term."""
    if term.kind in ("is", "among", "set", "unset"):
        return term.on in _INDEXED[deleted]
    return term.kind in ("tagged", "address_is", "changed")


def _rank_by_frequency(term: Term) -> int:
    return _LOW_CARDINALITY.index(term.on) + 1 if term.on in _LOW_CARDINALITY else 0


def _search(connection: Connection, term: Term, conditions: Terms, deleted: bool) -> list[int] | None:
    """Return the ids of the servers that match a pattern, or None if there are more than MAX_SORTED."""
    project, dialect, values = Term("is", "project_id"), connection.dialect.name, to_parameters(conditions)
    within = project if project in conditions else None
    if (connection.execute(_NEWEST).scalar() or 0) > MAX_SEARCHED:  # or there cannot be too many
        beyond = _select_excess(within, deleted, dialect)
        if connection.execute(beyond, values | {"most": MAX_SEARCHED}).first() is not None:
            raise SearchTooWide(most=MAX_SEARCHED)
    search = _select_matching(term, within, deleted, dialect)
    matched_ids = list(connection.execute(search, values | {"most": MAX_SORTED + 1}).scalars())
    return matched_ids if len(matched_ids) <= MAX_SORTED else None


# -- SQL -----------------------------------------------------------------------------------------------------------


def select_ids(term: Term, deleted: bool, dialect: str, *more: sa.ColumnElement[bool]) -> sa.Select[Any]:
    """Build a SELECT of the ids of servers that match one filter condition (`term`).

    more: additional SQL conditions that are cheaper to evaluate.
    """
    servers = sa.select(_I.id).where(build_deleted_condition(deleted), *more)
    if term.kind == "changed":
        changed = servers.where(build_time_condition(term, _I.updated_at))
        never_changed = servers.where(_I.updated_at.is_(None), build_time_condition(term, _I.created_at))
        return sa.select(sa.union_all(changed, never_changed).subquery().c.id)
    if term.on in _I:
        return servers.where(build_condition(term, _I.__getitem__, dialect))
    # A join might read all servers, but a subquery looks each one up.
    owner, row_condition = build_related_condition(term, dialect)
    matches = sa.select(servers.where(_I.uuid == owner).scalar_subquery().label("id")).where(row_condition).subquery()
    return sa.select(matches.c.id).where(matches.c.id.is_not(None))


def build_deleted_condition(deleted: bool) -> sa.ColumnElement[bool]:
    """Build the SQL condition that selects deleted servers if `deleted` is true, otherwise non-deleted ones."""
    return _I.deleted == (sa.true() if deleted else sa.false())


_NEWEST = sa.select(sa.func.max(_I.id))


def _select_count(query: sa.Select[Any]) -> sa.Select[Any]:
    most = sa.bindparam("most", type_=sa.Integer)
    return sa.select(sa.func.count()).select_from(query.limit(most).subquery())


@lru_cache(256)
def _select_counts(terms: tuple[Term, ...], deleted: bool, dialect: str) -> sa.Select[Any]:
    return sa.select(*[_select_count(select_ids(term, deleted, dialect)).scalar_subquery() for term in terms])


@lru_cache(64)
def _select_texts(term: Term, conditions: tuple[Term, ...], deleted: bool, dialect: str) -> sa.Select[Any]:
    """Build a SELECT of (id, text to match against the term's pattern) for the servers that meet the conditions."""
    where = [build_condition(other, _I.__getitem__, dialect) for other in conditions]
    if term.on in _I:
        query = sa.select(_I.id, to_text(_I[term.on]))
    else:
        addresses = instance_addresses.alias().c  # the conditions may have a subquery of this table
        query = sa.select(_I.id, addresses.address).where(addresses.instance_uuid == _I.uuid)
        where.append(addresses.version == int(term.on))
    return query.where(build_deleted_condition(deleted), *where).limit(sa.bindparam("most", type_=sa.Integer))


@lru_cache(16)
def _select_excess(within: Term | None, deleted: bool, dialect: str) -> sa.Select[Any]:
    """Build a SELECT that returns a row only if the number of servers to search exceeds the bind parameter `most`."""
    servers = (
        select_ids(within, deleted, dialect) if within else sa.select(_I.id).where(build_deleted_condition(deleted))
    )
    return servers.limit(1).offset(sa.bindparam("most", type_=sa.Integer))


@lru_cache(256)
def _select_matching(term: Term, within: Term | None, deleted: bool, dialect: str) -> sa.Select[Any]:
    """Build a SELECT of the ids that match a pattern. It reads the column's index, which includes the project."""
    query = select_ids(
        term, deleted, dialect, *([build_condition(within, get_unindexed_columns(dialect), dialect)] if within else [])
    )
    return query.limit(sa.bindparam("most", type_=sa.Integer))
