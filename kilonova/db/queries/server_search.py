"""Decides from which of its filters a server list starts to read, by counting.

A list can be read in its order until it is full, or by reading all servers that match one of its filters, and sorting
them. The latter is better if few servers match. SQLite has no statistics of single values to tell, and no database has
them for patterns, tags and addresses.
"""

from __future__ import annotations

from functools import lru_cache
from typing import Any, Final, NamedTuple

import sqlalchemy as sa

from kilonova.core.errors import Invalid
from kilonova.db.cell_schema import instances
from kilonova.db.cell_schema.server_indexes import INDEXED, OF_DELETED
from kilonova.db.queries.server_filters import Term, Terms, condition, in_time, on_related, parameters, unindexed
from kilonova.sql.connection import Connection

FEW: Final = 1000
"""So many servers are always read and sorted for a list, and five times as many as it returns."""
MOST_SEARCHED: Final = 250_000
"""Patterns are compared with the values of at most so many servers."""
FOUND: Final = Term("among", "id")
"""The condition in which the servers are that match a pattern."""

_I = instances.c
_LARGE: Final = ("vm_state", "project_id")
"""Columns whose values many servers share, the most common last."""
_PATTERNS: Final = frozenset(("contains", "matches", "address_contains", "address_matches"))
_INDEXED: Final = {False: frozenset(INDEXED), True: frozenset(OF_DELETED)}


class SearchTooWide(Invalid):
    """A pattern would have to be compared with too many values."""

    code = "search_too_wide"
    message = "A pattern is searched for among at most {most} servers. Add a filter that fewer servers match."


class Start(NamedTuple):
    """Where a list starts to read. term: the filter whose servers it reads; None: those with the next sort keys.

    few: all servers of the filter are read and sorted. Otherwise they are read in the order of time until the list is
    full.
    """

    term: Term | None = None
    few: bool = False


def choose(connection: Connection, wanted: Terms, *, deleted: bool, by_time: bool, limit: int) -> tuple[Start, Terms]:
    """Where to start, and the conditions, in which found servers may replace a pattern. Raises SearchTooWide.

    by_time: the list is sorted by time.
    """
    options = tuple(term for term in wanted if _has_index(term, deleted))
    ranges = [term for term in options if by_time and term.kind in ("is", "unset")]
    patterns = [term for term in wanted if term.kind in _PATTERNS]
    if len(options) == len(ranges) < 2 and not patterns:
        return Start(ranges[0] if ranges else None), wanted
    most = max(FEW, 5 * limit)
    if options:
        values = parameters(wanted) | {"most": most + 1}
        counts = connection.execute(_counts(options, deleted, connection.dialect.name), values).one()
        count, term = min(zip(counts, options, strict=True))
        if count <= most:
            return Start(term, few=term not in ranges), wanted
    for term in patterns:
        found = _search(connection, term, wanted, deleted)
        if found is not None:
            rest = {other: values for other, values in wanted.items() if other != term}
            return Start(FOUND, few=True), rest | {FOUND: (found,)}
    return Start(min(ranges, key=_commonness) if ranges else None), wanted


def _has_index(term: Term, deleted: bool) -> bool:
    """Return whether the servers that match a filter alone can be found by an index."""
    if term.kind in ("is", "among", "set", "unset"):
        return term.on in _INDEXED[deleted]
    return term.kind in ("tagged", "address_is", "changed")


def _commonness(term: Term) -> int:
    return _LARGE.index(term.on) + 1 if term.on in _LARGE else 0


def _search(connection: Connection, term: Term, wanted: Terms, deleted: bool) -> list[int] | None:
    """Return the ids of the servers that match a pattern; None if they are many."""
    project, dialect, values = Term("is", "project_id"), connection.dialect.name, parameters(wanted)
    within = project if project in wanted else None
    if (connection.execute(_NEWEST).scalar() or 0) > MOST_SEARCHED:  # or there cannot be too many
        beyond = _beyond(within, deleted, dialect)
        if connection.execute(beyond, values | {"most": MOST_SEARCHED}).first() is not None:
            raise SearchTooWide(most=MOST_SEARCHED)
    search = _matching(term, within, deleted, dialect)
    found = list(connection.execute(search, values | {"most": FEW + 1}).scalars())
    return found if len(found) <= FEW else None


# -- SQL -----------------------------------------------------------------------------------------------------------


def ids_of(term: Term, deleted: bool, dialect: str, *more: sa.ColumnElement[bool]) -> sa.Select[Any]:
    """Selects the ids of the servers that match one filter. more: conditions that cost less to check."""
    servers = sa.select(_I.id).where(is_deleted(deleted), *more)
    if term.kind == "changed":
        changed = servers.where(in_time(term, _I.updated_at))
        never_changed = servers.where(_I.updated_at.is_(None), in_time(term, _I.created_at))
        return sa.select(sa.union_all(changed, never_changed).subquery().c.id)
    if term.on in _I:
        return servers.where(condition(term, _I.__getitem__, dialect))
    # A join might read all servers, but a subquery looks each one up.
    owner, fits = on_related(term, dialect)
    found = sa.select(servers.where(_I.uuid == owner).scalar_subquery().label("id")).where(fits).subquery()
    return sa.select(found.c.id).where(found.c.id.is_not(None))


def is_deleted(deleted: bool) -> sa.ColumnElement[bool]:
    """Return the condition for deleted servers, or for the others."""
    return _I.deleted == (sa.true() if deleted else sa.false())


_NEWEST = sa.select(sa.func.max(_I.id))


def _count(found: sa.Select[Any]) -> sa.Select[Any]:
    most = sa.bindparam("most", type_=sa.Integer)
    return sa.select(sa.func.count()).select_from(found.limit(most).subquery())


@lru_cache(256)
def _counts(terms: tuple[Term, ...], deleted: bool, dialect: str) -> sa.Select[Any]:
    return sa.select(*[_count(ids_of(term, deleted, dialect)).scalar_subquery() for term in terms])


@lru_cache(16)
def _beyond(within: Term | None, deleted: bool, dialect: str) -> sa.Select[Any]:
    """Selects a server if there are more than `most`."""
    servers = ids_of(within, deleted, dialect) if within else sa.select(_I.id).where(is_deleted(deleted))
    return servers.limit(1).offset(sa.bindparam("most", type_=sa.Integer))


@lru_cache(256)
def _matching(term: Term, within: Term | None, deleted: bool, dialect: str) -> sa.Select[Any]:
    """Reads the index of the pattern's column, which has the project, too."""
    found = ids_of(term, deleted, dialect, *([condition(within, unindexed(dialect), dialect)] if within else []))
    return found.limit(sa.bindparam("most", type_=sa.Integer))
