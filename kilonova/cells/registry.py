"""Operator commands on the cell registry: managing cells and the mapping of hosts to cells.

They use only the databases, so they also work while no service is running.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import field
from typing import Any, Final

from kilonova.cells.cell_databases import CELL0
from kilonova.cells.cell_urls import NOT_CONFIGURED, ConfiguredUrls
from kilonova.conf.url_templates import check_variables, expand_database_url, expand_transport_url
from kilonova.core import ids
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Conflict, Invalid, NotFound
from kilonova.core.url_masking import mask_database_url, mask_transport_url
from kilonova.db.queries import cell_mappings, hosts, servers, services
from kilonova.sql import urls
from kilonova.sql.engine import Database

CELL0_NAME: Final = "cell0"
NO_TRANSPORT: Final = "none:///"
_BATCH_SIZE: Final = 500


class CellNotFound(NotFound):
    code, message = "no_such_cell", "There is no cell with the uuid {cell}."


class CellExists(Conflict):
    code = "cell_exists"
    message = "The cell {cell} ({name}) already has the {what} {address}."


class AddressMissing(Invalid):
    code, message = "cell_address_missing", "A cell needs a {what}: give {option}, or set {setting}."


class TransportInvalid(Invalid):
    code = "cell_transport_invalid"
    message = "{address} is not a message broker URL such as rabbit://USER:PASSWORD@HOST/."


class Cell0UpdateInvalid(Conflict):
    code, message = "cell0_stays", "cell0 cannot be disabled or enabled."


class CellHasHosts(Conflict):
    code, message = "cell_has_hosts", "The cell {cell} has {count} hosts: remove them, or remove it with --force."


class CellHasServers(Conflict):
    code, message = "cell_has_servers", "The cell {cell} has {count} servers: delete or move them first."


class CellHasDeletedServers(Conflict):
    code = "cell_has_deleted_servers"
    message = "The cell {cell} has records of {count} deleted servers, which --force removes with it."


class Cell0Exists(Conflict):
    code, message = "cell0_taken", "cell0 is in the registry already, with the database {address}."


class HostMappingNotFound(NotFound):
    code, message = "no_such_host", "There is no host {host} in any cell."


class HostInOtherCell(Conflict):
    code, message = "host_elsewhere", "The host {host} is in the cell {cell}."


class HostHasServers(Conflict):
    code, message = "host_has_servers", "The host {host} has {count} servers: delete or move them first."


@dataclass(frozen=True)
class DiscoveredCell:
    """The result of host discovery in one cell.

    hosts: the number of hosts registered in the cell's database.
    mapped: newly mapped hosts.
    elsewhere: hosts that are mapped to another cell, with that cell's uuid.
    """

    uuid: str
    name: str | None
    hosts: int
    mapped: tuple[str, ...] = ()
    elsewhere: dict[str, str] = field(default_factory=dict)


def map_cell0(api: Database, database_connection: str, configured: ConfiguredUrls = NOT_CONFIGURED) -> bool:
    """Register cell0; return False if it is already registered with this database.

    Raises Cell0Exists and AddressUnusable.
    """
    _check_urls(CELL0, NO_TRANSPORT, database_connection, configured)
    with api.write() as connection:
        row = cell_mappings.find(connection, CELL0)
        if row is None:
            cell_mappings.insert(connection, _build_row(CELL0, CELL0_NAME, NO_TRANSPORT, database_connection))
            return True
    if configured.show_database_url(row.database_connection) != configured.show_database_url(database_connection):
        raise Cell0Exists(address=mask_database_url(row.database_connection))
    return False


def create(
    api: Database,
    *,
    name: str | None,
    transport_url: str,
    database_connection: str,
    disabled: bool = False,
    configured: ConfiguredUrls = NOT_CONFIGURED,
) -> str:
    """Register a cell and return its UUID. Raises CellExists, TransportInvalid and AddressUnusable."""
    uuid = ids.new_uuid()
    _check_urls(uuid, transport_url, database_connection, configured)
    with api.write() as connection:
        _check_urls_unused(connection, uuid, transport_url, database_connection, configured)
        cell_mappings.insert(connection, _build_row(uuid, name, transport_url, database_connection, disabled))
    return uuid


def update(
    api: Database,
    uuid: str,
    *,
    disabled: bool | None = None,
    configured: ConfiguredUrls = NOT_CONFIGURED,
    **values: str,
) -> None:
    """Change a cell's name, transport_url, database_connection or disabled flag.

    Raises CellNotFound, Cell0UpdateInvalid, and the errors of `create`.
    """
    with api.write() as connection:
        row = _get_cell(connection, uuid)
        if disabled is not None and uuid == CELL0:
            raise Cell0UpdateInvalid
        transport = values.get("transport_url", row.transport_url)
        database = values.get("database_connection", row.database_connection)
        _check_urls(uuid, values.get("transport_url"), values.get("database_connection"), configured)
        _check_urls_unused(connection, uuid, transport, database, configured)
        changed = dict(values) | ({} if disabled is None else {"disabled": disabled})
        if changed:
            cell_mappings.update(connection, uuid, changed)


def delete(api: Database, uuid: str, *, force: bool = False) -> None:
    """Remove a cell from the registry, without touching its database.

    force: remove it even if it has hosts or records of deleted servers. Raises CellNotFound, CellHasServers,
    CellHasHosts and CellHasDeletedServers.
    """
    with api.write() as connection:
        row = _get_cell(connection, uuid)
        name = row.name or uuid
        cell_hosts = [host for _, cell, host in cell_mappings.list_hosts(connection) if cell == uuid]
        if cell_hosts and not force:
            raise CellHasHosts(cell=name, count=len(cell_hosts))
        existing, deleted = cell_mappings.count_servers(connection, uuid)
        if existing:
            raise CellHasServers(cell=name, count=existing)
        if deleted and not force:
            raise CellHasDeletedServers(cell=name, count=deleted)
        cell_mappings.remove(connection, uuid)


def list_cells(api: Database) -> list[Any]:
    """Return all cells sorted by name, cell0 first."""
    return sorted(cell_mappings.list_all(api), key=lambda row: (row.uuid != CELL0, row.name or "", row.id))


def list_hosts(api: Database, uuid: str | None = None) -> list[tuple[str | None, str, str]]:
    """List the mapped hosts of one cell or all cells, as (cell name, cell UUID, host). Raises CellNotFound."""
    with api.read() as connection:
        if uuid is not None:
            _get_cell(connection, uuid)
        return [row for row in cell_mappings.list_hosts(connection) if uuid in (None, row[1])]


def delete_host(api: Database, open_database: Callable[[str], Database], uuid: str, host: str) -> None:
    """Remove a host's mapping to its cell. If its agent still runs, host discovery may map it again.

    Raises CellNotFound, HostMappingNotFound, HostInOtherCell and HostHasServers.
    """
    with api.read() as connection:
        cell = _get_cell(connection, uuid)
        mapped_to = hosts.get_cells(connection, [host]).get(host)
    if mapped_to is None:
        raise HostMappingNotFound(host=host)
    if mapped_to != uuid:
        raise HostInOtherCell(host=host, cell=mapped_to)
    database = open_database(cell.database_connection)
    try:
        count = len(servers.list_on_host(database, host))
    finally:
        database.dispose()
    if count:
        raise HostHasServers(host=host, count=count)
    with api.write() as connection:
        hosts.unmap_host(connection, host)


def discover(
    api: Database, open_database: Callable[[str], Database], uuid: str | None = None, *, by_service: bool = False
) -> list[DiscoveredCell]:
    """Map the registered compute hosts that have no cell mapping yet, in one cell or all cells.

    by_service: find hosts by their compute service instead of their compute node. Raises CellNotFound.
    """
    with api.read() as connection:
        cells = [_get_cell(connection, uuid)] if uuid is not None else cell_mappings.read_all(connection)
    discovered = []
    for cell in (cell for cell in cells if cell.uuid != CELL0):
        database = open_database(cell.database_connection)
        try:
            with database.read() as connection:
                names = _list_reporting_hosts(connection, by_service)
        finally:
            database.dispose()
        discovered.append(_map_hosts(api, cell, names))
    return discovered


def _list_reporting_hosts(connection: Any, by_service: bool) -> list[str]:
    if not by_service:
        return hosts.list_cell_hosts(connection)
    return [service.host for service in services.list_services(connection, binary=hosts.COMPUTE)]


def _map_hosts(api: Database, cell: Any, names: list[str]) -> DiscoveredCell:
    mapped: list[str] = []
    elsewhere: dict[str, str] = {}
    for batch in _split_into_batches(names):
        mapped += hosts.map_hosts(api, cell.uuid, batch)
        with api.read() as connection:
            cell_of = hosts.get_cells(connection, batch)
        elsewhere |= {host: other for host, other in cell_of.items() if other != cell.uuid}
    return DiscoveredCell(cell.uuid, cell.name, len(names), tuple(mapped), elsewhere)


def _split_into_batches(names: list[str]) -> Iterable[list[str]]:
    return (names[start : start + _BATCH_SIZE] for start in range(0, len(names), _BATCH_SIZE))


def _get_cell(connection: Any, uuid: str) -> Any:
    row = cell_mappings.find(connection, uuid)
    if row is None:
        raise CellNotFound(cell=uuid)
    return row


def _check_urls(uuid: str, transport_url: str | None, database_url: str | None, configured: ConfiguredUrls) -> None:
    """Check the URLs that are given. Raises ConfigError for a template that cannot be filled in."""
    if database_url is not None:
        check_variables(database_url)
        urls.parse(expand_database_url(database_url, configured.database))
    if transport_url is not None and not (uuid == CELL0 and transport_url.startswith("none:")):
        check_variables(transport_url)
        scheme, separator, _ = expand_transport_url(transport_url, configured.transport).partition("://")
        if not scheme or not separator:
            raise TransportInvalid(address=mask_transport_url(transport_url))


def _check_urls_unused(
    connection: Any, uuid: str, transport_url: str, database_connection: str, configured: ConfiguredUrls
) -> None:
    """Raise CellExists if another cell has this database URL or transport URL.

    Two cells with the same URL would mix up their servers or messages.
    """
    for row in cell_mappings.read_all(connection):
        if row.uuid == uuid:
            continue
        if configured.show_database_url(row.database_connection) == configured.show_database_url(database_connection):
            masked = mask_database_url(database_connection)
            raise CellExists(cell=row.uuid, name=row.name or "no name", what="database", address=masked)
        if configured.show_transport_url(row.transport_url) == configured.show_transport_url(transport_url):
            masked = mask_transport_url(transport_url)
            raise CellExists(cell=row.uuid, name=row.name or "no name", what="transport URL", address=masked)


def _build_row(
    uuid: str, name: str | None, transport_url: str, database_connection: str, disabled: bool = False
) -> dict[str, Any]:
    return {
        "uuid": uuid,
        "name": name,
        "transport_url": transport_url,
        "database_connection": database_connection,
        "disabled": disabled,
    }
