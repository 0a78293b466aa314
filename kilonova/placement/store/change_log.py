"""The change log: a table of the resource providers that each transaction changed, for updating caches.

The log is split into 64 partitions, called slots, each with a revision counter (the table `change_heads`). A connection
always writes to the same slot.

As its last statement, a transaction increments the slot's counter and appends its changes under the new revision. The
counter's row lock makes the transactions of a slot commit in revision order. So a reader that remembers the revision of
each slot cannot miss a transaction that commits late.

Readers poll the sum of all counters with one cheap query, and read the log only if the sum has changed. Old log entries
are deleted; a reader that still needs them reloads all providers.
"""

from __future__ import annotations

import enum
from collections.abc import Iterable, Mapping

import sqlalchemy as sa

from kilonova.core import ids
from kilonova.core.data_classes import dataclass
from kilonova.placement.store.schema import change_heads, changes
from kilonova.sql.connection import Connection

SLOTS = 64
KEPT_REVISIONS = 2000
"""Revisions to keep in each slot."""

NAMES_ID = 0
"""The provider id in entries for changed names (traits, resource classes, consumer types)."""

_PRUNE_EVERY = 500  # transactions of a connection


class ChangeKind(enum.IntEnum):
    """The kind of a logged change, which tells readers which cached data to reload.

    USAGE: a provider's used amounts and generation. PROVIDER: the whole provider. NAMES: the names of traits, resource
    classes and consumer types.
    """

    USAGE = 1
    PROVIDER = 2
    NAMES = 3


@dataclass(frozen=True, slots=True)
class Delta:
    """The provider changes logged since a reader last read the change log.

    revisions: the current revision of each slot (partition) of the log.

    complete: False if the reader must reload everything, because log entries were deleted or the database was restored
    from a backup.
    """

    revisions: dict[int, int]
    touched: dict[int, ChangeKind]
    complete: bool


_TOTAL = sa.select(sa.func.sum(change_heads.c.revision))
_REVISIONS = sa.select(change_heads.c.slot, change_heads.c.revision)
_ADVANCE = (
    sa.update(change_heads).where(change_heads.c.slot == sa.bindparam("s")).values(revision=change_heads.c.revision + 1)
)
_APPEND = sa.insert(changes).from_select(
    ["slot", "revision", "position", "provider_id", "what"],
    sa.select(
        change_heads.c.slot,
        change_heads.c.revision,
        sa.bindparam("n", type_=sa.Integer),
        sa.bindparam("p", type_=sa.Integer),
        sa.bindparam("w", type_=sa.SmallInteger),
    ).where(change_heads.c.slot == sa.bindparam("s")),
)
_PRUNE = sa.delete(changes).where(
    changes.c.slot == sa.bindparam("s"),
    changes.c.revision
    <= sa.select(change_heads.c.revision).where(change_heads.c.slot == sa.bindparam("s")).scalar_subquery()
    - sa.bindparam("k", type_=sa.Integer),
)
_SINCE = sa.select(changes.c.revision, changes.c.provider_id, changes.c.what).where(
    changes.c.slot == sa.bindparam("s"), changes.c.revision > sa.bindparam("r")
)


def create_counters(connection: Connection) -> None:
    """Insert the change log's revision counters, one per slot (log partition), into a new database."""
    connection.execute(sa.insert(change_heads), [{"slot": slot, "revision": 0} for slot in range(SLOTS)])


def append(connection: Connection, touched: Mapping[int, ChangeKind], *, keep: int = KEPT_REVISIONS) -> int:
    """Append the providers that a transaction changed to the change log, just before the commit.

    Returns the number of the slot (log partition) used, which stays locked until the commit. keep: the number of
    revisions that remain when the slot is pruned.
    """
    info = connection.info
    slot = info.get("slot")
    if slot is None:
        slot = info["slot"] = ids.random_index(SLOTS)
        info["until_prune"] = ids.random_index(_PRUNE_EVERY)
    connection.execute(_ADVANCE, {"s": slot})
    rows = [
        {"s": slot, "n": n, "p": provider_id, "w": int(kind)} for n, (provider_id, kind) in enumerate(touched.items())
    ]
    connection.execute(_APPEND, rows if len(rows) > 1 else rows[0])
    info["until_prune"] -= 1
    if info["until_prune"] <= 0:
        info["until_prune"] = _PRUNE_EVERY
        connection.execute(_PRUNE, {"s": slot, "k": keep})
    return int(slot)


def read_total(connection: Connection) -> int:
    """Return the sum of all revision counters, which is the number of transactions logged so far."""
    return int(connection.execute(_TOTAL).scalar_one() or 0)


def read_revisions(connection: Connection) -> dict[int, int]:
    """Return the current revision of each slot (partition) of the change log, read in one statement."""
    return {row.slot: row.revision for row in connection.execute(_REVISIONS)}


def read_since(connection: Connection, position: Mapping[int, int]) -> Delta:
    """Read the changes since `position`, an earlier result of `read_revisions`."""
    current = read_revisions(connection)
    touched: dict[int, ChangeKind] = {}
    complete = True
    for slot, revision in current.items():
        before = position.get(slot, 0)
        if revision == before:
            continue
        seen = set()
        for at, provider_id, kind in connection.execute(_SINCE, {"s": slot, "r": before}):
            seen.add(at)
            _merge(touched, provider_id, ChangeKind(kind))
        complete = complete and revision > before and all(at in seen for at in range(before + 1, revision + 1))
    return Delta(current, touched, complete)


def merge_changes(parts: Iterable[Mapping[int, ChangeKind]]) -> dict[int, ChangeKind]:
    """Combine the changes of several transactions."""
    touched: dict[int, ChangeKind] = {}
    for part in parts:
        for provider_id, kind in part.items():
            _merge(touched, provider_id, kind)
    return touched


def _merge(touched: dict[int, ChangeKind], provider_id: int, kind: ChangeKind) -> None:
    if kind > touched.get(provider_id, 0):
        touched[provider_id] = kind
