"""Reads the reports of `kilonova import host` from each broker that a host's configuration file may name."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

from kilonova.bus.transport_url import parse_location
from kilonova.cells.cell_urls import ConfiguredUrls
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError
from kilonova.db.queries import cell_mappings
from kilonova.takeover.importing.importer import Target
from kilonova.takeover.source import NovaCell


@dataclass(frozen=True)
class Brokers:
    """The brokers of two deployments.

    nova, ours: their configurations.
    use_mappings: also contact the URLs that Nova has stored. In a restored dump, these are production's.
    """

    nova: Any
    ours: Any
    copy: Target | None
    use_mappings: bool

    def fetch(self, warnings: list[str], cell: NovaCell, hosts: Sequence[str]) -> Iterator[bytes]:
        """Yield the reports of a cell's hosts, and add a warning for each broker that cannot be read."""
        for conf, url in {parse_location(url): (conf, url) for conf, url in self._list(cell) if url}.values():
            try:
                from kilonova.bus import host_reports

                yield from host_reports.read(conf, url, hosts).values()
            except ImportError:
                warnings.append("The checks of hosts cannot be read without the extra rabbitmq.")
                return
            except KilonovaError as error:
                warnings.append(f"The checks of hosts cannot be read. {error.text}")

    def _list(self, cell: NovaCell) -> Iterator[tuple[Any, str | None]]:
        yield self.nova, self.nova.transport_url
        if self.use_mappings:
            theirs = ConfiguredUrls(transport=self.nova.transport_url)
            yield self.nova, theirs.show_transport_url(cell.mapping["transport_url"] or "")
        for row in cell_mappings.list_all(self.copy.cells.api) if self.copy else ():
            if self.copy and row.uuid == self.copy.cell_uuids[cell.uuid]:
                yield self.ours, ConfiguredUrls(transport=self.ours.transport_url).show_transport_url(row.transport_url)
