"""Reads everything that the API shows of servers, with one query per kind of data for a whole list."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from kilonova.compute.api_context import ApiContext
from kilonova.compute.cell_fanout import read_each
from kilonova.compute.servers.lookup import FoundServer
from kilonova.compute.servers.ports import attached
from kilonova.core import clock, liveness
from kilonova.core.context import Context
from kilonova.core.errors import KilonovaError
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.core.server import Fault, Server, ServerExtra
from kilonova.db.queries import requests, server_groups, servers, services
from kilonova.db.queries.services import Service

NO_EXTRA = ServerExtra()


@dataclass(frozen=True, slots=True)
class Shown:
    """A server with its related data. Parts that were not requested are None or empty.

    security_groups: names, one per port and group; None when the server's ports have none. partial: the server's cell
    does not answer.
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

    @property
    def project_id(self) -> str:
        """For policy rules."""
        return self.server.project_id

    @property
    def user_id(self) -> str:
        """For policy rules."""
        return self.server.user_id


@dataclass(frozen=True, slots=True)
class Wants:
    """The parts that a representation has at the request's microversion. Others are not read."""

    tags: bool = False
    extra: bool = False
    host_status: bool = False
    groups: bool = False
    spec: bool = False
    security_groups: bool = True


def one(api: ApiContext, ctx: Context, found: FoundServer, wants: Wants) -> Shown:
    """Return one server with its related data."""
    groups: list[str] = []
    if wants.groups:
        group = server_groups.group_of(api.cells.api, found.server.uuid)
        groups = [group] if group else []
    shown = several(api, ctx, [found], wants)[0]
    return Shown(
        shown.server,
        shown.scheduled,
        shown.fault,
        shown.tags,
        shown.extra,
        shown.host_status,
        groups,
        shown.spec,
        shown.security_groups,
        found.partial,
    )


def several(api: ApiContext, ctx: Context, found: Sequence[FoundServer], wants: Wants) -> list[Shown]:
    """Servers with their related data. Makes one query per part and cell."""
    by_cell: dict[str, list[str]] = {}
    for item in found:
        if item.cell is not None and not item.partial:
            by_cell.setdefault(item.cell, []).append(item.server.uuid)
    faults: dict[str, Fault] = {}
    tags: dict[str, list[str]] = {}
    extras: dict[str, ServerExtra] = {}
    bad = {item.server.uuid for item in found if item.server.vm_state in ("error", "deleted") or item.server.deleted}
    for cell, uuids in by_cell.items():
        database = api.cells.database(cell)
        failing = [uuid for uuid in uuids if uuid in bad]
        if failing:
            faults |= servers.faults_of(database, failing)
        if wants.tags:
            tags |= servers.tags_of(database, uuids)
        if wants.extra:
            extras |= servers.extras(database, uuids)
    specs = requests.specs(api.cells.api, [item.server.uuid for item in found]) if wants.spec else {}
    statuses = _host_statuses(api, found) if wants.host_status else {}
    groups = _security_groups(api, ctx, [item.server for item in found]) if wants.security_groups else {}
    return [
        Shown(
            item.server,
            item.cell is not None,
            faults.get(item.server.uuid),
            tags.get(item.server.uuid, item.request.tags if item.request else ()),
            extras.get(item.server.uuid, item.request.extra if item.request else NO_EXTRA),
            statuses.get(item.server.host or "", ""),
            (),
            specs.get(item.server.uuid),
            groups.get(item.server.uuid, _asked_groups(item.server)),
            item.partial,
        )
        for item in found
    ]


def _asked_groups(server: Server) -> list[str] | None:
    """Return the requested security groups, for a server that has no ports yet."""
    if server.network_info or server.host:
        return None
    return server.security_groups or ["default"]


def _security_groups(api: ApiContext, ctx: Context, listed: Sequence[Server]) -> dict[str, list[str]]:
    with_ports = [server for server in listed if server.network_info]
    if not with_ports:
        return {}
    try:
        ports = _ports_of(api, with_ports)
        ids = sorted({group for port in ports for group in port.get("security_groups") or ()})
        groups = api.network.list_security_groups(id=ids, fields=["id", "name"])
    except KilonovaError:  # a list must not fail with the network service
        return {}
    names = {group["id"]: group.get("name") or group["id"] for group in groups}
    found: dict[str, list[str]] = {}
    for port in ports:
        for group in port.get("security_groups") or ():
            found.setdefault(port["device_id"], []).append(names.get(group, group))
    return found


def _ports_of(api: ApiContext, listed: Sequence[Server]) -> list[dict[str, Any]]:
    by_uuid = {server.uuid: server for server in listed}
    ports = api.network.list_ports(device_id=list(by_uuid), fields=["id", "device_id", "security_groups"])
    return [port for port in ports if port["device_id"] in by_uuid and attached(port, by_uuid[port["device_id"]])]


def _host_statuses(api: ApiContext, found: Sequence[FoundServer]) -> dict[str, str]:
    hosts = sorted({item.server.host for item in found if item.server.host})
    if not hosts:
        return {}
    known: dict[str, Service] = {}
    for _, services_of_cell in read_each(api, lambda connection: services.services_of(connection, hosts)):
        known |= services_of_cell or {}
    now, down_time = clock.utcnow(), api.settings.service_down_time
    return {
        host: liveness.host_status(
            up=service.up(now, down_time), disabled=service.disabled, forced_down=service.forced_down
        )
        for host, service in known.items()
    }
