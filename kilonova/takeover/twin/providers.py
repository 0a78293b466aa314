"""Copies Placement's database into a twin, and answers the questions that copying hosts and servers has."""

from __future__ import annotations

from collections.abc import Iterable

import sqlalchemy as sa

from kilonova.core.pci.placement import provider_uuid
from kilonova.core.scheduling.port_resources import Resources
from kilonova.operate.placement import importer
from kilonova.placement.store.schema import allocations, consumers, inventories, resource_classes, resource_providers
from kilonova.sql.engine import Database
from kilonova.takeover.problems import Report, TakeoverRefused

_P, _I, _A, _C = resource_providers.c, inventories.c, allocations.c, resource_classes.c
_PROVIDERS = sa.select(_P.name, _P.uuid)
_RESERVED = sa.select(_C.name, _I.reserved).where(
    _P.uuid == sa.bindparam("b_uuid"), _I.provider_id == _P.id, _I.class_id == _C.id
)
_ALLOCATED = sa.select(_P.uuid, _C.name, _A.used).where(
    consumers.c.uuid == sa.bindparam("b_uuid"),
    _A.consumer_id == consumers.c.id,
    _A.provider_id == _P.id,
    _A.class_id == _C.id,
)
_SET_UUID = resource_providers.update().where(_P.name == sa.bindparam("b_name"))


class CopiedPlacement:
    """The twin's Placement database, filled from the one at `url`. Raises TakeoverRefused and the importer's errors."""

    def __init__(self, database: Database, url: str, progress: importer.Progress, report: Report) -> None:
        result = importer.run(database, url, importer.ImportOptions(), progress)
        if not result.written:
            raise TakeoverRefused(reason="The copy of Placement's database differs from it. See `placement import`.")
        report.warnings += result.notes
        self._database = database
        with database.read() as connection:
            self._uuids = {row.name: row.uuid for row in connection.execute(_PROVIDERS)}
        self._known = set(self._uuids.values())

    def has_provider(self, uuid: str) -> bool:
        """Return whether Placement has a provider."""
        return uuid in self._known

    def get_reserved(self, provider: str) -> dict[str, int]:
        """Return a provider's reserved amounts by resource class."""
        with self._database.read() as connection:
            return {row.name: row.reserved for row in connection.execute(_RESERVED, {"b_uuid": provider})}

    def get_allocations(self, consumer: str) -> Resources:
        """Return a consumer's amounts by provider and resource class."""
        amounts: Resources = {}
        with self._database.read() as connection:
            for provider, name, used in connection.execute(_ALLOCATED, {"b_uuid": consumer}):
                amounts.setdefault(provider, {})[name] = used
        return amounts

    def adopt_cards(self, root: str, node: str, cards: Iterable[str]) -> bool:
        """Give the providers of a host's PCI cards the UUIDs by which the scheduler finds the cards' addresses.

        Returns whether any card has a provider.
        """
        names = {name: card for card in cards if (name := f"{node}_{card.upper()}") in self._uuids}
        with self._database.write() as connection:
            for name, card in names.items():
                connection.execute(_SET_UUID, {"b_name": name, "uuid": provider_uuid(root, card)})
        return bool(names)
