"""ApiContext: the databases, bus, settings and service clients shared by API operations and workflows."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import field
from typing import Any

from kilonova.bus.interface import Bus
from kilonova.bus.notifications import Notifications
from kilonova.cells.cell_databases import API, Cells
from kilonova.clients.accelerators import Accelerators
from kilonova.clients.baremetal import BareMetal
from kilonova.clients.fencing import FencingFailed
from kilonova.clients.identity import Identity
from kilonova.clients.images import Images
from kilonova.clients.network import Network
from kilonova.clients.placement import Placement
from kilonova.clients.port_batches import PortBatches
from kilonova.clients.shares import Shares
from kilonova.clients.volumes import Volumes
from kilonova.compute.servers.password_encryption import PasswordCipher
from kilonova.compute.settings import ComputeSettings
from kilonova.core.concurrency.independent_calls import CallAll, in_turn
from kilonova.core.data_classes import dataclass
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.db import api_schema, cell_schema
from kilonova.db.queries.way_back import WayBackCache
from kilonova.db.queries.workflows.journal import get_tables
from kilonova.db.queries.workflows.journal_statements import JournalTables
from kilonova.sql.engine import Database

_API_JOURNAL = get_tables(api_schema.metadata)
_CELL_JOURNAL = get_tables(cell_schema.metadata)


def _refuse_check(_host: str, _address: str | None) -> str | None:
    raise FencingFailed(reason="This process checks no hosts.")


@dataclass(frozen=True)
class ApiContext:
    """The dependencies of API operations, workflow steps and reconcilers; one object per process.

    agent_of: finds the agent of a host.
    resources_of: returns the Placement resources that a request spec needs, by resource class.
    passwords: encrypts the administrator passwords of new servers.

    journals: names of the databases whose workflows this process runs; None for all.
    call_all: makes calls to other services that do not depend on each other. Only one may use the workflow's run.
    way_back: what the API refuses so that the cloud can be given back to Nova.
    check_host: like `Fencing.check`. Only conductors reach the hosts for that.
    """

    cells: Cells
    bus: Bus
    settings: ComputeSettings
    images: Images
    network: Network
    volumes: Volumes
    placement: Placement
    identity: Identity
    accelerators: Accelerators
    baremetal: BareMetal
    shares: Shares
    agent_of: Callable[[str], Any]
    resources_of: Callable[[RequestSpec], Mapping[str, int]]
    passwords: PasswordCipher = field(default_factory=PasswordCipher)
    journals: tuple[str, ...] | None = None
    notifications: Notifications = field(default_factory=lambda: Notifications(None))
    port_batches: PortBatches = field(default_factory=PortBatches)
    call_all: CallAll = in_turn
    way_back: WayBackCache = field(default_factory=WayBackCache)
    check_host: Callable[[str, str | None], str | None] = _refuse_check

    def databases(self) -> Sequence[str]:
        """Return the names of the databases whose workflows this process runs."""
        return self.cells.names() if self.journals is None else self.journals

    def database(self, name: str) -> tuple[Database, JournalTables]:
        """Return the named database, and the tables in which it stores its workflows (the journal)."""
        return self.cells.database(name), _API_JOURNAL if name == API else _CELL_JOURNAL
