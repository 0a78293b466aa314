"""Both deployments of a shared cloud, as fronts, the follower and the commands see them."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from functools import cached_property
from typing import Any

import sqlalchemy as sa

from kilonova.cells.cell_databases import Cell, Cells
from kilonova.conf.takeover_settings import TakeoverSettings
from kilonova.db.api_schema import takeover as phases
from kilonova.db.queries import services, takeover
from kilonova.db.queries.hosts import COMPUTE
from kilonova.db.queries.services import Service
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database
from kilonova.takeover import records
from kilonova.takeover.gradual.nova_api import NovaApi
from kilonova.takeover.gradual.nova_databases import NovaDatabases
from kilonova.takeover.problems import TakeoverRefused
from kilonova.takeover.source import NovaCell, NovaSource, NovaUrls
from kilonova.wiring.service_users import ServiceUsers

LOCK_CELL = sa.select(records.facts.c.name).where(records.facts.c.name == records.LOCK).with_for_update()
_PHASE = sa.select(phases.c.phase)
_PHASE_LOCKED = _PHASE.with_for_update()


class Sides:
    """Kilonova's databases, and Nova's databases and API. Raises ConfigError and TakeoverRefused."""

    def __init__(self, conf: Any, cells: Cells) -> None:
        self.conf, self.cells, self.settings = conf, cells, TakeoverSettings.from_conf(conf)
        self.nova_conf = self.settings.load_novas()
        self.databases = NovaDatabases(NovaUrls.from_conf(self.nova_conf, {}, use_mappings=True))
        users = ServiceUsers(conf)
        self.nova = NovaApi(self.settings.api_url, users.create_transport("takeover"), users.get_tokens())

    @cached_property
    def cell_uuids(self) -> dict[str, str]:
        """The UUID in Kilonova of each cell, by its UUID in Nova."""
        return dict(records.read_fact(self.cells.api, records.SOURCES)["cells"])

    def get_cell(self, cell: NovaCell) -> Cell:
        """Return the copy of a cell of Nova. Raises TakeoverRefused."""
        if cell.uuid not in self.cell_uuids:
            raise TakeoverRefused(
                reason=f"Nova's cell {cell.name} has no copy. Cells cannot be added to a shared cloud."
            )
        return self.cells.cell(self.cell_uuids[cell.uuid])

    @contextmanager
    def open_cell(self, cell: Cell) -> Iterator[tuple[NovaSource, NovaCell]]:
        """Yield Nova's databases, and the original of a cell. Raises TakeoverRefused."""
        with self.databases.open() as source:
            if (
                found := next((row for row in source.cells if self.cell_uuids.get(row.uuid) == cell.uuid), None)
            ) is None:
                raise TakeoverRefused(reason=f"Nova does not have the cell {cell.name or cell.uuid}.")
            yield source, found

    def list_cells(self) -> list[Cell]:
        """Return the cells that both sides have, with cell0."""
        return [self.cells.cell(uuid) for uuid in self.cell_uuids.values()]

    def list_hosts(self) -> dict[str, tuple[Service, Cell]]:
        """Return the compute service and the cell of each host of both sides."""
        hosts: dict[str, tuple[Service, Cell]] = {}
        for cell in self.cells:
            with cell.database.read() as connection:
                hosts |= {row.host: (row, cell) for row in services.list_services(connection, binary=COMPUTE)}
        return hosts

    @contextmanager
    def lock(self, cell: Database) -> Iterator[Connection]:
        """Yield a transaction in which no other process changes the copy or an owner. Raises TakeoverRefused."""
        with cell.write() as connection:
            connection.execute(LOCK_CELL)
            with self.cells.api.read() as other:
                require_shared(other)
            yield connection


def require_shared(connection: Connection, *, lock: bool = False) -> None:
    """Raise TakeoverRefused unless the cloud is shared. lock: keep it so until the transaction ends."""
    if connection.execute(_PHASE_LOCKED if lock else _PHASE).scalar() != takeover.SHARED:
        raise TakeoverRefused(
            reason="Kilonova does not share this cloud with Nova. `kilonova import status` prints the next step."
        )
