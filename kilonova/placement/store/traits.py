"""Creates and deletes custom traits, and reads and sets the traits of resource providers."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime

import sqlalchemy as sa

from kilonova.placement.errors import BadRequest, ObjectNotFound, StateConflict
from kilonova.placement.store import providers
from kilonova.placement.store.name_tables import NameTables, is_custom, read_trait_ids
from kilonova.placement.store.schema import provider_traits, traits
from kilonova.placement.store.transactions import Transaction
from kilonova.sql.connection import Connection

_FOR_PROVIDER = (
    sa.select(traits.c.name)
    .join(provider_traits, provider_traits.c.trait_id == traits.c.id)
    .where(provider_traits.c.provider_id == sa.bindparam("p"))
    .order_by(traits.c.id)
)
_IDS_OF = sa.select(provider_traits.c.trait_id).where(provider_traits.c.provider_id == sa.bindparam("p"))
_ADD = sa.insert(provider_traits)
_REMOVE = sa.delete(provider_traits).where(
    provider_traits.c.provider_id == sa.bindparam("p"), provider_traits.c.trait_id == sa.bindparam("t")
)
_BY_NAME = sa.select(traits.c.id).where(traits.c.name == sa.bindparam("n")).with_for_update()
_ASSOCIATED = sa.select(traits.c.name).where(sa.exists().where(provider_traits.c.trait_id == traits.c.id))
_ANY_PROVIDER_WITH = (
    sa.select(provider_traits.c.provider_id).where(provider_traits.c.trait_id == sa.bindparam("t")).limit(1)
)
_CREATE = sa.insert(traits)
_DELETE = sa.delete(traits).where(traits.c.id == sa.bindparam("t"))


def list_for_provider(connection: Connection, provider_id: int) -> list[str]:
    """Return the provider's traits, in the order of their ids."""
    return list(connection.execute(_FOR_PROVIDER, {"p": provider_id}).scalars())


def list_associated(connection: Connection) -> set[str]:
    """Return the traits that at least one provider has."""
    return set(connection.execute(_ASSOCIATED).scalars())


def replace(
    transaction: Transaction, uuid: str, generation: int | None, requested: Sequence[str]
) -> tuple[int, list[str]]:
    """Set the provider's traits, and return its new generation and the traits ordered by id.

    Raises BadRequest for unknown traits, GenerationConflict for a stale generation, and ProviderNotFound.
    """
    ids = read_trait_ids(transaction.connection, requested) if requested else {}
    unknown = sorted(set(requested) - ids.keys())
    if unknown:
        raise BadRequest(f"No such trait {', '.join(unknown)}.")
    row = providers.increment_generation(transaction, uuid, generation)
    current = set(transaction.connection.execute(_IDS_OF, {"p": row.id}).scalars())
    new = set(ids.values())
    if current - new:
        transaction.connection.execute(_REMOVE, [{"p": row.id, "t": id_} for id_ in sorted(current - new)])
    if new - current:
        rows = [{"provider_id": row.id, "trait_id": id_} for id_ in sorted(new - current)]
        transaction.connection.execute(_ADD, rows)
    return int(row.generation) + 1, list(ids)


def create(transaction: Transaction, name: str) -> bool:
    """Create a custom trait if it is missing, and return whether it was created."""
    if transaction.connection.execute(_BY_NAME, {"n": name}).first() is not None:
        return False
    transaction.connection.execute(_CREATE, {"name": name})
    transaction.touch_names()
    return True


def delete(transaction: Transaction, name: str) -> None:
    """Delete a custom trait.

    Raises ObjectNotFound for an unknown trait, BadRequest for a standard trait, and StateConflict if a provider has it.
    """
    row = transaction.connection.execute(_BY_NAME, {"n": name}).first()
    if row is None:
        raise ObjectNotFound(f"No such trait: {name}.")
    if not is_custom(name):
        raise BadRequest(f"Cannot delete standard trait {name}.")
    if transaction.connection.execute(_ANY_PROVIDER_WITH, {"t": row.id}).first() is not None:
        raise StateConflict(f"The trait {name} is in use by a resource provider.")
    transaction.connection.execute(_DELETE, {"t": row.id})
    transaction.touch_names()


def get_updated_at(names: NameTables, name: str) -> datetime:
    """Return the time of the trait's last change. Raises ObjectNotFound if the trait does not exist."""
    try:
        return names.trait_updated_at[name]
    except KeyError:
        raise ObjectNotFound(f"No such trait: {name}.") from None
