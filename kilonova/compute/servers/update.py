"""Updates of a server's name, description and other attributes that do not involve its host."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec

from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import unique_names
from kilonova.compute.servers.lookup import FoundServer, ServerNotFound, find
from kilonova.core.context import Context
from kilonova.core.errors import Conflict
from kilonova.db.queries import build_requests, servers

_COLUMNS = {
    "name": "display_name",
    "description": "display_description",
    "hostname": "hostname",
    "accessIPv4": "access_ip_v4",
    "accessIPv6": "access_ip_v6",
}


class ZonePinConflict(Conflict):
    """The server cannot be pinned to this zone: it is pinned to, or located in, another zone."""

    code, message = "zone_pinned", "Server {server} cannot be pinned to {zone}: {why}."


def update(api: ApiContext, ctx: Context, found: FoundServer, changes: dict[str, Any]) -> FoundServer:
    """Apply a server update request and return the updated server. Raises ZonePinConflict and NameTaken."""
    if "pinned_availability_zone" in changes:
        _pin(api, found, changes["pinned_availability_zone"])
    values = to_columns(changes)
    if values and not _store(api, found, values):
        raise ServerNotFound(server=found.server.uuid)
    return find(api, ctx, found.server.uuid)


def to_columns(changes: Mapping[str, Any]) -> dict[str, Any]:
    """Convert the plain attributes in an update or rebuild request to server columns."""
    values: dict[str, Any] = {column: changes[key] for key, column in _COLUMNS.items() if key in changes}
    if "display_name" in values:
        values["display_name"] = values["display_name"].strip()
    if "OS-DCF:diskConfig" in changes:
        values["auto_disk_config"] = changes["OS-DCF:diskConfig"] == "AUTO"
    return values


def _store(api: ApiContext, found: FoundServer, values: dict[str, Any]) -> bool:
    uuid, project, name = found.server.uuid, found.server.project_id, values.get("display_name")
    if found.request is not None:
        changed = msgspec.structs.replace(found.request, server=msgspec.structs.replace(found.server, **values))
        with api.cells.api.write() as connection:
            if name is not None:
                unique_names.lock(api, connection, project)
                unique_names.check(api, connection, project, [name], uuid)
            if build_requests.replace(connection, changed):
                return True
    mapping = build_requests.get_mapping(api.cells.api, uuid)
    if mapping is None or mapping.cell_uuid is None:
        return False
    database = api.cells.database(mapping.cell_uuid)
    with unique_names.reserve_name(api, project, uuid, name), database.write() as connection:
        return servers.update(connection, uuid, values)


def _pin(api: ApiContext, found: FoundServer, zone: str | None) -> None:
    uuid = found.server.uuid
    spec = build_requests.get_specs(api.cells.api, [uuid]).get(uuid)
    if spec is None:
        return
    if zone is not None and zone != spec.availability_zone:
        if spec.availability_zone is not None:
            raise ZonePinConflict(server=uuid, zone=zone, why=f"it is pinned to {spec.availability_zone}")
        if zone != found.server.availability_zone:
            raise ZonePinConflict(server=uuid, zone=zone, why=f"it is in {found.server.availability_zone}")
    with api.cells.api.write() as connection:
        build_requests.set_spec(connection, uuid, msgspec.structs.replace(spec, availability_zone=zone))
