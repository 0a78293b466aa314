"""The tables of Placement's database.

`inventories.used` is the sum of the allocations from this provider and class. It is updated in the same transaction, so
a claim is a conditional update. `inventories.capacity` is stored as floor((total - reserved) * allocation_ratio), so
that all readers use the same integer. `changes` and `change_heads` are the change log (see `store.change_log`).
`project_usages` has the sums of allocations by project (see `store.project_usages`).

Ids are never reused, not even after the row with the highest one was deleted, because snapshots, the change log and
requests of other processes may still refer to it. SQLite reuses ids unless the table has AUTOINCREMENT. PostgreSQL does
not, nor do MySQL and MariaDB; old versions of these restarted the counter with the server, but they lack the collation
that `sql.migrate.set_exact_collation` requires.
"""

from __future__ import annotations

from typing import Any

import sqlalchemy as sa
from sqlalchemy.dialects import mysql

from kilonova.core import clock
from kilonova.sql.types import Timestamp, Uuid, new_metadata

metadata = new_metadata()

AGGREGATE_LENGTH = 36

Ratio = sa.Float(53).with_variant(mysql.DOUBLE(asdecimal=False), "mysql", "mariadb")
"""Double precision on every database, so that the computed capacity is the same."""


def _define_table_with_id(name: str, *parts: sa.schema.SchemaItem) -> sa.Table:
    """Return a table with an `id` column whose values are never reused."""
    key = sa.Column("id", sa.Integer, primary_key=True, autoincrement=True)
    return sa.Table(name, metadata, key, *parts, sqlite_autoincrement=True)


def _define_timestamps() -> tuple[sa.Column[Any], sa.Column[Any]]:
    return (
        sa.Column("created_at", Timestamp, nullable=False, default=clock.utcnow),
        sa.Column("updated_at", Timestamp, nullable=False, default=clock.utcnow, onupdate=clock.utcnow),
    )


def _define_name_table(table: str) -> sa.Table:
    return _define_table_with_id(
        table, sa.Column("name", sa.String(255), nullable=False, unique=True), *_define_timestamps()
    )


traits = _define_name_table("traits")
resource_classes = _define_name_table("resource_classes")
consumer_types = _define_name_table("consumer_types")

resource_providers = _define_table_with_id(
    "resource_providers",
    sa.Column("uuid", Uuid, nullable=False, unique=True),
    sa.Column("name", sa.String(255), nullable=False, unique=True),
    sa.Column("generation", sa.Integer, nullable=False, default=0),
    # A root refers to itself; null only between the two statements that create it.
    sa.Column("root_id", sa.ForeignKey("resource_providers.id"), index=True),
    sa.Column("parent_id", sa.ForeignKey("resource_providers.id"), index=True),
    *_define_timestamps(),
)

inventories = sa.Table(
    "inventories",
    metadata,
    sa.Column("provider_id", sa.ForeignKey("resource_providers.id"), primary_key=True),
    sa.Column("class_id", sa.ForeignKey("resource_classes.id"), primary_key=True, index=True),
    sa.Column("total", sa.Integer, nullable=False),
    sa.Column("reserved", sa.Integer, nullable=False),
    sa.Column("min_unit", sa.Integer, nullable=False),
    sa.Column("max_unit", sa.Integer, nullable=False),
    sa.Column("step_size", sa.Integer, nullable=False),
    sa.Column("allocation_ratio", Ratio, nullable=False),
    sa.Column("capacity", sa.BigInteger, nullable=False),
    sa.Column("used", sa.BigInteger, nullable=False, default=0),
    *_define_timestamps(),
)

provider_traits = sa.Table(
    "provider_traits",
    metadata,
    sa.Column("provider_id", sa.ForeignKey("resource_providers.id"), primary_key=True),
    sa.Column("trait_id", sa.ForeignKey("traits.id"), primary_key=True, index=True),
)

provider_aggregates = sa.Table(
    "provider_aggregates",
    metadata,
    sa.Column("provider_id", sa.ForeignKey("resource_providers.id"), primary_key=True),
    sa.Column("aggregate", sa.String(AGGREGATE_LENGTH), primary_key=True, index=True),  # see `store.aggregates`
)

consumers = _define_table_with_id(
    "consumers",
    sa.Column("uuid", Uuid, nullable=False, unique=True),
    sa.Column("project_id", sa.String(255), nullable=False),
    sa.Column("user_id", sa.String(255), nullable=False),
    sa.Column("generation", sa.Integer, nullable=False),
    sa.Column("consumer_type_id", sa.ForeignKey("consumer_types.id"), index=True),
    *_define_timestamps(),
    sa.Index("consumers_project_user", "project_id", "user_id"),
)

allocations = _define_table_with_id(
    "allocations",
    sa.Column("consumer_id", sa.ForeignKey("consumers.id"), nullable=False),
    sa.Column("provider_id", sa.ForeignKey("resource_providers.id"), nullable=False),
    sa.Column("class_id", sa.ForeignKey("resource_classes.id"), nullable=False, index=True),
    sa.Column("used", sa.Integer, nullable=False),
    *_define_timestamps(),
    sa.UniqueConstraint("consumer_id", "provider_id", "class_id", name="allocations_consumer_provider_class"),
    sa.Index("allocations_provider_class", "provider_id", "class_id"),
)

project_usages = sa.Table(
    "project_usages",
    metadata,
    sa.Column("project_id", sa.String(255), primary_key=True),
    sa.Column("user_id", sa.String(255), primary_key=True),
    # 0 for consumers without a type. No foreign keys, because sums of 0 outlive types and classes.
    sa.Column("consumer_type_id", sa.Integer, primary_key=True, autoincrement=False),
    # 0 for the number of consumers.
    sa.Column("class_id", sa.Integer, primary_key=True, autoincrement=False),
    sa.Column("slot", sa.Integer, primary_key=True, autoincrement=False),
    sa.Column("used", sa.BigInteger, nullable=False),
)

change_heads = sa.Table(
    "change_heads",
    metadata,
    sa.Column("slot", sa.Integer, primary_key=True, autoincrement=False),
    sa.Column("revision", sa.BigInteger, nullable=False),
)

changes = sa.Table(
    "changes",
    metadata,
    sa.Column("slot", sa.Integer, primary_key=True, autoincrement=False),
    sa.Column("revision", sa.BigInteger, primary_key=True, autoincrement=False),
    sa.Column("position", sa.Integer, primary_key=True, autoincrement=False),
    # No foreign key, because entries outlive the provider. 0 stands for changed names.
    sa.Column("provider_id", sa.Integer, nullable=False),
    # See `change_log.ChangeKind`.
    sa.Column("what", sa.SmallInteger, nullable=False),
)
