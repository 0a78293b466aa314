"""Resource providers and their trees.

A tree's shape changes only under a lock on its root's row, so that no child is added to a tree that is being moved. A
change of a provider's name or parent does not change its generation.
"""

from __future__ import annotations

from datetime import datetime
from typing import NamedTuple

import sqlalchemy as sa

from kilonova.core import clock
from kilonova.core.data_classes import dataclass
from kilonova.placement.errors import (
    BadRequest,
    DuplicateName,
    DuplicateUuid,
    GenerationConflict,
    ProviderHasChildren,
    ProviderInUse,
    ProviderNotFound,
)
from kilonova.placement.store.change_log import ChangeKind
from kilonova.placement.store.schema import (
    allocations,
    inventories,
    provider_aggregates,
    provider_traits,
    resource_providers,
)
from kilonova.placement.store.transactions import Transaction, TransactionRace, execute_and_count, insert_row
from kilonova.sql.connection import Connection


@dataclass(frozen=True, slots=True)
class Provider:
    """A resource provider as the API shows it. For a root provider, the parent is None and the root is itself."""

    id: int
    uuid: str
    name: str
    generation: int
    parent_uuid: str | None
    root_uuid: str
    updated_at: datetime


class ProviderRow(NamedTuple):
    """The columns of a provider's database row that write operations need."""

    id: int
    uuid: str
    name: str
    generation: int
    parent_id: int | None
    root_id: int


_parent = resource_providers.alias("parent")
_root = resource_providers.alias("root")
_SELECT = (
    sa.select(
        resource_providers.c.id,
        resource_providers.c.uuid,
        resource_providers.c.name,
        resource_providers.c.generation,
        _parent.c.uuid,
        _root.c.uuid,
        resource_providers.c.updated_at,
    )
    .select_from(resource_providers)
    .join(_root, _root.c.id == resource_providers.c.root_id)
    .outerjoin(_parent, _parent.c.id == resource_providers.c.parent_id)
    .order_by(resource_providers.c.id)
)
_BY_UUID = _SELECT.where(resource_providers.c.uuid == sa.bindparam("u"))
_BY_NAME = _SELECT.where(resource_providers.c.name == sa.bindparam("n"))
_member = resource_providers.alias("member")
_TREE = _SELECT.join(_member, _member.c.root_id == resource_providers.c.root_id).where(
    _member.c.uuid == sa.bindparam("u")
)
_ROW = sa.select(
    resource_providers.c.id,
    resource_providers.c.uuid,
    resource_providers.c.name,
    resource_providers.c.generation,
    resource_providers.c.parent_id,
    resource_providers.c.root_id,
).where(resource_providers.c.uuid == sa.bindparam("u"))
_ROW_LOCKED = _ROW.with_for_update()
_LOCK = sa.select(resource_providers.c.id).where(resource_providers.c.id == sa.bindparam("i")).with_for_update()
_SAME_UUID_OR_NAME = sa.select(resource_providers.c.uuid, resource_providers.c.name).where(
    sa.or_(resource_providers.c.uuid == sa.bindparam("u"), resource_providers.c.name == sa.bindparam("n"))
)
_INSERT = sa.insert(resource_providers)
_SET_ROOT = (
    sa.update(resource_providers).where(resource_providers.c.id == sa.bindparam("i")).values(root_id=sa.bindparam("r"))
)
_SET_PARENT = (
    sa.update(resource_providers)
    .where(resource_providers.c.id == sa.bindparam("i"))
    .values(parent_id=sa.bindparam("parent", type_=sa.Integer))
)
_SET_NAME = (
    sa.update(resource_providers).where(resource_providers.c.id == sa.bindparam("i")).values(name=sa.bindparam("n"))
)
_MEMBERS = sa.select(resource_providers.c.id, resource_providers.c.parent_id).where(
    resource_providers.c.root_id == sa.bindparam("r")
)
_INCREMENT_GENERATION = (
    sa.update(resource_providers)
    .where(resource_providers.c.id == sa.bindparam("i"))
    .values(generation=resource_providers.c.generation + 1)
)
_INCREMENT_IF_UNCHANGED = _INCREMENT_GENERATION.where(resource_providers.c.generation == sa.bindparam("g"))
_ANY_CHILD = sa.select(resource_providers.c.id).where(resource_providers.c.parent_id == sa.bindparam("i")).limit(1)
_ANY_ALLOCATION = sa.select(allocations.c.id).where(allocations.c.provider_id == sa.bindparam("i")).limit(1)
_DELETE_DEPENDENT = tuple(
    sa.delete(table).where(table.c.provider_id == sa.bindparam("i"))
    for table in (inventories, provider_traits, provider_aggregates)
)
_DELETE = sa.delete(resource_providers).where(resource_providers.c.id == sa.bindparam("i"))


def get_by_uuid(connection: Connection, uuid: str) -> Provider:
    """Read one provider. Raises ProviderNotFound."""
    row = connection.execute(_BY_UUID, {"u": uuid}).first()
    if row is None:
        raise ProviderNotFound(uuid=uuid)
    return Provider(*row)


def list_by_name(connection: Connection, name: str) -> list[Provider]:
    """Return a list with the provider of this name, or an empty one."""
    return [Provider(*row) for row in connection.execute(_BY_NAME, {"n": name})]


def list_by_uuid(connection: Connection, uuid: str) -> list[Provider]:
    """Return a list with the provider of this UUID, or an empty one."""
    return [Provider(*row) for row in connection.execute(_BY_UUID, {"u": uuid})]


def list_tree(connection: Connection, uuid: str) -> list[Provider]:
    """Return all providers of the tree that contains this provider; empty if there is no such provider."""
    return [Provider(*row) for row in connection.execute(_TREE, {"u": uuid})]


def lock(transaction: Transaction, uuid: str) -> ProviderRow:
    """Lock a provider's row. Raises ProviderNotFound."""
    row = transaction.connection.execute(_ROW_LOCKED, {"u": uuid}).first()
    if row is None:
        raise ProviderNotFound(uuid=uuid)
    return ProviderRow(*row)


def lock_at_generation(transaction: Transaction, uuid: str, generation: int | None) -> ProviderRow:
    """Lock a provider and check its generation, unless that is None. Raises GenerationConflict, ProviderNotFound."""
    row = lock(transaction, uuid)
    if generation is not None and row.generation != generation:
        raise GenerationConflict(uuid=uuid, actual=row.generation, given=generation)
    return row


def increment_generation(
    transaction: Transaction, uuid: str, generation: int | None, *, kind: ChangeKind = ChangeKind.PROVIDER
) -> ProviderRow:
    """Lock a provider for a change, check its generation (unless that is None) and increment it.

    Returns the row with the old generation. Raises GenerationConflict and ProviderNotFound.
    """
    row = lock_at_generation(transaction, uuid, generation)
    if execute_and_count(_INCREMENT_IF_UNCHANGED, transaction.connection, {"i": row.id, "g": row.generation}) != 1:
        raise TransactionRace
    transaction.touch(row.id, kind)
    return row


def create(transaction: Transaction, uuid: str, name: str, parent_uuid: str | None) -> Provider:
    """Create a provider. Raises DuplicateName, DuplicateUuid, and BadRequest if the parent does not exist."""
    connection = transaction.connection
    if parent_uuid == uuid:
        start = f'Unable to create resource provider "{name}", {uuid}'
        raise BadRequest(f"{start}: parent provider UUID cannot be same as UUID.")
    for row in connection.execute(_SAME_UUID_OR_NAME, {"u": uuid, "n": name}):
        raise DuplicateUuid(uuid=uuid) if row.uuid == uuid else DuplicateName(name=name)
    parent = None if parent_uuid is None else _lock_parent(transaction, parent_uuid)
    now = clock.utcnow()
    timestamps = {"created_at": now, "updated_at": now}
    id_ = insert_row(
        _INSERT,
        connection,
        {
            "uuid": uuid,
            "name": name,
            "generation": 0,
            **timestamps,
            "parent_id": None if parent is None else parent.id,
            "root_id": None if parent is None else parent.root_id,
        },
    )
    transaction.touch(id_)
    if parent is None:
        connection.execute(_SET_ROOT, {"i": id_, "r": id_})
        return Provider(id_, uuid, name, 0, None, uuid, now)
    return get_by_uuid(connection, uuid)


def update(
    transaction: Transaction, uuid: str, name: str, *, parent: tuple[str | None] | None, reparenting: bool
) -> Provider:
    """Rename a resource provider and optionally change its parent.

    parent: None keeps the parent, `(uuid,)` sets a new parent, and `(None,)` makes the provider a root.

    reparenting: whether an existing parent may be changed; False before microversion 1.37.
    """
    row = lock(transaction, uuid)
    connection = transaction.connection
    if name != row.name:
        if any(other.uuid != uuid for other in connection.execute(_SAME_UUID_OR_NAME, {"u": uuid, "n": name})):
            raise DuplicateName(name=name)
        connection.execute(_SET_NAME, {"i": row.id, "n": name})
        transaction.touch(row.id)
    if parent is not None:
        _set_parent(transaction, row, parent[0], reparenting)
    return get_by_uuid(connection, uuid)


def delete(transaction: Transaction, uuid: str) -> None:
    """Delete a provider with its inventories, traits and aggregates. Raises ProviderHasChildren, ProviderInUse."""
    try:
        row = lock(transaction, uuid)
    except ProviderNotFound:
        raise ProviderNotFound(f"No resource provider with uuid {uuid} found for delete") from None
    connection = transaction.connection
    if connection.execute(_ANY_CHILD, {"i": row.id}).first() is not None:
        raise ProviderHasChildren(uuid=uuid)
    if connection.execute(_ANY_ALLOCATION, {"i": row.id}).first() is not None:
        raise ProviderInUse(uuid=uuid)
    for statement in _DELETE_DEPENDENT:
        connection.execute(statement, {"i": row.id})
    connection.execute(_SET_ROOT, {"i": row.id, "r": None})  # some databases do not delete a row that refers to itself
    connection.execute(_DELETE, {"i": row.id})
    transaction.touch(row.id)


def _lock_parent(transaction: Transaction, uuid: str) -> ProviderRow:
    """Return a provider's new parent, and lock its tree against concurrent restructuring. Raises BadRequest."""
    row = transaction.connection.execute(_ROW, {"u": uuid}).first()
    if row is None:
        raise BadRequest(f"parent provider UUID does not exist: {uuid}")
    transaction.connection.execute(_LOCK, {"i": row.root_id})
    again = transaction.connection.execute(_ROW, {"u": uuid}).first()
    if again is None or again.root_id != row.root_id:
        raise TransactionRace
    return ProviderRow(*again)


def _set_parent(transaction: Transaction, row: ProviderRow, parent_uuid: str | None, reparenting: bool) -> None:
    connection = transaction.connection
    if parent_uuid is None:
        if row.parent_id is None:
            return
        if not reparenting:
            raise BadRequest("un-parenting a provider is not currently allowed.")
        new_parent: int | None = None
        new_root = row.id
    else:
        parent = _lock_parent(transaction, parent_uuid)
        if parent.id == row.parent_id:
            return
        if row.parent_id is not None and not reparenting:
            raise BadRequest("re-parenting a provider is not currently allowed.")
        new_parent, new_root = parent.id, parent.root_id
    connection.execute(_LOCK, {"i": row.root_id})
    subtree = _find_subtree(connection, row.id, row.root_id)
    if new_parent in subtree:
        raise BadRequest(
            f"creating loop in the provider tree is not allowed. {parent_uuid} is {row.uuid} or one of its descendants."
        )
    connection.execute(_SET_PARENT, {"i": row.id, "parent": new_parent})
    connection.execute(_SET_ROOT, [{"i": id_, "r": new_root} for id_ in sorted(subtree)])
    for id_ in subtree:
        transaction.touch(id_)
    transaction.touch(new_root)
    transaction.touch(row.root_id)


def _find_subtree(connection: Connection, top: int, root: int) -> set[int]:
    """Return the ids of `top` and all its descendants. `root` is the root of its tree."""
    children: dict[int | None, list[int]] = {}
    for id_, parent_id in connection.execute(_MEMBERS, {"r": root}):
        children.setdefault(parent_id, []).append(id_)
    members, todo = set(), [top]
    while todo:
        id_ = todo.pop()
        members.add(id_)
        todo.extend(children.get(id_, ()))
    return members
