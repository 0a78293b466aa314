"""Lookups between the names and database ids of traits, resource classes and consumer types.

All names (about 400) are cached in one immutable object, which is reloaded when any of them changes. Read requests use
the cache. Write requests look up custom names in their own transaction, because another process may have deleted or
renamed them.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from datetime import datetime
from functools import cache
from typing import Any

import sqlalchemy as sa

from kilonova.core import clock
from kilonova.core.data_classes import dataclass
from kilonova.placement.store.schema import consumer_types, resource_classes, traits
from kilonova.placement.store.transactions import Transaction, insert_row
from kilonova.sql.connection import Connection

CUSTOM = "CUSTOM_"


@dataclass(frozen=True, slots=True)
class NameTables:
    """Lookup tables of resource classes, traits and consumer types: id by name, name by id, and update times."""

    class_ids: dict[str, int]
    class_names: dict[int, str]
    class_updated_at: dict[str, datetime]
    trait_ids: dict[str, int]
    trait_names: dict[int, str]
    trait_updated_at: dict[str, datetime]
    type_ids: dict[str, int]


_CLASSES = sa.select(resource_classes.c.id, resource_classes.c.name, resource_classes.c.updated_at).order_by(
    resource_classes.c.id
)
_TRAITS = sa.select(traits.c.id, traits.c.name, traits.c.updated_at).order_by(traits.c.id)
_TYPES = sa.select(consumer_types.c.id, consumer_types.c.name)
_NAMES_PARAM: sa.BindParameter[str] = sa.bindparam("names", expanding=True)
_CLASS_IDS = sa.select(resource_classes.c.name, resource_classes.c.id).where(resource_classes.c.name.in_(_NAMES_PARAM))
_TRAIT_IDS = sa.select(traits.c.name, traits.c.id).where(traits.c.name.in_(_NAMES_PARAM)).order_by(traits.c.id)
_CREATE_TYPE = sa.insert(consumer_types)
_TYPE_BY_NAME = sa.select(consumer_types.c.id).where(consumer_types.c.name == sa.bindparam("n"))


def load(connection: Connection) -> NameTables:
    """Read the names and ids of all resource classes, traits and consumer types."""
    classes = connection.execute(_CLASSES).all()
    known = connection.execute(_TRAITS).all()
    return NameTables(
        {name: id_ for id_, name, _ in classes},
        {id_: name for id_, name, _ in classes},
        {name: updated_at for _, name, updated_at in classes},
        {name: id_ for id_, name, _ in known},
        {id_: name for id_, name, _ in known},
        {name: updated_at for _, name, updated_at in known},
        {row.name: row.id for row in connection.execute(_TYPES)},
    )


def read_class_ids(connection: Connection, requested: Collection[str]) -> dict[str, int]:
    """Return the current ids of resource classes by name. Unknown names are left out."""
    return {row.name: row.id for row in connection.execute(_CLASS_IDS, {"names": list(requested)})}


def read_trait_ids(connection: Connection, requested: Collection[str]) -> dict[str, int]:
    """Return the current ids of traits by name, in the order of ids. Unknown names are left out."""
    return {row.name: row.id for row in connection.execute(_TRAIT_IDS, {"names": list(requested)})}


def ensure_consumer_type(transaction: Transaction, known: Mapping[str, int], name: str) -> int:
    """Return the id of a consumer type, creating the type if it is missing.

    known: cached consumer type ids by name. An old cache is safe, since consumer types are never deleted.
    """
    type_id = known.get(name)
    if type_id is None:
        type_id = transaction.connection.execute(_TYPE_BY_NAME, {"n": name}).scalar()
    if type_id is None:
        type_id = insert_row(_CREATE_TYPE, transaction.connection, {"name": name})
        transaction.touch_names()
    return int(type_id)


def add_missing(connection: Connection, table: sa.Table, names: Iterable[str]) -> int:
    """Insert the names that the table lacks, in the given order. Returns their number."""
    existing = set(connection.execute(_build_names_query(table)).scalars())
    now = clock.utcnow()
    rows = [{"name": name, "created_at": now, "updated_at": now} for name in names if name not in existing]
    if rows:
        connection.execute(sa.insert(table), rows)
    return len(rows)


@cache
def _build_names_query(table: sa.Table) -> sa.Select[Any]:
    return sa.select(table.c.name)


def list_standard_classes() -> list[str]:
    """Return the classes of os-resource-classes, in its order, which determines their ids."""
    import os_resource_classes

    return list(os_resource_classes.STANDARDS)


def list_standard_traits() -> list[str]:
    """Return the standard traits of os-traits, sorted.

    os-traits is imported lazily, because it has a hundred modules.
    """
    import os_traits

    return sorted(os_traits.get_traits())


def is_custom(name: str) -> bool:
    """Return whether a trait or class is custom, so that the API can create and delete it."""
    return name.startswith(CUSTOM)
