"""Writes a Placement import to the local database, and imports resource classes, traits and consumer types."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import field
from typing import Any, Final

import sqlalchemy as sa

from kilonova.core.data_classes import dataclass
from kilonova.operate.placement import import_source
from kilonova.operate.placement.import_source import ImportSource
from kilonova.placement.store.change_log import ChangeKind
from kilonova.placement.store.name_tables import is_custom
from kilonova.placement.store.schema import allocations as allocation_rows
from kilonova.placement.store.schema import consumer_types, inventories, provider_traits, resource_classes, traits
from kilonova.placement.store.transactions import Transaction
from kilonova.sql.connection import Connection

TABLES: Final = {"class": resource_classes, "trait": traits, "type": consumer_types}
_REFERENCES: Final = {
    "class": (inventories.c.class_id, allocation_rows.c.class_id),
    "trait": (provider_traits.c.trait_id,),
}
_UNUSED: Final = {
    kind: sa.select(TABLES[kind].c.id).where(
        TABLES[kind].c.name == sa.bindparam("n"),
        *(~sa.exists().where(reference == TABLES[kind].c.id) for reference in references),
    )
    for kind, references in _REFERENCES.items()
}
_SET_TIMES: Final = {
    kind: sa.update(table)
    .where(table.c.name == sa.bindparam("n"))
    .values(created_at=sa.bindparam("c"), updated_at=sa.bindparam("u"))
    for kind, table in TABLES.items()
}
_DELETE: Final = {kind: sa.delete(TABLES[kind]).where(TABLES[kind].c.id == sa.bindparam("i")) for kind in _REFERENCES}


@dataclass
class ImportTarget:
    """The local side of a Placement import: its transaction, and counts of the written rows.

    ids: local ids by kind (class, trait, type) and name.
    done: number of rows by (table, action).
    """

    transaction: Transaction
    ids: dict[str, dict[str, int]] = field(default_factory=dict)
    done: Counter[tuple[str, str]] = field(default_factory=Counter)

    @property
    def connection(self) -> Connection:
        """The transaction's connection."""
        return self.transaction.connection

    def write(self, statement: sa.Executable, rows: Sequence[Mapping[str, Any]], table: str, action: str) -> None:
        """Execute a statement once per row, and count the rows under (`table`, `action`) for the report."""
        if rows:
            self.connection.execute(statement, rows)
            self.done[table, action] += len(rows)

    def touch(self, provider_ids: Iterable[int], kind: ChangeKind = ChangeKind.PROVIDER) -> None:
        """Add these resource providers to Placement's change log, so that cached copies of them are reloaded."""
        for provider_id in provider_ids:
            self.transaction.touch(provider_id, kind)


def sync_names(target: ImportTarget, source: ImportSource) -> None:
    """Create all resource classes, traits and consumer types of the source, with its timestamps, and load their ids."""
    for kind, table in TABLES.items():
        current = {row.name: (row.created_at, row.updated_at) for row in target.connection.execute(sa.select(table))}
        source_names = import_source.read_names(source, kind)
        rows = [{"name": name, **timestamps._asdict()} for name, timestamps in source_names if name not in current]
        target.write(sa.insert(table), rows, _LABELS[kind], "made")
        old = [{"n": name, "c": at[0], "u": at[1]} for name, at in source_names if current.get(name, at) != at]
        target.write(_SET_TIMES[kind], old, _LABELS[kind], "changed")
        if rows or old:
            target.transaction.touch_names()
        target.ids[kind] = {row.name: row.id for row in target.connection.execute(sa.select(table.c.name, table.c.id))}


def remove_names(target: ImportTarget, source: ImportSource, imported: Mapping[str, set[str]]) -> None:
    """Delete unused custom names that a previous import created and that the source no longer has."""
    for kind, statement in _UNUSED.items():
        source_names = {name for name, _ in import_source.read_names(source, kind)}
        removed = sorted(name for name in imported.get(kind, ()) if name not in source_names and is_custom(name))
        rows = [{"i": row.id} for name in removed if (row := target.connection.execute(statement, {"n": name}).first())]
        target.write(_DELETE[kind], rows, _LABELS[kind], "removed")
        if rows:
            target.transaction.touch_names()


_LABELS: Final = {"class": "resource classes", "trait": "traits", "type": "consumer types"}
