"""Reads and writes the aggregate memberships of resource providers.

Placement does not create aggregates: any UUID that a client sends names one. As in OpenStack's Placement the text is
compared, so the same UUID with and without hyphens names two aggregates.
"""

from __future__ import annotations

from collections.abc import Collection

import sqlalchemy as sa

from kilonova.core import ids
from kilonova.placement.store import providers
from kilonova.placement.store.schema import AGGREGATE_LENGTH, provider_aggregates
from kilonova.placement.store.transactions import Transaction
from kilonova.sql.connection import Connection

_FOR_PROVIDER = (
    sa.select(provider_aggregates.c.aggregate)
    .where(provider_aggregates.c.provider_id == sa.bindparam("p"))
    .order_by(provider_aggregates.c.aggregate)
)
_ADD = sa.insert(provider_aggregates)
_REMOVE = sa.delete(provider_aggregates).where(
    provider_aggregates.c.provider_id == sa.bindparam("p"), provider_aggregates.c.aggregate == sa.bindparam("a")
)


def to_stored_uuid(text: str) -> str:
    """Return an aggregate UUID in the form in which it is stored and compared, which is normally as sent.

    Only forms longer than a UUID with hyphens, such as `urn:uuid:…`, are normalized.
    """
    return text if len(text) <= AGGREGATE_LENGTH else ids.canonical_uuid(text)


def list_for_provider(connection: Connection, provider_id: int) -> list[str]:
    """Return the provider's aggregates, sorted."""
    return list(connection.execute(_FOR_PROVIDER, {"p": provider_id}).scalars())


def replace(
    transaction: Transaction, uuid: str, requested: Collection[str], *, compare: bool, generation: int | None = None
) -> int:
    """Set the provider's aggregates. Returns its new generation.

    compare: check `generation` and increment it (since microversion 1.19); otherwise the generation stays as it is.
    """
    if compare:
        row = providers.increment_generation(transaction, uuid, generation)
        new_generation = int(row.generation) + 1
    else:
        row = providers.lock(transaction, uuid)
        transaction.touch(row.id)
        new_generation = int(row.generation)
    current = set(list_for_provider(transaction.connection, row.id))
    removed, added = sorted(current - set(requested)), sorted(set(requested) - current)
    if removed:
        transaction.connection.execute(_REMOVE, [{"p": row.id, "a": aggregate} for aggregate in removed])
    if added:
        transaction.connection.execute(_ADD, [{"provider_id": row.id, "aggregate": aggregate} for aggregate in added])
    return new_generation
