"""Loading of the related data shown in server details, with one query per kind of data for a whole list."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from kilonova.compute.api_context import ApiContext
from kilonova.compute.cell_fanout import read_cell
from kilonova.compute.servers.lookup import FoundServer
from kilonova.compute.servers.network.port_ownership import is_attached
from kilonova.core import clock, liveness
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.core.server import Fault, Server, ServerExtra
from kilonova.db.queries import build_requests, server_groups, servers, services, zones
from kilonova.db.queries.services import Service

NO_EXTRA = ServerExtra()


@dataclass(frozen=True, slots=True)
class ServerDetail:
    """A server with the related data that API responses show. Data that was not loaded is None or empty.

    security_groups: the names of each port's groups, so a name may repeat; None if no port has any.
    partial: the server's cell is unreachable.
    host_zone: the availability zone of the host of an imported server. Nova does not keep the stored one up to date.
    group_is_gone: the server group that an imported server has requested was deleted.
    """

    server: Server
    scheduled: bool
    fault: Fault | None = None
    tags: Sequence[str] = ()
    extra: ServerExtra = NO_EXTRA
    host_status: str = ""
    groups: Sequence[str] = ()
    spec: RequestSpec | None = None
    security_groups: Sequence[str] | None = None
    partial: bool = False
    host_zone: str | None = None
    group_is_gone: bool = False

    @property
    def project_id(self) -> str:
        """The server's project id, for use as a policy target."""
        return self.server.project_id

    @property
    def user_id(self) -> str:
        """The server's user id, for use as a policy target."""
        return self.server.user_id


@dataclass(frozen=True, slots=True)
class ExpectedAttrs:
    """The related data to load for servers, depending on the request's microversion."""

    tags: bool = False
    extra: bool = False
    host_status: bool = False
    groups: bool = False
    spec: bool = False
    security_groups: bool = True


def load_detail(api: ApiContext, ctx: Context, found: FoundServer, expected: ExpectedAttrs) -> ServerDetail:
    """Load one server's related data, such as its fault, tags and server groups."""
    groups: list[str] = []
    if expected.groups:
        group = server_groups.find_for_server(api.cells.api, found.server.uuid)
        groups = [group] if group else []
    detail = load_details(api, ctx, [found], expected)[0]
    return replace(detail, groups=groups)


def load_details(
    api: ApiContext, ctx: Context, found: Sequence[FoundServer], expected: ExpectedAttrs
) -> list[ServerDetail]:
    """Load the related data of several servers, with one query per kind of data and cell."""
    by_cell: dict[str, list[str]] = {}
    for item in found:
        if item.cell is not None and not item.partial:
            by_cell.setdefault(item.cell, []).append(item.server.uuid)
    faults: dict[str, Fault] = {}
    tags: dict[str, list[str]] = {}
    extras: dict[str, ServerExtra] = {}
    faulted = {
        item.server.uuid for item in found if item.server.vm_state in ("error", "deleted") or item.server.deleted
    }
    for cell, uuids in by_cell.items():
        database = api.cells.database(cell)
        failing = [uuid for uuid in uuids if uuid in faulted]
        if failing:
            faults |= servers.get_faults(database, failing)
        if expected.tags:
            tags |= servers.get_tags(database, uuids)
        if expected.extra:
            extras |= servers.get_extras(database, uuids)
    specs = build_requests.get_specs(api.cells.api, [item.server.uuid for item in found]) if expected.spec else {}
    statuses = _load_host_statuses(api, found) if expected.host_status else {}
    groups = _load_security_groups(api, ctx, [item.server for item in found]) if expected.security_groups else {}
    imported = [item.server for item in found if item.server.is_imported]
    host_zones, without_group = _load_host_zones(api, imported), _find_without_group(api, imported, specs)
    return [
        ServerDetail(
            item.server,
            item.cell is not None,
            faults.get(item.server.uuid),
            tags.get(item.server.uuid, item.request.tags if item.request else ()),
            extras.get(item.server.uuid, item.request.extra if item.request else NO_EXTRA),
            "" if item.server.deleted else statuses.get(item.server.host or "", ""),
            (),
            specs.get(item.server.uuid),
            groups.get(item.server.uuid),
            item.partial,
            host_zones.get(item.server.uuid),
            item.server.uuid in without_group,
        )
        for item in found
    ]


def _load_host_zones(api: ApiContext, server_list: Sequence[Server]) -> dict[str, str]:
    hosts = {server.uuid: server.host for server in server_list if server.host}
    if len(names := set(hosts.values())) > 1:
        by_host: Mapping[str, str | None] = zones.get_all_by_host(api.cells.api)
    else:
        by_host = {host: zones.get_for_host(api.cells.api, host) for host in names}
    return {uuid: by_host.get(host) or api.settings.default_availability_zone for uuid, host in hosts.items()}


def _find_without_group(api: ApiContext, server_list: Sequence[Server], specs: Mapping[str, RequestSpec]) -> set[str]:
    requested = {
        server.uuid: spec.group.uuid for server in server_list if (spec := specs.get(server.uuid)) and spec.group
    }
    existing = server_groups.filter_existing(api.cells.api, set(requested.values())) if requested else set()
    return {server for server, group in requested.items() if group not in existing}


def _load_security_groups(api: ApiContext, ctx: Context, server_list: Sequence[Server]) -> dict[str, list[str]]:
    with_ports = [server for server in server_list if server.network_info]
    if not with_ports:
        return {}
    try:
        ports = _list_ports(api, with_ports)
        ids = (group for port in ports for group in port.get("security_groups") or ())
        names = api.network.get_security_group_names(ids)
    except KilonovaError:  # a Neutron failure must not fail the server list
        return {}
    names_by_server: dict[str, list[str]] = {}
    for port in ports:
        for group in port.get("security_groups") or ():
            names_by_server.setdefault(port["device_id"], []).append(names.get(group) or group)
    return names_by_server


def _list_ports(api: ApiContext, server_list: Sequence[Server]) -> list[dict[str, Any]]:
    by_uuid = {server.uuid: server for server in server_list}
    ports = api.network.list_ports(device_id=list(by_uuid), fields=["id", "device_id", "security_groups"])
    return [port for port in ports if port["device_id"] in by_uuid and is_attached(port, by_uuid[port["device_id"]])]


def _load_host_statuses(api: ApiContext, found: Sequence[FoundServer]) -> dict[str, str]:
    hosts, own_cells = {item.server.host for item in found if item.server.host}, {item.cell for item in found}
    services_by_host: dict[str, Service] = {}
    for cell in sorted(api.cells, key=lambda cell: cell.uuid not in own_cells):  # another cell may be unreachable
        if missing := sorted(hosts - services_by_host.keys()):
            services_by_host |= read_cell(cell, partial(services.get_by_host, hosts=missing)) or {}
    now, down_time = clock.utcnow(), api.settings.service_down_time
    return {
        host: liveness.host_status(
            up=service.is_up(now, down_time), disabled=service.disabled, forced_down=service.forced_down
        )
        for host, service in services_by_host.items()
    }
