"""Replaces inventories and allocations together, which moves resources between providers without over-commit.

In one transaction, each provider first gets the union of its old and new inventories. Then the allocations are written,
and finally the inventories that are not in the new set are removed. If anything fails, nothing changes.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import sqlalchemy as sa

from kilonova.core.data_classes import dataclass
from kilonova.placement.errors import ReshapeProviderNotFound
from kilonova.placement.store import claims, inventories, providers
from kilonova.placement.store.claims import Claim, IncompleteConsumer
from kilonova.placement.store.inventories import Inventory
from kilonova.placement.store.name_tables import NameTables
from kilonova.placement.store.schema import allocations, resource_providers
from kilonova.placement.store.transactions import Transaction, Writer

_INVOLVED = (
    sa.select(resource_providers.c.id)
    .where(
        sa.or_(
            resource_providers.c.uuid.in_(sa.bindparam("uuids", expanding=True)),
            resource_providers.c.id.in_(
                sa.select(allocations.c.provider_id).where(
                    allocations.c.consumer_id.in_(sa.bindparam("consumers", expanding=True))
                )
            ),
        )
    )
    .order_by(resource_providers.c.id)
)
_LOCK = sa.select(resource_providers.c.id).where(resource_providers.c.id == sa.bindparam("i")).with_for_update()


@dataclass(frozen=True, slots=True)
class NewInventories:
    """The requested inventories of a provider, and the generation that it is expected to have."""

    generation: int
    inventories: Mapping[str, Inventory]


def reshape(
    writer: Writer,
    names: NameTables,
    new_inventories: Mapping[str, NewInventories],
    new_claims: Sequence[Claim],
    incomplete: IncompleteConsumer,
) -> None:
    """Replace the inventories of providers (by uuid) and the allocations of consumers in one transaction.

    Raises ReshapeProviderNotFound, GenerationConflict, InventoryInUse, and the errors of `claims.write`.
    """

    def work(transaction: Transaction) -> None:
        _lock(transaction, new_inventories, new_claims)
        for uuid, new in sorted(new_inventories.items()):
            if new.inventories:
                inventories.replace(transaction, uuid, new.generation, new.inventories, keep_others=True)
            else:
                providers.lock_at_generation(transaction, uuid, new.generation)
        claims.apply(transaction, names, new_claims, {}, incomplete)
        for uuid, new in sorted(new_inventories.items()):
            inventories.replace(transaction, uuid, None, new.inventories)

    writer.run(work)


def _lock(transaction: Transaction, new_inventories: Mapping[str, NewInventories], new_claims: Sequence[Claim]) -> None:
    """Lock the consumers by uuid, then all providers involved by id, which is the order of all write transactions."""
    locked = claims.lock_consumers(transaction, new_claims)
    uuids = {*new_inventories, *(uuid for claim in new_claims for uuid in claim.amounts)}
    consumers = [consumer.consumer_id for consumer in locked if consumer.consumer_id is not None]
    involved = transaction.connection.execute(_INVOLVED, {"uuids": sorted(uuids), "consumers": consumers}).scalars()
    for id_ in involved:
        transaction.connection.execute(_LOCK, {"i": id_})
    for uuid in new_inventories:
        if not providers.list_by_uuid(transaction.connection, uuid):
            raise ReshapeProviderNotFound(uuid=uuid)
