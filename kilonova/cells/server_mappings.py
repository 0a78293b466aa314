"""Operator commands on the mapping of servers to cells. They use only the databases."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from kilonova.cells.cell_databases import Cell, Cells
from kilonova.core.errors import NotFound
from kilonova.core.server import Server
from kilonova.db.queries import block_devices, build_requests, servers
from kilonova.db.queries.listing import server_scan
from kilonova.db.schema_sync import require_cell
from kilonova.sql import connectivity


class ServerNotMapped(NotFound):
    code = "server_not_mapped"
    message = "Instance {server} does not exist, or has no mapping, which `cell_v2 map_instances` would create."


class ServerWithoutCell(NotFound):
    code, message = "server_without_cell", "Instance {server} is in no cell, because it has not been scheduled yet."


class ServerNotArchived(NotFound):
    code, message = (
        "server_not_archived",
        "Instance {server} is deleted. `db archive_deleted_rows` removes its mapping.",
    )


class ServerNotInCell(NotFound):
    code, message = "server_not_in_cell", "Instance {server} is mapped to the cell {cell}, which has no record of it."


@contextmanager
def use_cell(cell: Cell) -> Iterator[None]:
    """Check a cell's schema, and name its database in the errors of the block."""
    with connectivity.translate_errors(cell.database):
        require_cell(cell.database)
        yield


def iter_pages(cell: Cell) -> Iterator[list[Server]]:
    """Yield the servers of a cell in pages. Raises the errors of `use_cell`."""
    with use_cell(cell):
        yield from server_scan.iter_pages(cell.database)


def find_server(cells: Cells, uuid: str) -> tuple[Cell, Server]:
    """Return a server and the cell that it is mapped to.

    Raises ServerNotMapped, ServerWithoutCell, ServerNotArchived and ServerNotInCell.
    """
    mapping = build_requests.get_mapping(cells.api, uuid)
    if mapping is None:
        raise ServerNotMapped(server=uuid)
    if mapping.cell_uuid is None:
        raise ServerWithoutCell(server=uuid)
    cell = cells.cell(mapping.cell_uuid)
    with use_cell(cell):
        server = servers.get(cell.database, uuid, deleted=True)
    if server is None:
        raise ServerNotInCell(server=uuid, cell=cell.name or cell.uuid)
    if server.deleted:
        raise ServerNotArchived(server=uuid)
    return cell, server


def map_servers(cells: Cells, cell: Cell, limit: int | None = None) -> tuple[int, bool]:
    """Create the missing mappings of up to `limit` servers of a cell. Return their number, and whether more remain."""
    count = 0
    for page in iter_pages(cell):
        with cells.api.read() as connection:
            mapped = build_requests.get_mappings(connection, [server.uuid for server in page])
        for server in (server for server in page if server.uuid not in mapped):
            if count == limit:
                return count, True
            count += _map_server(cells, cell, server.uuid)
    return count, False


def _map_server(cells: Cells, cell: Cell, uuid: str) -> bool:
    server = servers.get(cell.database, uuid)  # it may have been deleted and archived since the page was read
    if server is None:
        return False
    devices = block_devices.list_for_server(cell.database, uuid)
    try:
        with cells.api.write() as connection:
            build_requests.restore_mapping(connection, server, devices, cell.uuid)
    except Exception as error:
        if not servers.is_duplicate(error):  # a conductor's reconciler makes the same repair
            raise
        return False
    return True
