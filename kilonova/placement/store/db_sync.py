"""Creates or upgrades Placement's database, and adds new standard traits and resource classes."""

from __future__ import annotations

from kilonova.placement.store import change_log, name_tables
from kilonova.placement.store.schema import metadata, resource_classes, traits
from kilonova.placement.store.transactions import Transaction, Writer
from kilonova.sql import migrate
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

REVISIONS = "kilonova.placement.store.migrations"


def prepare(database: Database) -> None:
    """Create or upgrade the tables and add missing standard names. Several processes may do this concurrently.

    Raises the errors of `sql.migrate.prepare`.
    """
    migrate.prepare(database, metadata, REVISIONS, seed=change_log.create_counters, main_table="resource_providers")
    Writer(database).run(sync_names)


def insert_initial_rows(connection: Connection) -> None:
    """Insert the change log counters and standard names into a new database, for `sql.migrate.build_template`."""
    change_log.create_counters(connection)
    _add_standard_names(connection)


def sync_names(transaction: Transaction) -> None:
    """Add the standard resource classes and traits that the database lacks."""
    if _add_standard_names(transaction.connection):
        transaction.touch_names()


def _add_standard_names(connection: Connection) -> int:
    added = name_tables.add_missing(connection, resource_classes, name_tables.list_standard_classes())
    return added + name_tables.add_missing(connection, traits, name_tables.list_standard_traits())
