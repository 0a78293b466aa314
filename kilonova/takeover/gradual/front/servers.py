"""Routes the requests for one server."""

from __future__ import annotations

from typing import Final

import msgspec

from kilonova.compute import flavors, quotas
from kilonova.compute.servers import create, lookup, metadata, migration_setup
from kilonova.core import ids, json, states
from kilonova.core.concurrency import host_waits
from kilonova.core.context import Context
from kilonova.core.errors import Conflict, Unavailable
from kilonova.core.owners import NOVA
from kilonova.core.server import Server
from kilonova.db.queries import block_devices
from kilonova.db.queries.quota_usage import Usage
from kilonova.http.app import RawResponse
from kilonova.http.operation import AnyRequest
from kilonova.takeover.gradual import conflicts, state
from kilonova.takeover.gradual.following import server_copy
from kilonova.takeover.gradual.front import routing, side_choice
from kilonova.takeover.gradual.front.forwarding import forward
from kilonova.takeover.gradual.front.routing import BeingHandedOver, OtherSide
from kilonova.takeover.gradual.nova_api import NovaUnavailable
from kilonova.takeover.gradual.open_requests import OpenRequest
from kilonova.takeover.gradual.side_names import NAMES, get_other, get_side
from kilonova.takeover.gradual.sides import Sides

_MOVES: Final = ("evacuate", "migrate", "os-migrateLive", "unshelve")
_IMMOVABLE: Final = (states.BUILDING, states.RESCUED, states.RESIZED, states.SOFT_DELETED, states.SUSPENDED)
_CANNOT_MOVE: Final = "A server cannot move between the two."
_WITH_METADATA: Final = ("createBackup", "createImage", "rebuild")
_NEED_HOST: Final = "/diagnostics"


def route(sides: Sides, request: AnyRequest) -> RawResponse | None:
    """Serve a request whose path names a server."""
    uuid = request.path.get("server_id") or request.path["id"]
    if not ids.is_uuid_like(uuid):
        return None
    return (_read if request.op.method == "GET" else _change)(sides, request, ids.canonical_uuid(uuid))


def route_by_volume(sides: Sides, request: AnyRequest) -> RawResponse | None:
    """Serve Cinder's request for a snapshot of an attached volume."""
    routing.validate(request)
    try:
        volume = str(
            (request.body["snapshot"] if request.body else json.loads(request.query["delete_info"]))["volume_id"]
        )
    except (ValueError, LookupError, TypeError):
        return None
    users = [uuid for cell in sides.cells for uuid in block_devices.list_servers_with_volume(cell.database, volume)]
    return _change(sides, request, users[0]) if len(users) == 1 else None


def _find(sides: Sides, request: AnyRequest, uuid: str) -> Server | None:
    """Return a server of either side. An unknown one is never forwarded: Nova may have the rows of an archived one."""
    for is_last in (False, True):
        try:
            return lookup.find(request.api, Context(is_admin=True, overwrite=False), uuid, deleted=True).server
        except lookup.ServerNotFound:
            if not is_last:
                _refresh(sides, uuid)
    return None


def _refresh(sides: Sides, uuid: str) -> None:
    try:
        with host_waits.waiting_for(NOVA):
            server_copy.refresh(sides, [uuid])
    except (Conflict, Unavailable) as error:  # their texts name Nova's databases
        raise NovaUnavailable from error


def _read(sides: Sides, request: AnyRequest, uuid: str) -> RawResponse | None:
    server = _find(sides, request, uuid)
    if server is None or server.owner != NOVA:
        return None
    needs_host = request.op.path.endswith(_NEED_HOST)
    if routing.find_handover(state.list_handovers(sides.cells.api), server):
        return None
    try:
        response = forward(sides, request, copy=lambda *_: server_copy.refresh(sides, [uuid]))
    except Unavailable:
        if needs_host:
            raise
        return None
    return None if response[0] == 500 and not needs_host else response


def _change(sides: Sides, request: AnyRequest, uuid: str) -> RawResponse | None:
    with routing.changing(sides, uuid) as (record, handovers):
        if (server := _find(sides, request, uuid)) is None:
            return None
        if not server.deleted and routing.find_handover(handovers, server):
            routing.validate(request)
            raise BeingHandedOver(subject=f"Instance {uuid}")
        side = get_side(server.owner)
        if not server.deleted:
            _check_both_sides(request, record, handovers, server)
        if side != NOVA:
            return routing.serve(request)
        routing.require_nova(sides, handovers)
        if not server.deleted:
            _check_for_nova(sides, request, server)
        response = forward(sides, request, record, copy=lambda *_: server_copy.refresh(sides, [uuid]))
    if response[0] == 400 and "/os-volume_attachments" in request.op.path and request.op.method != "DELETE":
        _explain_refused_volume(sides, request)
    return response


def _check_both_sides(
    request: AnyRequest, record: OpenRequest, handovers: dict[str, state.Handover], server: Server
) -> None:
    """Make the checks that neither side can make alone."""
    api, action, side = request.api, request.op.action, get_side(server.owner)
    if action not in (*_MOVES, "resize", "restore"):
        return
    routing.validate(request)
    spec = migration_setup.load_request_spec(api, server)
    if action != "restore" and server.vm_state not in _IMMOVABLE:
        _check_destination(request, handovers, server)
    if action == "unshelve":
        quotas.check_unshelve(api, spec)
        if side_choice.read_group(api, record, spec.group, besides=server.uuid).side not in (None, side):
            raise OtherSide(reason="The other servers of its affinity group run in another part of the cloud.")
    owner = Context(user_id=server.user_id, project_id=server.project_id, overwrite=False)
    if action == "resize":
        flavor = flavors.get_for_boot(api, request.ctx, request.body["flavorRef"])
        fit = quotas.build_quota_check(api, owner, msgspec.structs.replace(spec, flavor=flavor), replaced=spec)
        each = Usage(0, max(0, flavor.vcpus - server.vcpus), max(0, flavor.memory_mb - server.memory_mb))
        record.hold_quota(server.project_id, server.user_id, fit, each, 1, 1)
    elif action == "restore" and server.status == "SOFT_DELETED":
        fit, each = quotas.build_quota_check(api, owner, spec), Usage(1, server.vcpus, server.memory_mb)
        record.hold_quota(server.project_id, server.user_id, fit, each, 1, 1)


def _check_destination(request: AnyRequest, handovers: dict[str, state.Handover], server: Server) -> None:
    """Refuse a move that names a host of the other side, or that only the other side has a host for."""
    api, action, side = request.api, request.op.action, get_side(server.owner)
    if host := isinstance(request.body, dict) and request.body.get("host"):
        for service in routing.list_services(api, host) if request.ctx.is_admin else ():  # others learn no names
            if service.host.lower() in handovers:
                raise BeingHandedOver(subject=f"Host {service.host}")
            if (other := get_side(service.owner)) != side:
                reason = f"Host {service.host} is run by {NAMES[other]}, and this server by {NAMES[side]}."
                raise OtherSide(reason=f"{reason} {_CANNOT_MOVE} Hand one of the hosts over first.")
    elif action != "resize" or not api.settings.allow_resize_to_same_host:
        left = None if action == "unshelve" else server.host
        usable = {get_side(row.owner) for row in routing.list_usable(api, handovers) if row.host != left}
        if usable == {get_other(side)} and not handovers and server.vm_state != states.SHELVED:
            reason = f"{NAMES[side]} runs this server, and only {NAMES[get_other(side)]} has a host for it."
            what = "a host" if server.host else "it with the option --hostless"
            raise OtherSide(reason=f"{reason} {_CANNOT_MOVE} An administrator must first hand over {what}.")


def _check_for_nova(sides: Sides, request: AnyRequest, server: Server) -> None:
    """Enforce the quotas that Nova no longer does, and refuse a port that its outdated rows would fail."""
    op, api, ctx = request.op, request.api, request.ctx
    if op.action in _WITH_METADATA:
        routing.validate(request)
        create.check_limits(api, ctx, request.body.get("metadata") or {}, request.body.get("personality") or [])
    elif "/metadata" in op.path and op.method != "DELETE":
        routing.validate(request)
        kept = {} if op.method == "PUT" and "meta" not in request.body else server.metadata
        metadata.check_quota(api, ctx, kept | (request.body.get("metadata") or request.body.get("meta") or {}))
    elif op.path.endswith("/os-interface"):
        routing.validate(request)
        port = ((request.body or {}).get("interfaceAttachment") or {}).get("port_id")
        if port and (user := conflicts.find_former_user(sides, "virtual_interfaces", "uuid", port)):
            _refuse_outdated(request, f"Port {port}", user)


def _explain_refused_volume(sides: Sides, request: AnyRequest) -> None:
    routing.validate(request)
    volume = request.body["volumeAttachment"]["volumeId"]
    is_free = not any(block_devices.list_servers_with_volume(cell.database, volume) for cell in sides.cells)
    if is_free and (user := conflicts.find_former_user(sides, "block_device_mapping", "volume_id", volume)):
        _refuse_outdated(request, f"Volume {volume}", user)


def _refuse_outdated(request: AnyRequest, subject: str, user: dict[str, str]) -> None:
    host = (user["host"] or "--hostless") if request.ctx.is_admin else "HOST"
    raise OtherSide(
        reason=f"{subject} was attached to a server in another part of the cloud, and Nova's records still say so. An"
        f" administrator updates them with: kilonova handover to-nova {host} --records-only"
    )
