"""Reads and writes the inventories of resource providers."""

from __future__ import annotations

import math
from collections.abc import Mapping
from datetime import datetime
from typing import Any

import sqlalchemy as sa

from kilonova.core import clock
from kilonova.core.data_classes import dataclass
from kilonova.placement.errors import BadRequest, ConcurrentUpdate, InventoryInUse, ObjectNotFound
from kilonova.placement.store import providers
from kilonova.placement.store.name_tables import read_class_ids
from kilonova.placement.store.schema import inventories, resource_classes
from kilonova.placement.store.transactions import Transaction, execute_and_count
from kilonova.sql.connection import Connection

MAX_INT = 2147483647

_MAX_CAPACITY = 2**62
"""Upper limit of a capacity: higher than any possible use, and within the range of a 64-bit column."""


@dataclass(frozen=True, slots=True)
class Inventory:
    """A provider's inventory of one resource class, in the unit of that class (MEMORY_MB counts MiB)."""

    total: int
    reserved: int = 0
    min_unit: int = 1
    max_unit: int = MAX_INT
    step_size: int = 1
    allocation_ratio: float = 1.0

    @property
    def capacity(self) -> int:
        """The usable amount: floor((total - reserved) * allocation_ratio), in double precision as in OpenStack."""
        return min(math.floor((self.total - self.reserved) * self.allocation_ratio), _MAX_CAPACITY)


@dataclass(frozen=True, slots=True)
class InventoryRecord:
    """An inventory with its resource class and the amount in use, as read from the database."""

    class_id: int
    class_name: str
    inventory: Inventory
    used: int
    updated_at: datetime


_FIELDS = ("total", "reserved", "min_unit", "max_unit", "step_size", "allocation_ratio")
_FOR_PROVIDER = (
    sa.select(
        inventories.c.class_id,
        *(inventories.c[name] for name in _FIELDS),
        inventories.c.used,
        inventories.c.updated_at,
        resource_classes.c.name,
    )
    .join(resource_classes, resource_classes.c.id == inventories.c.class_id)
    .where(inventories.c.provider_id == sa.bindparam("p"))
    .order_by(inventories.c.class_id)
)
_INSERT = sa.insert(inventories)
_ONE = sa.and_(inventories.c.provider_id == sa.bindparam("p"), inventories.c.class_id == sa.bindparam("c"))
_UPDATE = (
    sa.update(inventories)
    .where(_ONE)
    .values({name: sa.bindparam(f"v_{name}") for name in (*_FIELDS, "capacity", "updated_at")})
)
_DELETE_UNUSED = sa.delete(inventories).where(_ONE, inventories.c.used == 0)


def list_for_provider(connection: Connection, provider_id: int) -> list[InventoryRecord]:
    """Return the inventories of a provider, ordered by class id."""
    return [
        InventoryRecord(row[0], row[9], Inventory(*row[1:7]), row[7], row[8])
        for row in connection.execute(_FOR_PROVIDER, {"p": provider_id})
    ]


def replace(
    transaction: Transaction,
    uuid: str,
    generation: int | None,
    requested: Mapping[str, Inventory],
    *,
    keep_others: bool = False,
) -> int:
    """Replace a provider's inventories, and return its new generation.

    keep_others: leave the inventories of classes that are not in `requested`. Raises InventoryInUse if an inventory to
    be removed has allocations, BadRequest for an unknown class, and GenerationConflict for a stale generation.
    """
    ids = _key_by_class_id(transaction, uuid, requested)
    row = providers.increment_generation(transaction, uuid, generation)
    current = {stored.class_id: stored for stored in list_for_provider(transaction.connection, row.id)}
    removed = [] if keep_others else [stored for class_id, stored in current.items() if class_id not in ids]
    in_use = [stored.class_name for stored in removed if stored.used]
    if in_use:
        raise InventoryInUse(classes=", ".join(in_use), uuid=uuid)
    for stored in removed:
        transaction.connection.execute(_DELETE_UNUSED, {"p": row.id, "c": stored.class_id})
    added = [_build_row(row.id, class_id, inventory) for class_id, inventory in ids.items() if class_id not in current]
    if added:
        transaction.connection.execute(_INSERT, added)
    for class_id in current.keys() & ids.keys():
        _overwrite(transaction, row.id, class_id, ids[class_id])
    return int(row.generation) + 1


def add(transaction: Transaction, uuid: str, name: str, inventory: Inventory) -> int:
    """Add an inventory of the resource class `name` to a provider, and return the provider's new generation.

    Raises BadRequest for an unknown class and ConcurrentUpdate if the provider already has an inventory of it.
    """
    (class_id,) = _key_by_class_id(transaction, uuid, {name: inventory})
    row = providers.increment_generation(transaction, uuid, None)
    if any(stored.class_id == class_id for stored in list_for_provider(transaction.connection, row.id)):
        raise ConcurrentUpdate(f"Update conflict: resource provider {uuid} already has an inventory of class {name}.")
    transaction.connection.execute(_INSERT, _build_row(row.id, class_id, inventory))
    return int(row.generation) + 1


def change(transaction: Transaction, uuid: str, generation: int, name: str, inventory: Inventory) -> int:
    """Update an inventory, and return the provider's new generation.

    Raises ObjectNotFound for an unknown class, and BadRequest if the provider has no inventory of that class.
    """
    class_id = _get_class_id(transaction, name)
    row = providers.increment_generation(transaction, uuid, generation)
    if not _overwrite(transaction, row.id, class_id, inventory):
        raise BadRequest(f"No inventory record with resource class {name} for resource provider {uuid}.")
    return int(row.generation) + 1


def remove(transaction: Transaction, uuid: str, name: str) -> None:
    """Delete one inventory of a provider.

    Raises ObjectNotFound if it does not exist and, like OpenStack's Placement, ConcurrentUpdate if it is in use.
    """
    class_id = _get_class_id(transaction, name)
    row = providers.increment_generation(transaction, uuid, None)
    if execute_and_count(_DELETE_UNUSED, transaction.connection, {"p": row.id, "c": class_id}) == 1:
        return
    if any(stored.class_id == class_id for stored in list_for_provider(transaction.connection, row.id)):
        raise ConcurrentUpdate(f"Unable to delete inventory of class {name}: Inventory for '{name}' on {uuid} in use.")
    raise ObjectNotFound(f"No inventory of class {name} found for delete of resource provider {uuid}.")


def _key_by_class_id(transaction: Transaction, uuid: str, requested: Mapping[str, Inventory]) -> dict[int, Inventory]:
    """Return the inventories by class id. Raises BadRequest for an unknown class in a request body."""
    ids = read_class_ids(transaction.connection, requested) if requested else {}
    for name in requested:
        if name not in ids:
            start = f"Unknown resource class in inventory for resource provider {uuid}"
            raise BadRequest(f"{start}: No such resource class {name}.")
    return {ids[name]: inventory for name, inventory in requested.items()}


def _get_class_id(transaction: Transaction, name: str) -> int:
    """Return the id of the resource class named in a URL path. Raises ObjectNotFound if it does not exist."""
    ids = read_class_ids(transaction.connection, (name,))
    if name not in ids:
        raise ObjectNotFound(f"No such resource class {name}.")
    return ids[name]


def _build_row(provider_id: int, class_id: int, inventory: Inventory) -> dict[str, Any]:
    now = clock.utcnow()
    keys = {"provider_id": provider_id, "class_id": class_id, "used": 0, "created_at": now, "updated_at": now}
    return keys | _to_columns(inventory)


def _overwrite(transaction: Transaction, provider_id: int, class_id: int, inventory: Inventory) -> bool:
    values = {f"v_{name}": value for name, value in _to_columns(inventory).items()}
    parameters = {"p": provider_id, "c": class_id, "v_updated_at": clock.utcnow()} | values
    return execute_and_count(_UPDATE, transaction.connection, parameters) == 1


def _to_columns(inventory: Inventory) -> dict[str, Any]:
    return {name: getattr(inventory, name) for name in (*_FIELDS, "capacity")}
