"""Routes the requests for one host, and for a console's token, which either side may have issued."""

from __future__ import annotations

from kilonova.core.errors import NotFound
from kilonova.core.owners import NOVA
from kilonova.http.app import RawResponse
from kilonova.http.operation import AnyRequest
from kilonova.takeover import records
from kilonova.takeover.gradual import conflicts, state
from kilonova.takeover.gradual.following import host_copy, settings_copy
from kilonova.takeover.gradual.front import routing
from kilonova.takeover.gradual.front.forwarding import forward
from kilonova.takeover.gradual.nova_api import NovaUnavailable
from kilonova.takeover.gradual.sides import Sides


def route_service(sides: Sides, request: AnyRequest) -> RawResponse:
    """Serve a change of a compute service, which the path or the body names."""
    routing.validate(request, find_target=False)
    key, is_delete = request.path["id"], request.op.method == "DELETE"
    host = key if request.op.path.startswith("/os-hosts") else None if is_delete else request.body.get("host")
    with routing.changing(sides) as (record, handovers):
        services = routing.list_services(request.api, host)
        service = next((row for row in services if host or key in (row.uuid, str(row.id))), None)
        if service and service.host.lower() in handovers:
            raise routing.BeingHandedOver(subject=f"Host {service.host}")
        if service and service.owner == NOVA:
            routing.require_nova(sides, handovers)
            return forward(sides, request, record, copy=lambda *_: _copy(sides, is_delete=is_delete))
        if service and is_delete and _was_handed_over(sides, service.host):
            raise routing.OtherSide(reason=f"Nova still has host {service.host}. Hand it back, and delete it then.")
        return routing.serve(request)


def _was_handed_over(sides: Sides, host: str) -> bool:
    return any(records.read_fact(cell.database, conflicts.HEARTBEATS + host) for cell in sides.cells)


def _copy(sides: Sides, *, is_delete: bool) -> None:
    host_copy.refresh(sides)
    if is_delete:
        settings_copy.refresh(sides, settings_copy.AGGREGATES)


def route_hypervisor(sides: Sides, request: AnyRequest) -> RawResponse | None:
    """Serve a request for one hypervisor. Only Nova knows the uptime of its own, and the nodes of Ironic."""
    try:
        routing.validate(request)
    except NotFound:
        return forward(sides, request)
    host = request.target.node.host
    is_novas = any(row.owner == NOVA for row in routing.list_services(request.api, host))
    try:
        return (
            forward(sides, request) if is_novas and host.lower() not in state.list_handovers(sides.cells.api) else None
        )
    except NovaUnavailable:
        return None


def route_console_token(sides: Sides, request: AnyRequest) -> RawResponse:
    """Serve a request for the address behind a console's token."""
    try:
        return routing.serve(request)
    except NotFound:
        return forward(sides, request)
