"""Creates, renames and deletes custom resource classes."""

from __future__ import annotations

import sqlalchemy as sa

from kilonova.placement.errors import BadRequest, ObjectNotFound, StateConflict
from kilonova.placement.store.name_tables import is_custom
from kilonova.placement.store.schema import inventories, resource_classes
from kilonova.placement.store.transactions import Transaction

_BY_NAME = sa.select(resource_classes.c.id).where(resource_classes.c.name == sa.bindparam("n")).with_for_update()
_CREATE = sa.insert(resource_classes)
_RENAME = sa.update(resource_classes).where(resource_classes.c.id == sa.bindparam("i")).values(name=sa.bindparam("new"))
_PROVIDERS_WITH = sa.select(inventories.c.provider_id).where(inventories.c.class_id == sa.bindparam("i"))
_DELETE = sa.delete(resource_classes).where(resource_classes.c.id == sa.bindparam("i"))


def ensure(transaction: Transaction, name: str) -> bool:
    """Create a custom resource class if it is missing, and return whether it was created."""
    if transaction.connection.execute(_BY_NAME, {"n": name}).first() is not None:
        return False
    transaction.connection.execute(_CREATE, {"name": name})
    transaction.touch_names()
    return True


def create(transaction: Transaction, name: str) -> None:
    """Create a custom resource class. Raises StateConflict if it already exists."""
    if not ensure(transaction, name):
        raise StateConflict(f"Conflicting resource class already exists: {name}.")


def rename(transaction: Transaction, name: str, new: str) -> None:
    """Rename a custom resource class (microversions 1.2 to 1.6).

    Raises ObjectNotFound for an unknown class, BadRequest for a standard class, and StateConflict if the new name
    exists.
    """
    class_id = _lock_custom_class(transaction, name, "update")
    if new != name and transaction.connection.execute(_BY_NAME, {"n": new}).first() is not None:
        raise StateConflict(f"Resource class already exists: {new}.")
    transaction.connection.execute(_RENAME, {"i": class_id, "new": new})
    _touch_providers(transaction, class_id)
    transaction.touch_names()


def delete(transaction: Transaction, name: str) -> None:
    """Delete a custom resource class.

    Raises ObjectNotFound for an unknown class, BadRequest for a standard class, and StateConflict if an inventory uses
    it.
    """
    class_id = _lock_custom_class(transaction, name, "delete")
    if transaction.connection.execute(_PROVIDERS_WITH, {"i": class_id}).first() is not None:
        raise StateConflict(f"Error in delete resource class: {name}. Class is in use in inventory.")
    transaction.connection.execute(_DELETE, {"i": class_id})
    transaction.touch_names()


def _lock_custom_class(transaction: Transaction, name: str, verb: str) -> int:
    class_id = transaction.connection.execute(_BY_NAME, {"n": name}).scalar()
    if class_id is None:
        raise ObjectNotFound(f"No such resource class: {name}.")
    if not is_custom(name):
        raise BadRequest(f"Error in {verb} resource class: Cannot {verb} standard resource class {name}.")
    return int(class_id)


def _touch_providers(transaction: Transaction, class_id: int) -> None:
    """Mark all providers with an inventory of this resource class as changed, so that they are reloaded.

    Placement's in-memory cache of provider summaries contains the name of the class.
    """
    for provider_id in transaction.connection.execute(_PROVIDERS_WITH, {"i": class_id}).scalars():
        transaction.touch(provider_id)
