"""Code shared by all server move operations: workflow parameters, migration records and request specs."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

import msgspec

from kilonova.compute import hosts
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.lookup import ServerNotFound
from kilonova.compute.servers.network.port_binding import with_resources
from kilonova.core.context import Context
from kilonova.core.errors import Conflict, Invalid
from kilonova.core.pci.ports import list_requests as list_port_requests
from kilonova.core.pci.requests import PciRequest
from kilonova.core.scheduling.group_policy import AFFINITY
from kilonova.core.scheduling.request_spec import Destination, FlavorSpec, RequestSpec
from kilonova.core.server import Server
from kilonova.core.server_location import Location
from kilonova.db.queries import build_requests, migrations
from kilonova.sql.connection import Connection

NO_REQUEST_SPEC: Final = "It has no request spec, so it cannot be scheduled."
_CHUNK: Final = 500  # servers in one query

_NO_USER: Final = "kilonova"  # in the records of automatic migrations; the API's schema allows no null


class SameHostInvalid(Invalid):
    """The requested destination is the server's current host."""

    code, message = "same_host", "The target host can't be the same one: instance {server} is on {host}."


class ResizeUnconfirmed(Conflict):
    """The server cannot be migrated: a reset of its state has left its last resize unconfirmed."""

    code = "resize_unconfirmed"
    message = (
        "Instance {server} has an unconfirmed resize. That is confirmed within two minutes once it is ACTIVE and its"
        " host reports a running guest. If that host or that guest is lost, revert the resize."
    )


class Move(msgspec.Struct, frozen=True, omit_defaults=True):
    """Parameters of the workflows that migrate, resize, evacuate, shelve or unshelve a server.

    migration: the UUID of the migration record; empty for shelving, which has none.
    to_host: the requested host.
    forced: skip the scheduler's filters for that host.
    destination: the target host and resources, if no scheduling is needed.
    stopped: leave the guest powered off.
    block: whether a live migration copies local disks; None lets the hosts decide.
    flavor, pci_requests, auto_disk_config: the server's new values after a resize.
    same_host: a resize may keep the server on its host.
    cross_cell: a resize or cold migration may take the server to another cell.
    sealed_password: the guest's new password after an evacuation, encrypted.
    root_image: for an unshelve, the image with the root disk's content.
    zone: for an unshelve, the availability zone to pin the server to; empty to unpin it.
    on_shared_storage: for an evacuation, whether the destination must or must not have the disks; None for either.
    excluded_hosts: hosts that the server must not get.
    keeps_protection: prefer the hosts on which the server stays protected against host failures.
    failed_hosts: hosts on which the members of the server's affinity group do not count.
    checks_source: for an evacuation, the host was not forced down, so it must be found to be off.
    """

    migration: str = ""
    to_host: str | None = None
    forced: bool = False
    destination: Location | None = None
    stopped: bool = False
    flavor: FlavorSpec | None = None
    pci_requests: tuple[PciRequest, ...] = ()
    auto_disk_config: bool | None = None
    same_host: bool = False
    cross_cell: bool = False
    sealed_password: str | None = None
    root_image: str | None = None
    zone: str | None = None
    block: bool | None = None
    on_shared_storage: bool | None = None
    excluded_hosts: tuple[str, ...] = ()
    keeps_protection: bool = False
    failed_hosts: tuple[str, ...] = ()
    checks_source: bool = False


class ChangeCell(msgspec.Struct, frozen=True):
    """Parameters of the workflow `change_cell`. cell: the UUID of the target cell."""

    cell: str


def check_destination(api: ApiContext, server: Server, host: str | None) -> None:
    """Validate a requested destination host, if any. Raises HostNotFound and SameHostInvalid."""
    if host is not None:
        hosts.get_cell(api, host)
        if host == server.host:
            raise SameHostInvalid(server=server.uuid, host=host)


def check_confirmed(connection: Connection, server: Server) -> None:
    """Raise ResizeUnconfirmed if an unconfirmed resize has left the server's original guest on another host."""
    if migrations.find_unconfirmed(connection, server.uuid) is not None:
        raise ResizeUnconfirmed(server=server.uuid)


def add_record(connection: Connection, ctx: Context, server: Server, move: Move, kind: str, status: str) -> Move:
    """Insert the migration record for a migration, resize or evacuation, and return its parameters (`Move`).

    kind: the record's migration_type. Raises ResizeUnconfirmed.
    """
    if kind != "evacuation":  # an evacuation must be possible in any state
        check_confirmed(connection, server)
    row: dict[str, object] = {
        "uuid": move.migration,
        "instance_uuid": server.uuid,
        "migration_type": kind,
        "status": status,
        "source_compute": server.host,
        "source_node": server.node,
        "dest_compute": move.to_host,
        "user_id": ctx.user_id or _NO_USER,
        "project_id": ctx.project_id or _NO_USER,
    }
    if kind != "evacuation":
        new_flavor = move.flavor.id if move.flavor else server.instance_type_id
        row |= {"old_instance_type_id": server.instance_type_id, "new_instance_type_id": new_flavor}
    migrations.insert(connection, row)
    return move


def load_request_spec(api: ApiContext, server: Server) -> RequestSpec:
    """Return a server's stored request spec, updated with its current flavor. Raises ServerNotFound."""
    spec = build_requests.get_specs(api.cells.api, [server.uuid]).get(server.uuid)
    if spec is None:
        raise ServerNotFound(server=server.uuid)
    return msgspec.structs.replace(spec, flavor=msgspec.convert(server.flavor, FlavorSpec))


def build_request_spec(api: ApiContext, server: Server, cell: str, move: Move) -> RequestSpec:
    """Build the request spec for scheduling a server's migration, resize, evacuation or unshelve.

    The zone, group and hints are those from the server's creation. A host requested at creation is ignored.
    """
    spec = load_request_spec(api, server)
    with api.cells.database(cell).read() as connection:
        ignored = migrations.list_hosts_to_clean(connection, server.uuid)
    if server.host and not move.same_host:
        ignored.append(server.host)
    return _adapt_spec(spec, server, cell, move, ignored, _list_interfaces(api, server))


def build_planning_specs(
    api: ApiContext,
    servers: Sequence[Server],
    cell: str,
    ignored: Mapping[str, Sequence[str]],
    failed_hosts: tuple[str, ...] = (),
) -> dict[str, RequestSpec]:
    """Build the request specs for planning the moves of many servers within a cell, by server.

    ignored: the hosts to which each server must not move, besides its own. failed_hosts: as in `Move`.

    The specs lack what no scheduling depends on, so that similar servers get equal ones. A server without a stored
    spec is omitted. The network service is asked only about servers whose ports have allocations.
    """
    specs, move = {}, Move(failed_hosts=failed_hosts)
    for start in range(0, len(servers), _CHUNK):
        chunk = servers[start : start + _CHUNK]
        stored = build_requests.get_specs(api.cells.api, [server.uuid for server in chunk])
        for server in (server for server in chunk if server.uuid in stored):
            spec = stored[server.uuid]
            group = spec.group and msgspec.structs.replace(spec.group, hosts=(), members=())
            flavor = msgspec.convert(server.flavor, FlavorSpec)
            spec = msgspec.structs.replace(spec, flavor=flavor, group=group, security_groups=())
            if any(with_resources(api, vif)["resources"] for vif in server.network_info):
                interfaces = _list_interfaces(api, server)
            else:
                interfaces = tuple(_build_interface(vif, {"id": vif["network"]["id"]}) for vif in server.network_info)
            specs[server.uuid] = _adapt_spec(spec, server, cell, move, ignored.get(server.uuid, ()), interfaces)
    return specs


def _adapt_spec(
    spec: RequestSpec,
    server: Server,
    cell: str,
    move: Move,
    ignored: Sequence[str],
    interfaces: tuple[dict[str, Any], ...],
) -> RequestSpec:
    zone = spec.availability_zone if move.zone is None else move.zone or None
    vifs = [vif for vif in server.network_info if "pci_request" in vif]
    extra_specs = (move.flavor or spec.flavor).extra_specs
    of_ports = list_port_requests(vifs, extra_specs, server.image_properties) if vifs else ()
    of_flavor = move.pci_requests if move.flavor else spec.pci_requests
    group = spec.group
    if group is not None and group.policy == AFFINITY:
        group = msgspec.structs.replace(group, failed_hosts=move.failed_hosts)
    return msgspec.structs.replace(
        spec,
        group=group,
        flavor=move.flavor or spec.flavor,
        pci_requests=(*of_ports, *(row for row in of_flavor if row.requester is None)),
        num_instances=1,
        availability_zone=None if move.forced else zone,
        force_hosts=(move.to_host,) if move.forced and move.to_host else (),
        force_nodes=(),
        ignore_hosts=(*ignored, *move.excluded_hosts),
        requested_destination=Destination(host=move.to_host, cell=cell, allow_cross_cell_move=move.cross_cell),
        requested_networks=interfaces,
    )


def _list_interfaces(api: ApiContext, server: Server) -> tuple[dict[str, Any], ...]:
    """Return the server's current ports in the interface format of `boot_networks`."""
    ports = {port["id"]: port for port in api.network.list_ports(device_id=server.uuid)} if server.network_info else {}
    return tuple(
        _build_interface(vif, vif["network"], ports[vif["id"]].get("resource_request"))
        for vif in server.network_info
        if vif["id"] in ports
    )


def _build_interface(
    vif: Mapping[str, Any], network: Mapping[str, Any], resource_request: Any = None
) -> dict[str, Any]:
    return {
        "network": network,
        "port": vif["id"],
        "fixed_ip": None,
        "vnic_type": vif["vnic_type"],
        "resource_request": resource_request,
    }
