"""Reconciler of ports: compares the ports that are bound to this cloud's hosts with the servers' interfaces.

A port of a deleted server, or a port that a workflow has leaked, is deleted if Kilonova created it, and otherwise
unbound. A port that a move has left on another host is rebound to its server's host, and a stale `migrating_to` of a
live migration is removed.

Two repairs need an operator's approval, because the only proof is a missing record: an interface whose port the network
service does not list, and a port that is not in its server's row. A port that Kilonova did not create, and whose server
no database knows, may belong to Nova and is left alone.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from kilonova.cells.cell_databases import Cell
from kilonova.compute import host_evidence
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.network import network_info
from kilonova.compute.servers.network.interfaces import ATTACHMENT_PROFILE_KEY
from kilonova.compute.servers.network.port_binding import MIGRATING_TO, bind, sync_bindings, unbind
from kilonova.compute.servers.network.port_ownership import SERVER_PROFILE_KEY, Port
from kilonova.conductor.reconcilers import leak_evidence
from kilonova.conductor.reconcilers.findings import Finding, apply_objection
from kilonova.conductor.reconcilers.idle_servers import find_idle_servers, is_deleted_or_failed
from kilonova.conductor.reconcilers.single_checks import isolate
from kilonova.conductor.reconcilers.state_between_runs import ReconcilerState
from kilonova.core import ids, states
from kilonova.db.queries import reconciliation, servers
from kilonova.db.queries.reconciliation import ServerPortsRow, ServerStateRow
from kilonova.workflows.evidence import history, removals
from kilonova.workflows.moves.sync_services import bind_ports

_HOST_BATCH = 100  # hosts whose ports are compared in one batch
_FIELDS = ["id", "device_id", "device_owner", "binding:host_id", "binding:profile", "dns_name"]


def find(api: ApiContext, state: ReconcilerState) -> Iterator[Finding]:
    """Yield a problem to repair for each port without its server, and each server interface without its port."""
    for cell in api.cells:
        for hosts in _batch_hosts(cell):
            if state.pause(0):
                return
            ports = api.network.list_ports(**{"binding:host_id": hosts}, fields=_FIELDS)
            with cell.database.read() as connection:
                idle = reconciliation.list_ports_on_hosts(connection, hosts)
            used = {(port, server.uuid) for server in idle for port in server.ports}
            yield from _find_unused_ports(
                api, [port for port in ports if (port["id"], _get_server_uuid(port)) not in used]
            )
            settled = (port for port in ports if MIGRATING_TO not in _get_profile(port))
            bound = {(port["id"], port["device_id"], port["binding:host_id"]) for port in settled}
            for server in idle:
                missing = [port for port in server.ports if (port, server.uuid, server.host) not in bound]
                if missing and not state.pause(0):
                    yield from isolate(f"Server {server.uuid}", _find_missing_ports(api, cell, server, missing))


def _batch_hosts(cell: Cell) -> Iterator[list[str]]:
    after = 0
    while True:
        with cell.database.read() as connection:
            batch = reconciliation.list_node_page(connection, after)
        if not batch:
            return
        after = batch[-1].id
        names = [node.host for node in batch]
        yield from (names[start : start + _HOST_BATCH] for start in range(0, len(names), _HOST_BATCH))


# -- interfaces without their port -------------------------------------------------------------------------------------


def _find_missing_ports(api: ApiContext, cell: Cell, server: ServerPortsRow, missing: list[str]) -> Iterator[Finding]:
    """Yield a repair for each interface of a server whose port is missing, on another host or marked migrating."""
    listed = {port["id"]: port for port in api.network.list_ports(device_id=server.uuid, fields=_FIELDS)}
    for port in missing:
        if port not in listed and _is_freed_in_use(api, server, port):
            text = f"The guest of server {server.uuid} has port {port}, which is free. Repair: attach it again"
            yield Finding(f"freed {server.uuid} {port}", text, partial(_attach_again, api, cell, server.uuid, port))
        elif port not in listed:
            text = (
                f"The network service does not list port {port} for server {server.uuid}. Repair: remove the interface"
            )
            repair = partial(_remove_interface, api, cell, server.uuid, port)
            yield Finding(f"interface {server.uuid} {port}", text, repair, unproven=True, affects=server.uuid)
        elif (host := listed[port]["binding:host_id"]) != server.host:
            yield _build_rebinding(api, cell, server, port, host)
        elif destination := _get_profile(listed[port]).get(MIGRATING_TO):
            text = f"Port {port} of server {server.uuid} is still prepared on {destination}. Repair: remove it there"
            finding = Finding(f"migration {port} {destination}", text, partial(_rebind, api, cell, server.uuid, port))
            yield apply_objection(finding, removals.check_release(api, server.uuid, destination))


def _is_free(api: ApiContext, port: str) -> bool:
    return [row["device_id"] for row in api.network.list_ports(id=port, fields=_FIELDS)] == [""]


def _is_freed_in_use(api: ApiContext, server: ServerPortsRow, port: str) -> bool:
    """Return whether a guest has a port that belongs to nobody, as after a restore of the network service."""
    guest = host_evidence.ask(api, server.host, server.uuid).guest if _is_free(api, port) else None
    return guest is not None and port in (guest.ports or ())


def _attach_again(api: ApiContext, cell: Cell, uuid: str, port: str) -> bool:
    server = servers.get(cell.database, uuid)
    if server is None or uuid not in find_idle_servers(api, [uuid]) or not _is_free(api, port):
        return False
    for vif in (vif for vif in server.network_info if vif["id"] == port):
        bind(api, server, port, {"network": vif["network"]})
    return _rebind(api, cell, uuid, port)


def _build_rebinding(api: ApiContext, cell: Cell, server: ServerPortsRow, port: str, host: str) -> Finding:
    text = f"Port {port} of server {server.uuid} is bound to {host or 'no host'}. Repair: bind it to {server.host}"
    finding = Finding(f"binding {port} {server.host}", text, partial(_rebind, api, cell, server.uuid, port))
    if not host:
        return finding
    explained = leak_evidence.was_in_last_migration(api, server.uuid, host) or leak_evidence.was_tried_by_last_move(
        api, server.uuid, host
    )
    objection = removals.check_rebinding(api, server.uuid, host, server.host, explained=explained)
    return finding if objection is None else apply_objection(replace(finding, affects=server.uuid), objection)


def _remove_interface(api: ApiContext, cell: Cell, uuid: str, port: str) -> bool:
    return uuid in find_idle_servers(api, [uuid]) and network_info.remove_interfaces(api, cell.uuid, uuid, [port])


def _rebind(api: ApiContext, cell: Cell, uuid: str, port: str) -> bool:
    server = servers.get(cell.database, uuid)
    if server is None or uuid not in find_idle_servers(api, [uuid]):
        return False
    sync_bindings(api, server, port)
    bind_ports(api, server, [vif for vif in server.network_info if vif["id"] == port])
    network_info.refresh(api, cell.uuid, uuid)
    return True


# -- ports without their interface -------------------------------------------------------------------------------------


def _get_profile(port: Port) -> dict[str, Any]:
    return port.get("binding:profile") or {}


def _get_server_uuid(port: Port) -> str:
    """Return the uuid of the server that the port was created for, else its `device_id`, which users can change."""
    return str(_get_profile(port).get(SERVER_PROFILE_KEY) or port["device_id"])


def _find_unused_ports(api: ApiContext, ports: Sequence[Port]) -> Iterator[Finding]:
    """Yield a problem to repair for each port whose server is idle and has no interface for that port."""
    idle = find_idle_servers(
        api, {_get_server_uuid(port) for port in ports if ids.is_uuid_like(_get_server_uuid(port))}
    )
    rows = [server for cell in api.cells for server in servers.get_many(cell.database, sorted(idle))]
    used = {vif["id"] for server in rows if not server.deleted for vif in server.network_info}
    created = {vif["id"] for server in rows for vif in server.network_info if vif["ours"]}  # release 0.1.0 set no mark
    mapped = leak_evidence.filter_mapped(api, [uuid for uuid, row in idle.items() if row is None])
    offloaded = {server.uuid for server in rows if server.vm_state == states.SHELVED_OFFLOADED and not server.deleted}
    for port in ports:
        if (uuid := _get_server_uuid(port)) in offloaded and port["id"] in used:
            yield _build_unbinding(api, port, uuid)
        elif uuid in idle and port["id"] not in used:
            ours = SERVER_PROFILE_KEY in _get_profile(port) or port["id"] in created
            if ours or idle[uuid] is not None or uuid in mapped:
                yield _build_removal(api, port, idle[uuid], ours=ours)
            elif port["device_owner"].startswith("compute:"):  # routers and trunks have ports on compute hosts too
                text = f"Port {port['id']} is bound to host {port['binding:host_id']} for the unknown server {uuid}"
                yield Finding(f"foreign {port['id']}", text, None)


def _build_unbinding(api: ApiContext, port: Port, uuid: str) -> Finding:
    host, (cell, _) = port["binding:host_id"], history.find_servers(api, [uuid])[uuid]
    text = f"Port {port['id']} of the offloaded server {uuid} is bound to {host}. Repair: bind it to no host"
    finding = Finding(f"binding {port['id']}", text, partial(_rebind, api, cell, uuid, port["id"]))
    return apply_objection(finding, removals.check_release(api, uuid, host))


def _build_removal(api: ApiContext, port: Port, server: ServerStateRow | None, *, ours: bool) -> Finding:
    uuid = _get_server_uuid(port)
    proven = server is not None and (is_deleted_or_failed(server) or _is_leaked(api, port, uuid))
    why = "is in no cell" if server is None else "is deleted" if server.deleted else "does not have it"
    relation, remedy = ("was made", "delete") if ours else ("is bound", "unbind")
    text = f"Port {port['id']} {relation} for server {uuid}, which {why}. Repair: {remedy} the port"
    repair = partial(_remove, api, port, ours=ours)
    finding = Finding(f"port {port['id']} {uuid}", text, repair, unproven=not proven, affects=None if proven else uuid)
    objection = removals.check_release(api, uuid, port["binding:host_id"], port=port["id"]) if server else None
    return apply_objection(finding, objection)


def _is_leaked(api: ApiContext, port: Port, server: str) -> bool:
    """Return whether the port was leaked by a workflow of a server that still exists."""
    profile = _get_profile(port)
    if leak_evidence.is_unreleased(api, server, port["id"]):
        return True
    if ATTACHMENT_PROFILE_KEY in profile:  # created by a request to attach an interface
        attaching = [
            workflow for workflow in leak_evidence.list_workflows(api, server) if workflow.name == "attach_interface"
        ]
        return bool(attaching) and attaching[-1].state != "done"
    return SERVER_PROFILE_KEY in profile  # created by the server's build, whose ports are all in the server's row


def _remove(api: ApiContext, port: Port, *, ours: bool) -> bool:
    current = api.network.list_ports(id=port["id"], fields=_FIELDS)
    if current != [port] or not any(_find_unused_ports(api, current)):
        return False
    if ours:
        api.network.delete_port(port["id"])
    else:
        unbind(api, port)
    leak_evidence.forget_unreleased(api, _get_server_uuid(port), port["id"])
    return True
