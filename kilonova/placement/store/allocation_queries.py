"""Queries of allocations and usages for the API. Claims and candidate searches do not use them."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import field, replace
from datetime import datetime

import sqlalchemy as sa

from kilonova.core.data_classes import dataclass
from kilonova.placement.store.project_usages import CONSUMERS
from kilonova.placement.store.schema import (
    allocations,
    consumer_types,
    consumers,
    inventories,
    resource_classes,
    resource_providers,
)
from kilonova.placement.store.schema import project_usages as sums
from kilonova.sql.connection import Connection

UNKNOWN_TYPE = "unknown"
"""The type shown for a consumer without one."""


@dataclass(frozen=True, slots=True)
class ProviderAllocation:
    """A consumer's allocations from one provider (uuid, generation)."""

    uuid: str
    generation: int
    resources: dict[str, int]


@dataclass(frozen=True, slots=True)
class Consumer:
    """A consumer with all its allocations."""

    uuid: str
    project_id: str
    user_id: str
    generation: int
    consumer_type: str
    updated_at: datetime
    allocations: list[ProviderAllocation] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class ConsumerAllocation:
    """One consumer's allocations from a given provider. generation: the consumer's."""

    consumer: str
    generation: int
    updated_at: datetime
    resources: dict[str, int]


@dataclass(frozen=True, slots=True)
class Usage:
    """The amounts that a set of consumers uses, and the number of these consumers."""

    consumers: int
    resources: dict[str, int]


_used = sums.c.used
_OF_CONSUMER = (
    sa.select(
        consumers.c.project_id,
        consumers.c.user_id,
        consumers.c.generation,
        consumer_types.c.name,
        allocations.c.updated_at,
        resource_providers.c.uuid,
        resource_providers.c.generation,
        resource_classes.c.name,
        allocations.c.used,
    )
    .select_from(consumers)
    .join(allocations, allocations.c.consumer_id == consumers.c.id)
    .join(resource_providers, resource_providers.c.id == allocations.c.provider_id)
    .join(resource_classes, resource_classes.c.id == allocations.c.class_id)
    .outerjoin(consumer_types, consumer_types.c.id == consumers.c.consumer_type_id)
    .where(consumers.c.uuid == sa.bindparam("u"))
    .order_by(allocations.c.id)
)
_OF_PROVIDER = (
    sa.select(
        consumers.c.uuid, consumers.c.generation, allocations.c.updated_at, resource_classes.c.name, allocations.c.used
    )
    .select_from(allocations)
    .join(resource_classes, resource_classes.c.id == allocations.c.class_id)
    .join(consumers, consumers.c.id == allocations.c.consumer_id)
    .where(allocations.c.provider_id == sa.bindparam("p"))
    .order_by(allocations.c.id)
)
_USED = (
    sa.select(resource_classes.c.name, inventories.c.used)
    .join(resource_classes, resource_classes.c.id == inventories.c.class_id)
    .where(inventories.c.provider_id == sa.bindparam("p"))
    .order_by(inventories.c.class_id)
)
_PROJECT_SUMS = (
    sa.select(consumer_types.c.name, sums.c.class_id, resource_classes.c.name, sa.func.sum(_used))
    .select_from(sums)
    .outerjoin(resource_classes, resource_classes.c.id == sums.c.class_id)
    .outerjoin(consumer_types, consumer_types.c.id == sums.c.consumer_type_id)
    .where(sums.c.project_id == sa.bindparam("project"))
    .group_by(consumer_types.c.name, sums.c.class_id, resource_classes.c.name)
    .having(sa.func.sum(_used) != 0)
    .order_by(sums.c.class_id)
)
_USER_SUMS = _PROJECT_SUMS.where(sums.c.user_id == sa.bindparam("user"))


def get_consumer(connection: Connection, uuid: str) -> Consumer | None:
    """Read a consumer with its allocations; None if it has none."""
    consumer: Consumer | None = None
    by_provider: dict[str, ProviderAllocation] = {}
    for (
        project,
        user,
        generation,
        type_,
        updated_at,
        provider,
        provider_generation,
        class_name,
        used,
    ) in connection.execute(_OF_CONSUMER, {"u": uuid}):
        if consumer is None:
            consumer = Consumer(uuid, project, user, generation, type_ or UNKNOWN_TYPE, updated_at)
        elif updated_at > consumer.updated_at:  # imported rows of one claim may differ
            consumer = replace(consumer, updated_at=updated_at)
        allocation = by_provider.setdefault(provider, ProviderAllocation(provider, provider_generation, {}))
        allocation.resources[class_name] = used
    if consumer is not None:
        consumer.allocations.extend(by_provider.values())
    return consumer


def list_for_provider(connection: Connection, provider_id: int) -> list[ConsumerAllocation]:
    """Read all allocations from a provider, by consumer."""
    by_consumer: dict[str, ConsumerAllocation] = {}
    for uuid, generation, updated_at, class_name, used in connection.execute(_OF_PROVIDER, {"p": provider_id}):
        allocation = by_consumer.setdefault(uuid, ConsumerAllocation(uuid, generation, updated_at, {}))
        allocation.resources[class_name] = used
        if updated_at > allocation.updated_at:
            by_consumer[uuid] = replace(allocation, updated_at=updated_at)
    return list(by_consumer.values())


def get_provider_usage(connection: Connection, provider_id: int) -> dict[str, int]:
    """Return the amounts in use by class, for all inventories of a provider."""
    return {row.name: row.used for row in connection.execute(_USED, {"p": provider_id})}


def get_project_usages(connection: Connection, project: str, user: str | None) -> dict[str, Usage]:
    """Return the usage of a project, or of one of its users, by consumer type."""
    by_type: dict[str, Usage] = {}
    statement = _PROJECT_SUMS if user is None else _USER_SUMS
    for type_, class_id, class_name, used in connection.execute(statement, {"project": project, "user": user}):
        name = type_ or UNKNOWN_TYPE
        if class_id == CONSUMERS:
            by_type[name] = Usage(int(used), {})
        else:
            by_type[name].resources[class_name] = int(used)
    return by_type


def sum_usages(usages: Sequence[Usage]) -> Usage:
    """Add up several usages."""
    resources: dict[str, int] = {}
    for usage in usages:
        for name, used in usage.resources.items():
            resources[name] = resources.get(name, 0) + used
    return Usage(sum(usage.consumers for usage in usages), resources)
