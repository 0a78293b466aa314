"""Opens the databases, message buses and API clients that a control plane process is configured to use.

It reads `[api_database]`, `[database]` (for processes that belong to a cell), `transport_url`, and the credentials and
endpoints of other services.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import replace
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any

from kilonova.bus import notifications
from kilonova.bus.interface import BrokerUnavailable, Bus
from kilonova.bus.transport_url import parse_location
from kilonova.cells.bus_routing import CellBuses
from kilonova.cells.cell_databases import API, CELL0, Cells, wrap_local_cell
from kilonova.cells.cell_urls import find_cell_of_broker, find_configured_cell
from kilonova.compute import settings as compute_settings
from kilonova.compute.api_context import ApiContext
from kilonova.compute.cell_fanout import read_cell
from kilonova.compute.cloud_status import get_database_label
from kilonova.conf import database_urls
from kilonova.conf.load import ConfigError
from kilonova.conf.url_templates import expand_transport_url
from kilonova.core import clock
from kilonova.core.concurrency.independent_calls import in_parallel
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Invalid, Unavailable
from kilonova.core.readiness import Check
from kilonova.db.queries import api_transport_url, cell_mappings, hosts
from kilonova.db.queries.hosts import AgentDirectory
from kilonova.db.schema_sync import require_api, require_cell
from kilonova.sql.database_clock import SharedClock
from kilonova.sql.engine import Database
from kilonova.sql.urls import mask_password, parse
from kilonova.wiring.api_context import create_api_context
from kilonova.wiring.broker import build_broker_check, open_bus
from kilonova.wiring.database_checks import build_database_check
from kilonova.wiring.process_components import Clients, build_clients
from kilonova.wiring.service_users import ServiceUsers

if TYPE_CHECKING:
    from kilonova.bus.amqp import AmqpBus

LOG = logging.getLogger(__name__)


class CellNotMapped(Invalid):
    """No registered cell has the database that `[database]` names."""

    code = "cell_not_mapped"
    message = "No cell has the database {url}: make it known with `kilonova cell create_cell`."


@dataclass(frozen=True)
class RegionConnections:
    """The open databases, message buses and API clients of a control plane process.

    own_bus: the bus of `transport_url`.
    of_region: whether the process's own broker is the region's (top-level) broker rather than only a cell's.
    """

    conf: Any
    databases: list[Database]
    cells: Cells
    bus: CellBuses
    own_bus: AmqpBus
    clients: Clients
    clock: SharedClock
    of_region: bool
    users: ServiceUsers

    @cached_property
    def notifier(self) -> notifications.Notifications:
        """The process's notification sender. A process that emits notifications starts and stops it."""
        return notifications.from_conf(self.conf)

    def create_api_context(self, journals: Sequence[str] | None = None) -> tuple[ApiContext, AgentDirectory]:
        """Call `api_context.create_api_context` with these connections. Its neighbours are other processes."""
        settings, keys = compute_settings.from_conf(self.conf), self.conf.password_keys
        api, agents = create_api_context(settings, self.cells, self.bus, self.clients, self.notifier, keys, journals)
        return replace(api, call_all=in_parallel), agents

    def list_checks(self, *, broker: bool = True, cell0: bool = False) -> list[Check]:
        """Return the readiness checks of a process that serves all cells, and is ready while one of them is up."""
        checks = [build_database_check(API, self.cells.api)]
        for cell in self.cells.list_all() if cell0 else self.cells:
            label = get_database_label(self.cells, cell.uuid)
            checks.append(build_database_check(label, cell.database, redundant=cell.uuid != CELL0))
        return [*checks, build_broker_check(self.own_bus)] if broker else checks

    def disconnect(self) -> None:
        """Close the message buses and stop the shared clock, but leave the databases open."""
        self.bus.close()
        self.clock.stop()

    def close(self) -> None:
        """Close the message buses and the databases, after a failed start."""
        self.disconnect()
        for database in self.databases:
            database.dispose()


class RegionBrokerUnknown(Unavailable):
    """The URL of the top-level message broker is unknown, because no process has published it yet.

    A conductor compares that URL with its own broker's. It runs the workflows stored in the API database only if both
    are the same.
    """

    code = "region_unknown"
    message = "Where the region's broker is, its first API or scheduler process tells, and none has been started yet."


def open_region(
    conf: Any, *, for_clients: bool = False, of_cell: bool = False, publish: bool = True
) -> RegionConnections:
    """Open the databases, message buses and API clients that the configuration names.

    Afterwards the process uses the API database's clock.

    for_clients: fail bus calls after about two seconds without a broker, because API clients are waiting.
    of_cell: the process belongs to the cell in `[database]`, if that is set; `transport_url` is then the cell's broker.
    publish: False for a service whose `transport_url` may be a cell's, or unreachable.

    Raises DatabaseEmpty, DatabaseOlder or DatabaseNewer unless the API database's schema matches this release.
    `kilonova db sync` fixes the first two. A cell's process raises RegionBrokerUnknown until a process outside the
    cells has published the top-level broker's URL.
    """
    opened: list[Database] = []
    open_cell = database_urls.build_opener(conf)

    def track(database: Database) -> Database:
        opened.append(database)
        return database

    try:
        api = track(database_urls.open_database(conf, "api_database"))
        require_api(api)
        cells = Cells(api, lambda url: track(open_cell(url)))
        region_url = _find_separate_region_url(conf, api) if of_cell and conf.database.connection else None
        if region_url is None and conf.transport_url and publish:
            _publish_transport_url(conf, api)
    except BaseException:
        for database in opened:
            database.dispose()
        raise
    urls = _TransportUrls(cells.api, conf.transport_url, region_url)
    own = open_bus(conf, for_clients=for_clients)
    bus = CellBuses(
        own,
        lambda url: _connect_bus(conf, url),
        urls.get_url,
        urls.build_cell_finder(cells),
    )
    return _assemble(conf, opened, cells, bus, own, of_region=region_url is None)


def open_local_cell(conf: Any) -> RegionConnections:
    """Open only the cell that `[database]` and `transport_url` name, for a console proxy without the API database.

    Raises the schema errors of `open_region`.
    """
    database = database_urls.open_database(conf, "database")
    try:
        require_cell(database)
        own = open_bus(conf, for_clients=True)
    except BaseException:
        database.dispose()
        raise
    cells = wrap_local_cell(database)
    bus = CellBuses(own, lambda _url: own, lambda _database: None, lambda _agent: next(iter(cells)).uuid)
    return _assemble(conf, [database], cells, bus, own, of_region=False)


def _assemble(
    conf: Any, opened: list[Database], cells: Cells, bus: CellBuses, own: AmqpBus, *, of_region: bool
) -> RegionConnections:
    users = ServiceUsers(conf)
    clients = build_clients(users.create_client)
    connections = RegionConnections(conf, opened, cells, bus, own, clients, SharedClock(cells.api), of_region, users)
    try:
        connections.clock.start()
    except BaseException:
        connections.close()
        raise
    return connections


def _connect_bus(conf: Any, url: str) -> Bus:
    """Connect to the broker of another cell or of the region.

    Raises BrokerUnavailable if it is down, so that callers do not wait.
    """
    bus = open_bus(conf, url, for_clients=True)
    try:
        bus.connect()
    except BaseException as error:
        bus.close()
        if isinstance(error, ConfigError):  # the caller may be an API request, whose client must not see this
            LOG.error("Nothing can be sent to another cell: %s", error)
            raise BrokerUnavailable from error
        raise
    return bus


def _publish_transport_url(conf: Any, api: Database) -> None:
    """Store the region's transport URL. Other processes rely on it, so only one that works replaces it."""
    if api_transport_url.get_transport_url(api) not in (None, conf.transport_url):
        with closing(open_bus(conf, for_clients=True)) as bus:
            bus.connect()
    api_transport_url.publish_transport_url(api, conf.transport_url)


def _find_separate_region_url(conf: Any, api: Database) -> str | None:
    """Return the region's transport URL if this process's cell has a different broker, otherwise None."""
    stored = api_transport_url.get_transport_url(api)
    if stored is None:
        if sum(row.uuid != CELL0 for row in cell_mappings.list_all(api)) > 1:
            raise RegionBrokerUnknown
        return None  # the first start of a region with one cell
    return None if parse_location(stored) == parse_location(conf.transport_url or "") else stored


class _TransportUrls:
    """A cached lookup of the message broker URLs of the cells and the top level, and of each agent's cell.

    own: the broker URL of this process.
    region: the top-level broker's URL; None if it equals `own`.
    """

    def __init__(self, api: Database, own: str, region: str | None) -> None:
        self._api, self._own, self._region = api, parse_location(own or ""), region
        self._configured = own
        self._known: dict[str, str] = {}

    def get_url(self, database: str) -> str | None:
        """Return the message broker URL for a cell, or the top-level broker's URL if `database` is `api`.

        Returns None if this process uses that broker itself.
        """
        if database == API:
            return self._region
        if database not in self._known:
            self._known = {row.uuid: row.transport_url for row in cell_mappings.list_all(self._api)}
        address = self._known.get(database)
        if not address or address.startswith("none:"):
            return self._region
        address = expand_transport_url(address, self._configured)
        return None if parse_location(address) == self._own else address

    def build_cell_finder(self, cells: Cells) -> Callable[[str], str | None]:
        """Return a function that finds an agent's cell by the agent's id, caching results for a minute."""
        known: dict[str, tuple[str, float]] = {}

        def find(agent: str) -> str | None:
            if agent in known and clock.monotonic() < known[agent][1]:
                return known[agent][0]
            for cell in cells:
                if read_cell(cell, partial(hosts.has_agent, agent=agent)):
                    known[agent] = (cell.uuid, clock.monotonic() + 60)
                    return cell.uuid
            return None

        return find


def find_own_cell(conf: Any, cells: Cells) -> str | None:
    """Return the UUID of the cell whose database `[database]` names, or None if the option is not set.

    If it names cell0, return the cell that shares this process's broker, if any: its agents report to this process too.

    Raises CellNotMapped, or the schema errors of `open_region` if the cell's schema does not match this release.
    """
    if not conf.database.connection:
        return None
    rows = cell_mappings.list_all(cells.api)
    row = find_configured_cell(rows, conf.database.connection)
    if row is None:
        raise CellNotMapped(url=mask_password(parse(conf.database.connection)))
    if row.uuid == CELL0 and (row := find_cell_of_broker(rows, conf.transport_url)) is None:
        return None
    require_cell(cells.database(row.uuid))
    return str(row.uuid)
