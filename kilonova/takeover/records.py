"""The tables in which an import keeps its progress, and the data that only an export to Nova needs.

The first import creates them. They have no Alembic revision, because no service uses them.
"""

from __future__ import annotations

from typing import Any, Final

import sqlalchemy as sa

from kilonova.core import json
from kilonova.sql import migrate
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database
from kilonova.sql.types import LongText, Uuid, new_metadata

_metadata = new_metadata()
servers = sa.Table(
    "nova_import_servers",
    _metadata,
    sa.Column("id", sa.Integer, primary_key=True, autoincrement=False),
    sa.Column("instance_uuid", Uuid, nullable=False, unique=True),
    sa.Column("fingerprint", sa.String(32), nullable=False),  # of Nova's rows; empty if the next pass must check again
    sa.Column("kept", LongText, nullable=False),  # JSON
)
facts = sa.Table(
    "nova_import_facts",
    _metadata,
    sa.Column("name", sa.String(255), primary_key=True),
    sa.Column("value", LongText, nullable=False),  # JSON
)

SOURCES: Final = "sources"
"""In the API database: the locations of Nova's databases, that of the API database first."""
COMPARISON: Final = "comparison"
"""In the API database: the result of the latest comparison."""
PLACEMENT: Final = "placement"
"""In the API database: whether Placement is imported too."""
HOST_PREFIX: Final = "host "
"""In a cell, followed by the UUID of a compute node: its service's version and its rows of `pci_devices`."""
UNSERVED_NODES: Final = "unserved nodes"
"""In a cell: Nova's rows of the compute nodes that have another hypervisor."""
HOST_REPORT_PREFIX: Final = "report "
"""In the API database, followed by the UUID of Nova's cell and a host: the latest result of `import host` there."""
ORPHANS: Final = "orphans"
"""In the API database: the obstacles for rows without a server, as the latest pass has found them."""
LAST_REPORT: Final = "last report"
"""In the API database: what the latest pass has found, and the words of its command."""
LOCK: Final = "lock"
"""In a cell that is shared with Nova: its row is locked to change the copy or an owner."""

_READ = sa.select(facts.c.value).where(facts.c.name == sa.bindparam("b_name"))
_READ_MANY = sa.select(facts.c.value).where(facts.c.name.startswith(sa.bindparam("b_name")))
_DELETE = facts.delete().where(facts.c.name == sa.bindparam("b_name"))
_INSERT = facts.insert()


def prepare(database: Database) -> None:
    """Create the tables if they are missing."""
    migrate.create_missing(database, _metadata)


def exist(connection: sa.Connection) -> bool:
    """Return whether a database has the tables."""
    return _metadata.tables.keys() <= set(sa.inspect(connection).get_table_names())


def are_prepared(database: Database) -> bool:
    """Return whether a pass has begun to write a database."""
    with database.connect_for_inspection() as connection:
        return exist(connection)


def read_facts(database: Database, prefix: str) -> list[str]:
    """Return the JSON of the values whose names begin with a prefix."""
    with database.connect_for_inspection() as connection:
        return list(connection.scalars(_READ_MANY, {"b_name": prefix})) if exist(connection) else []


def read_fact(database: Database, name: str) -> Any:
    """Return a value, or None if the database lacks it or was not imported."""
    with database.connect_for_inspection() as connection:
        text = connection.scalar(_READ, {"b_name": name}) if exist(connection) else None
    return text and json.loads(text)


def write_fact(connection: Connection, name: str, value: Any) -> None:
    """Store a value that JSON can represent."""
    connection.execute(_DELETE, {"b_name": name})
    connection.execute(_INSERT, {"name": name, "value": json.dump_str(value)})
