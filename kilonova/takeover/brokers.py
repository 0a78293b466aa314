"""The brokers that a host's file may name, which have its report and the queue of its nova-compute."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from kilonova.bus.transport_url import parse_location
from kilonova.cells.cell_urls import ConfiguredUrls
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError
from kilonova.db.queries import cell_mappings
from kilonova.db.queries.hosts import COMPUTE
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

    def fetch(
        self, warnings: list[str], cell: NovaCell, hosts: Sequence[str], *, only_ours: bool = False
    ) -> Iterator[bytes]:
        """Yield the reports of a cell's hosts, and add a warning for each broker that cannot be read."""
        for conf, url in (row for row in self._list_distinct(cell) if row[0] is self.ours or not only_ours):
            with _warning(warnings, "The checks of hosts cannot be read"):
                from kilonova.bus import host_reports

                yield from host_reports.read(conf, url, hosts).values()

    def list_running(self, warnings: list[str], cell: NovaCell, hosts: Sequence[str] = ()) -> Iterator[str]:
        """Yield those hosts, or all of a cell, whose nova-compute runs. Without a conductor, it writes no heartbeat."""
        hosts = hosts or sorted({row["host"] for row in cell.database.read("services", "binary", [COMPUTE])} - {None})
        for conf, url in self._list_distinct(cell) if hosts else ():
            with _warning(warnings, "It cannot be checked whether a nova-compute runs"):
                from kilonova.bus import nova_queues

                yield from nova_queues.list_listening(conf, url, hosts)

    def purge(self, cell: NovaCell, host: str) -> None:
        """Delete the messages for a host's nova-compute. Raises BrokerUnreachable and ConfigError."""
        from kilonova.bus import nova_queues

        for conf, url in self._list_distinct(cell):
            nova_queues.purge(conf, url, host)

    def _list_distinct(self, cell: NovaCell) -> Iterable[tuple[Any, str]]:
        return {parse_location(url): (conf, url) for conf, url in self._list(cell) if url}.values()

    def _list(self, cell: NovaCell) -> Iterator[tuple[Any, str | None]]:
        yield self.nova, self.nova.transport_url
        if self.use_mappings:
            theirs = ConfiguredUrls(transport=self.nova.transport_url)
            yield self.nova, theirs.show_transport_url(cell.mapping["transport_url"] or "")
        for row in cell_mappings.list_all(self.copy.cells.api) if self.copy else ():
            if self.copy and row.uuid == self.copy.cell_uuids[cell.uuid]:
                yield self.ours, ConfiguredUrls(transport=self.ours.transport_url).show_transport_url(row.transport_url)


@contextmanager
def _warning(warnings: list[str], text: str) -> Iterator[None]:
    try:
        yield
    except (ImportError, KilonovaError) as error:
        warning = f"{text}. {error.text}" if isinstance(error, KilonovaError) else f"{text} without the extra rabbitmq."
        if warning not in warnings:
            warnings.append(warning)
