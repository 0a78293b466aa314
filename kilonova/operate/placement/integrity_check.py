"""Checks and repairs the integrity of Placement's database.

Each check is a single statement, which sees one state of the database, so concurrent writes cause no false findings. A
repair checks again under the lock that writers take. Each provider is repaired in its own transaction.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

import sqlalchemy as sa

from kilonova.core import clock
from kilonova.core.data_classes import dataclass
from kilonova.operate.placement.provider_roots import find_roots
from kilonova.placement.store import project_usages
from kilonova.placement.store.change_log import ChangeKind
from kilonova.placement.store.inventories import MAX_INT, Inventory
from kilonova.placement.store.schema import allocations, consumers, inventories, resource_classes, resource_providers
from kilonova.placement.store.transactions import Transaction, Writer, execute_and_count
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database


@dataclass(frozen=True, slots=True)
class Finding:
    """An inconsistency in the Placement database.

    check: the kind of problem.
    warning: it may be legitimate, and is only reported.
    key: id of the provider or consumer to repair; 0 if it cannot be repaired automatically.
    """

    check: str
    subject: str
    text: str
    warning: bool = False
    key: int = 0


USED, CAPACITY, NO_INVENTORY, OVER, IDLE, TREE = "used", "capacity", "no-inventory", "over-capacity", "idle", "tree"
PROJECT = "project-usage"
CHECKS: Final = (USED, NO_INVENTORY, CAPACITY, IDLE, PROJECT, TREE, OVER)

_same_inventory = sa.and_(
    allocations.c.provider_id == inventories.c.provider_id, allocations.c.class_id == inventories.c.class_id
)
# A correlated subquery, which uses the index. In a join with all sums, MariaDB would compute these for each row.
_total = sa.func.coalesce(sa.select(sa.func.sum(allocations.c.used)).where(_same_inventory).scalar_subquery(), 0)
_DRIFTED = sa.select(
    inventories.c.provider_id, inventories.c.class_id, inventories.c.used, _total.label("total")
).where(inventories.c.used != _total)
_MISSING = (
    sa.select(allocations.c.provider_id, allocations.c.class_id, sa.func.sum(allocations.c.used).label("total"))
    .where(~sa.exists().where(_same_inventory).correlate(allocations))
    .group_by(allocations.c.provider_id, allocations.c.class_id)
)
_INVENTORIES = sa.select(inventories)
_OVER = sa.select(inventories.c.provider_id, inventories.c.class_id, inventories.c.used, inventories.c.capacity).where(
    inventories.c.used > inventories.c.capacity
)
_IDLE = sa.select(consumers.c.id, consumers.c.uuid).where(
    ~sa.exists().where(allocations.c.consumer_id == consumers.c.id)
)
_PROVIDERS = sa.select(
    resource_providers.c.id,
    resource_providers.c.uuid,
    resource_providers.c.name,
    resource_providers.c.parent_id,
    resource_providers.c.root_id,
)
_CLASSES = sa.select(resource_classes.c.id, resource_classes.c.name)
_PROVIDER_ID: Final[sa.BindParameter[Any]] = sa.bindparam("p")
_DRIFTED_OF = _DRIFTED.where(inventories.c.provider_id == _PROVIDER_ID)
_INVENTORIES_OF = _INVENTORIES.where(inventories.c.provider_id == _PROVIDER_ID)
_MISSING_OF = _MISSING.where(allocations.c.provider_id == _PROVIDER_ID)
_LOCK = sa.select(resource_providers.c.id).where(resource_providers.c.id == _PROVIDER_ID).with_for_update()
_ONE = sa.and_(inventories.c.provider_id == _PROVIDER_ID, inventories.c.class_id == sa.bindparam("c"))
_SET_USED = sa.update(inventories).where(_ONE).values(used=sa.bindparam("n"), updated_at=inventories.c.updated_at)
_SET_CAPACITY = (
    sa.update(inventories).where(_ONE).values(capacity=sa.bindparam("n"), updated_at=inventories.c.updated_at)
)
_INSERT_INVENTORY = sa.insert(inventories)
_INCREMENT_GENERATION = (
    sa.update(resource_providers)
    .where(resource_providers.c.id == _PROVIDER_ID)
    .values(generation=resource_providers.c.generation + 1)
)
_SET_ROOT = (
    sa.update(resource_providers)
    .where(resource_providers.c.id == _PROVIDER_ID)
    .values(root_id=sa.bindparam("r"), updated_at=resource_providers.c.updated_at)
)
_LOCK_CONSUMER = sa.select(consumers.c.id).where(consumers.c.id == sa.bindparam("i")).with_for_update()
_ANY_ALLOCATION = sa.select(allocations.c.id).where(allocations.c.consumer_id == sa.bindparam("i")).limit(1)
_DELETE_CONSUMER = sa.delete(consumers).where(consumers.c.id == sa.bindparam("i"))


def audit(database: Database) -> Iterator[Finding]:
    """Run all integrity checks on the Placement database and yield their findings."""
    with database.read() as connection:
        providers = {row.id: row for row in connection.execute(_PROVIDERS)}
        classes = {row.id: row.name for row in connection.execute(_CLASSES)}

        def subject(row: Any) -> str:
            provider = providers.get(row.provider_id)
            name = f"{provider.name} ({provider.uuid})" if provider else f"provider {row.provider_id}"
            return f"{classes.get(row.class_id, row.class_id)} of {name}"

        row: Any
        for row in connection.execute(_DRIFTED):
            text = f"used is {row.used}, the allocations are {int(row.total)}"
            yield Finding(USED, subject(row), text, key=row.provider_id)
        for row in connection.execute(_MISSING):
            text = f"{int(row.total)} allocated and no inventory, so they cannot be given back"
            yield Finding(NO_INVENTORY, subject(row), text, key=row.provider_id)
        for row in connection.execute(_INVENTORIES):
            if row.capacity != _compute_capacity(row):
                text = f"capacity is {row.capacity}, total, reserved and ratio make {_compute_capacity(row)}"
                yield Finding(CAPACITY, subject(row), text, key=row.provider_id)
        for row in connection.execute(_OVER):
            yield Finding(OVER, subject(row), f"used is {row.used} of {row.capacity}", warning=True)
        for row in connection.execute(_IDLE):
            yield Finding(IDLE, f"consumer {row.uuid}", "it has no allocations", key=row.id)
        for row in project_usages.find_differences(connection):
            what = classes.get(row.class_id, "consumers")
            text = f"the stored sum differs from the allocations by {-int(row.missing)}"
            yield Finding(PROJECT, f"{what} of project {row.project_id}, user {row.user_id}", text, key=1)
        yield from _check_trees(providers)


def repair(writer: Writer, finding: Finding) -> bool:
    """Repair an inconsistency in Placement's database, and any others of the same resource provider.

    Returns False if it cannot be repaired automatically.
    """
    if not finding.key:
        return False
    others = {IDLE: _delete_idle_consumer, TREE: _repair_root, PROJECT: _recompute_project_usages}
    action = others.get(finding.check, _repair_provider)
    writer.run(lambda transaction: action(transaction, finding.key))
    return True


def recompute_used(transaction: Transaction) -> None:
    """Recompute the usage of all inventories and projects from the allocations.

    Must be the last change in the transaction.
    """
    project_usages.recompute(transaction.connection)
    rows = [
        {"p": row.provider_id, "c": row.class_id, "n": int(row.total)}
        for row in transaction.connection.execute(_DRIFTED)
    ]
    if rows:
        transaction.connection.execute(_SET_USED, rows)
    for row in rows:
        transaction.touch(row["p"], ChangeKind.USAGE)


def _recompute_project_usages(transaction: Transaction, _: int) -> None:
    project_usages.recompute(transaction.connection)


def _compute_capacity(row: Any) -> int:
    return Inventory(row.total, row.reserved, allocation_ratio=row.allocation_ratio).capacity


def _check_trees(providers: dict[int, Any]) -> Iterator[Finding]:
    tops = find_roots({row.id: row.parent_id for row in providers.values()})
    for row in providers.values():
        subject = f"{row.name} ({row.uuid})"
        if row.id not in tops:
            yield Finding(TREE, subject, "it is its own ancestor: give it another parent through the API")
        elif row.root_id != tops[row.id]:
            root = providers.get(row.root_id)
            text = f"its root is {root.name if root else 'none'}, its topmost ancestor {providers[tops[row.id]].name}"
            yield Finding(TREE, subject, text, key=row.id)


def _repair_provider(transaction: Transaction, provider_id: int) -> None:
    """Repair a provider's `used` values, capacities and missing inventories, under the lock that claims take."""
    connection, parameters = transaction.connection, {"p": provider_id}
    if connection.execute(_LOCK, parameters).first() is None:
        return
    for row in connection.execute(_INVENTORIES_OF, parameters).all():
        if row.capacity != _compute_capacity(row):
            connection.execute(_SET_CAPACITY, {**parameters, "c": row.class_id, "n": _compute_capacity(row)})
            transaction.touch(provider_id)
    missing = connection.execute(_MISSING_OF, parameters).all()
    if missing:
        connection.execute(_INSERT_INVENTORY, [_build_reserved_inventory(row) for row in missing])
        execute_and_count(_INCREMENT_GENERATION, connection, parameters)
        transaction.touch(provider_id)
    for row in connection.execute(_DRIFTED_OF, parameters).all():
        connection.execute(_SET_USED, {**parameters, "c": row.class_id, "n": int(row.total)})
        transaction.touch(provider_id)


def _build_reserved_inventory(row: Any) -> dict[str, Any]:
    """Build a fully reserved inventory row for allocations that have none, so that they can be deleted."""
    now, total = clock.utcnow(), min(int(row.total), MAX_INT)
    return {
        "provider_id": row.provider_id,
        "class_id": row.class_id,
        "total": total,
        "reserved": total,
        "min_unit": 1,
        "max_unit": MAX_INT,
        "step_size": 1,
        "allocation_ratio": 1.0,
        "capacity": 0,
        "used": int(row.total),
        "created_at": now,
        "updated_at": now,
    }


def _delete_idle_consumer(transaction: Transaction, consumer_id: int) -> None:
    """Delete a consumer if it still has no allocations."""
    parameters = {"i": consumer_id}
    if transaction.connection.execute(_LOCK_CONSUMER, parameters).first() is None:
        return
    if transaction.connection.execute(_ANY_ALLOCATION, parameters).first() is None:
        transaction.connection.execute(_DELETE_CONSUMER, parameters)


def _repair_root(transaction: Transaction, provider_id: int) -> None:
    """Set a provider's root to its topmost ancestor, under a lock on the tree's shape."""
    connection = transaction.connection
    root_id = _find_root(connection, provider_id)
    if root_id is None:
        return
    for lock_id in sorted({root_id, provider_id}):
        connection.execute(_LOCK, {"p": lock_id})
    if _find_root(connection, provider_id) == root_id:
        connection.execute(_SET_ROOT, {"p": provider_id, "r": root_id})
        transaction.touch(provider_id)
        transaction.touch(root_id)


def _find_root(connection: Connection, provider_id: int) -> int | None:
    return find_roots({row.id: row.parent_id for row in connection.execute(_PROVIDERS)}).get(provider_id)
