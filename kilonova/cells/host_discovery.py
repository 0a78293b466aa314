"""Periodic discovery of new hosts and their mapping to cells.

`[scheduler] discover_hosts_in_cells_interval` sets the period. All schedulers run it, but only the leader does the
work: the first by host name among the schedulers that are up.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from kilonova.cells import registry
from kilonova.cells.cell_databases import Cell, Cells
from kilonova.core import clock
from kilonova.core.concurrency.periodic import PeriodicTasks, Task
from kilonova.db.queries import services
from kilonova.sql.engine import Database
from kilonova.sql.transient_errors import log_failure

LOG = logging.getLogger(__name__)

_SCHEDULER: Final = "nova-scheduler"


class HostDiscovery:
    """A thread that discovers hosts every `interval` seconds.

    host: this scheduler's name in the services table.
    down_time: seconds without a heartbeat after which another scheduler counts as down.
    """

    def __init__(
        self, cells: Cells, open_database: Callable[[str], Database], host: str, *, interval: float, down_time: float
    ) -> None:
        self._cells, self._open, self._host = cells, open_database, host
        self._down_time = down_time
        self._warned = False
        self.periodic = PeriodicTasks([Task("discovery", interval, self.run_once)], log_failure)

    def run_once(self) -> None:
        """Map newly registered compute hosts to their cells, if this scheduler is the leader.

        The leader is the first by host name among the schedulers that are up.
        """
        if not self._is_leader():
            return
        self._cells.refresh()
        discovered: list[registry.DiscoveredCell] = []
        for cell in self._cells:
            with _skip_unreadable(cell):
                discovered += registry.discover(self._cells.api, self._open, cell.uuid)
        if mapped := [f"{row.name or row.uuid}:{host}" for row in discovered for host in row.mapped]:
            LOG.info("Discovered %d new hosts: %s", len(mapped), ", ".join(mapped))
        for row in discovered:
            for host, other in sorted(row.elsewhere.items()):
                text = "Host %s reports in cell %s and is mapped to cell %s: it stays there"
                LOG.log(logging.DEBUG if self._warned else logging.WARNING, text, host, row.uuid, other)
                self._warned = True

    def _is_leader(self) -> bool:
        up = {self._host}
        for cell in self._cells:
            with _skip_unreadable(cell), cell.database.read() as connection:
                rows = services.list_services(connection, binary=_SCHEDULER)
                up |= {row.host for row in rows if row.is_up(clock.utcnow(), self._down_time)}
        return min(up) == self._host


@contextmanager
def _skip_unreadable(cell: Cell) -> Iterator[None]:
    """Log and suppress an exception from reading a cell, so that the other cells are still read."""
    try:
        yield
    except Exception as error:
        LOG.warning("New hosts of cell %s could not be looked for: %s", cell.name or cell.uuid, error)
