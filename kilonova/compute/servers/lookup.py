"""Lookup of a server by its id.

The API database maps the id to a cell, whose database has the row. Before the server has a cell, there is a build
request.
"""

from __future__ import annotations

from collections.abc import Collection

from kilonova.compute.api_context import ApiContext
from kilonova.core import ids
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Conflict, NotFound
from kilonova.core.server import BlockDevice, Server, ServerExtra
from kilonova.db.queries import block_devices, build_requests, servers


class ServerNotFound(NotFound):
    """The server does not exist, or the caller may not see it."""

    code, message = "server_not_found", "Instance {server} could not be found."


class ServerHasNoCell(Conflict):
    """The server is still waiting for the scheduler and has no cell, which this request requires."""

    code, message = "server_has_no_cell", "Instance {server} is not ready: it is still being scheduled."


@dataclass(frozen=True, slots=True)
class FoundServer:
    """The result of a server lookup: the server and the UUID of its cell.

    A server that is not scheduled yet has no `cell`, and `request` is its build request. partial: its cell is
    unreachable, so the server has only the attributes that the API database knows.
    """

    server: Server
    cell: str | None
    request: build_requests.BuildRequest | None = None
    partial: bool = False

    @property
    def uuid(self) -> str:
        """The server's uuid."""
        return self.server.uuid

    @property
    def project_id(self) -> str:
        """The server's project id, for use as a policy target."""
        return self.server.project_id

    @property
    def user_id(self) -> str:
        """The server's user id, for use as a policy target."""
        return self.server.user_id


def find(api: ApiContext, ctx: Context, uuid: str, *, deleted: bool = False) -> FoundServer:
    """Return a server by UUID. Administrators find all servers. deleted: also find deleted servers.

    Raises ServerNotFound, also for servers of other projects, so that ids cannot be probed.
    """
    found = _find(api, uuid, deleted=deleted) if ids.is_uuid_like(uuid) else None
    if found is None or not (ctx.is_admin or found.server.project_id == ctx.project_id):
        raise ServerNotFound(server=uuid)
    return found


def _find(api: ApiContext, uuid: str, *, deleted: bool) -> FoundServer | None:
    for _ in range(2):  # the server may get its cell, or another one, between the two reads
        mapping = build_requests.get_mapping(api.cells.api, uuid)
        if mapping is None:
            return None
        if mapping.cell_uuid is not None:
            server = servers.get(api.cells.database(mapping.cell_uuid), mapping.uuid, deleted=deleted)
            if server is None and not mapping.queued_for_delete:
                continue
            return None if server is None else FoundServer(server, mapping.cell_uuid)
        request = build_requests.get(api.cells.api, uuid)
        if request is not None:
            return FoundServer(request.server, None, request)
    return None


def load_from_cells(api: ApiContext, uuids: Collection[str]) -> list[Server]:
    """Load the servers with these UUIDs, omitting those that are deleted or have no cell yet."""
    with api.cells.api.read() as connection:
        mapped = build_requests.get_mappings(connection, sorted(uuids))
    by_cell: dict[str, list[str]] = {}
    for uuid, mapping in mapped.items():
        if mapping.cell_uuid is not None:
            by_cell.setdefault(mapping.cell_uuid, []).append(uuid)
    loaded = [
        server
        for cell, cell_uuids in by_cell.items()
        for server in servers.get_many(api.cells.database(cell), cell_uuids)
    ]
    return [server for server in loaded if not server.deleted]


def require_cell(found: FoundServer) -> tuple[Server, str]:
    """Return the server and its cell's UUID. Raises ServerHasNoCell if it is not scheduled yet."""
    if found.cell is None:
        raise ServerHasNoCell(server=found.server.uuid)
    return found.server, found.cell


def get_extra(api: ApiContext, found: FoundServer) -> ServerExtra:
    """Load the server's rarely needed fields, such as user data and injected files."""
    if found.request is not None:
        return found.request.extra
    assert found.cell is not None
    rows = servers.get_extras(api.cells.database(found.cell), [found.server.uuid])
    return rows.get(found.server.uuid, ServerExtra())


def list_block_devices(api: ApiContext, found: FoundServer) -> list[BlockDevice]:
    """Return the server's block devices."""
    if found.request is not None:
        return found.request.devices
    assert found.cell is not None
    return block_devices.list_for_server(api.cells.database(found.cell), found.server.uuid)
