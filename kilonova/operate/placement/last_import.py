"""Records the objects of the last Placement import, so that the next can delete those gone from the source.

The table is created by the first import. It has no alembic revision, because the service does not use it.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

import sqlalchemy as sa

from kilonova.core.data_classes import dataclass
from kilonova.sql import migrate
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database
from kilonova.sql.types import new_metadata

_metadata = new_metadata()
_import_marks = sa.Table(
    "import_marks",
    _metadata,
    sa.Column("kind", sa.String(16), primary_key=True),
    sa.Column("name", sa.String(255), primary_key=True),
)
_TRANSACTIONS: Final = "transactions"
_ALL = sa.select(_import_marks.c.kind, _import_marks.c.name)
_ADD = sa.insert(_import_marks)
_DROP = sa.delete(_import_marks).where(
    _import_marks.c.kind == sa.bindparam("k"), _import_marks.c.name == sa.bindparam("n")
)


@dataclass(frozen=True)
class ImportRecord:
    """A record of the last Placement import: the objects that it created, and the database's state after it.

    names: the imported objects by kind; names for `class` and `trait`, uuids for `provider`.
    transactions: Placement's count of write transactions right after the import. A higher count now means that
        something else has changed the database.
    """

    names: dict[str, set[str]]
    transactions: int | None


def prepare(database: Database) -> None:
    """Create the table `import_marks` if it does not exist."""
    migrate.create_missing(database, _metadata)


def exists(database: Database) -> bool:
    """Return whether the table `import_marks` exists."""
    with database.connect_for_inspection() as connection:
        return sa.inspect(connection).has_table(_import_marks.name)


def load(connection: Connection) -> ImportRecord:
    """Load the record of the last import."""
    names: dict[str, set[str]] = {}
    for kind, name in connection.execute(_ALL):
        names.setdefault(kind, set()).add(name)
    counts = names.pop(_TRANSACTIONS, None)
    return ImportRecord(names, int(counts.pop()) if counts else None)


def save(connection: Connection, old: ImportRecord, names: dict[str, Iterable[str]], transactions: int) -> None:
    """Store the record of this import, writing only the differences from the `old` record."""
    before = {(kind, name) for kind, known in old.names.items() for name in known}
    if old.transactions is not None:
        before.add((_TRANSACTIONS, str(old.transactions)))
    now = {(kind, name) for kind, known in names.items() for name in known} | {(_TRANSACTIONS, str(transactions))}
    if removed := sorted(before - now):
        connection.execute(_DROP, [{"k": kind, "n": name} for kind, name in removed])
    if new := sorted(now - before):
        connection.execute(_ADD, [{"kind": kind, "name": name} for kind, name in new])
