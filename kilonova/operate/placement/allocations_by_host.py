"""Reads all allocations with the names of hosts and resource classes, for comparison with Nova's servers."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime, timedelta
from typing import Any, Final

import sqlalchemy as sa

from kilonova.core.data_classes import dataclass
from kilonova.placement.store.schema import (
    allocations,
    consumer_types,
    consumers,
    provider_traits,
    resource_classes,
    resource_providers,
    traits,
)
from kilonova.sql.engine import Database

SHARING: Final = "MISC_SHARES_VIA_AGGREGATE"
_PAGE_SIZE: Final = 1000


@dataclass(frozen=True, slots=True)
class Amount:
    """An allocated amount. root: the name of the provider tree's root. shared: the provider is a sharing provider."""

    provider: str
    root: str
    shared: bool
    resource_class: str
    used: int


@dataclass(frozen=True, slots=True)
class ConsumerAllocations:
    """A consumer with its allocations. age: the time since its last change, by the database's clock."""

    consumer: str
    consumer_type: str | None
    generation: int
    project_id: str
    user_id: str
    age: timedelta
    amounts: tuple[Amount, ...]

    def by_class(self) -> dict[str, int]:
        """Return the consumer's allocated amounts by resource class, summed over all providers."""
        sums: dict[str, int] = {}
        for amount in self.amounts:
            sums[amount.resource_class] = sums.get(amount.resource_class, 0) + amount.used
        return sums

    def by_provider(self) -> dict[str, dict[str, int]]:
        """Return the consumer's allocated amounts by provider UUID and resource class, as in the API."""
        amounts: dict[str, dict[str, int]] = {}
        for amount in self.amounts:
            amounts.setdefault(amount.provider, {})[amount.resource_class] = amount.used
        return amounts


_root = resource_providers.alias("root")
_CONSUMERS = (
    sa.select(consumers, consumer_types.c.name.label("type"))
    .outerjoin(consumer_types, consumer_types.c.id == consumers.c.consumer_type_id)
    .where(consumers.c.id > sa.bindparam("after"))
    .order_by(consumers.c.id)
    .limit(_PAGE_SIZE)
)
_AMOUNTS = (
    sa.select(
        allocations.c.consumer_id,
        allocations.c.used,
        resource_providers.c.uuid,
        resource_providers.c.id,
        _root.c.name.label("root"),
        resource_classes.c.name.label("resource_class"),
    )
    # Outer joins fix the order: with outdated statistics, MariaDB would read all allocations for each page.
    .outerjoin(resource_providers, resource_providers.c.id == allocations.c.provider_id)
    .outerjoin(_root, _root.c.id == resource_providers.c.root_id)
    .outerjoin(resource_classes, resource_classes.c.id == allocations.c.class_id)
    .where(allocations.c.consumer_id.in_(sa.bindparam("ids", expanding=True)))
)
_SHARING_PROVIDERS = (
    sa.select(provider_traits.c.provider_id)
    .join(traits, traits.c.id == provider_traits.c.trait_id)
    .where(traits.c.name == SHARING)
)
_EPOCH: Final = datetime(1970, 1, 1)
_ZERO: Final = timedelta()


def iter_pages(database: Database) -> Iterator[list[ConsumerAllocations]]:
    """Yield all consumers that have allocations, in pages."""
    after, now = 0, _read_database_time(database)
    while True:
        with database.read() as connection:
            sharing = set(connection.execute(_SHARING_PROVIDERS).scalars())
            rows = connection.execute(_CONSUMERS, {"after": after}).all()
            if not rows:
                return
            after = rows[-1].id
            by_consumer: dict[int, list[Amount]] = {}
            for row in connection.execute(_AMOUNTS, {"ids": [row.id for row in rows]}):
                amount = Amount(row.uuid, row.root or "", row.id in sharing, row.resource_class, row.used)
                by_consumer.setdefault(row.consumer_id, []).append(amount)
        yield [
            _to_consumer_allocations(row, by_consumer[row.id], max(now - row.updated_at, _ZERO))
            for row in rows
            if row.id in by_consumer
        ]


def _read_database_time(database: Database) -> datetime:
    with database.read() as connection:
        return _EPOCH + timedelta(milliseconds=float(connection.execute(sa.select(database.now())).scalar_one()))


def _to_consumer_allocations(row: Any, amounts: list[Amount], age: timedelta) -> ConsumerAllocations:
    return ConsumerAllocations(row.uuid, row.type, row.generation, row.project_id, row.user_id, age, tuple(amounts))
