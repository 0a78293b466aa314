"""The common steps of the front's routes: the checks of a request, and the side of a server or a host."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from typing import cast

from kilonova.compute.api_context import ApiContext
from kilonova.compute.cell_fanout import read_each
from kilonova.compute.servers import lookup
from kilonova.core.errors import Invalid, Unavailable
from kilonova.core.server import Server
from kilonova.db.queries import build_requests, services, takeover
from kilonova.db.queries.hosts import COMPUTE
from kilonova.db.queries.services import Service
from kilonova.http import request_checks
from kilonova.http.app import App, RawResponse
from kilonova.http.operation import AnyRequest
from kilonova.takeover.gradual import state
from kilonova.takeover.gradual.open_requests import OpenRequest
from kilonova.takeover.gradual.side_names import get_side
from kilonova.takeover.gradual.sides import Sides
from kilonova.takeover.gradual.state import Handover


class BeingHandedOver(Unavailable):
    """A change was requested while its host changes sides."""

    code, message = "being_handed_over", "{subject} accepts no changes during a short maintenance. Try again later."
    is_outage = True


class OtherSide(Invalid):
    """A request would need both Nova and Kilonova."""

    code, message = "other_side", "{reason}"


def validate(request: AnyRequest, *, find_target: bool = True) -> None:
    """Check a request's query, body and policy, as Kilonova's API would."""
    for check in (request_checks.read_query, request_checks.read_body, request_checks.authorize):
        check(request)
    if find_target:
        request_checks.find_target(request)


def serve(request: AnyRequest) -> RawResponse:
    """Let Kilonova's API serve a request. Raises its errors."""
    return cast(App, request.app).finish(request)


@contextmanager
def changing(sides: Sides, server: str | None = None) -> Iterator[tuple[OpenRequest, dict[str, Handover]]]:
    """Record a request that changes something, and yield the handovers. Later ones wait for the block's end."""
    with OpenRequest.record(sides.cells.api, server, sides.settings.timeout) as record:
        yield record, state.list_handovers(sides.cells.api)


def require_nova(sides: Sides, handovers: Mapping[str, Handover]) -> None:
    """Raise BeingHandedOver if the takeover is ending, so that the copy would not get a change of Nova."""
    if state.EVERYTHING in handovers or takeover.get_phase(sides.cells.api) != takeover.SHARED:
        raise BeingHandedOver(subject="The cloud")


def find_handover(handovers: Mapping[str, Handover], server: Server) -> Handover | None:
    """Return the handover that a server is part of."""
    if server.host and server.host.lower() in handovers:
        return handovers[server.host.lower()]
    hostless = None if server.host or server.task_state else handovers.get(state.HOSTLESS)
    return hostless if hostless and hostless.side != get_side(server.owner) else None


def find_servers(api: ApiContext, uuids: Collection[str]) -> dict[str, Server]:
    """Return the servers that exist on either side, also those without a cell."""
    pending = build_requests.get_many(api.cells.api, sorted(uuids))
    return {uuid: row.server for uuid, row in pending.items()} | {
        row.uuid: row for row in lookup.load_from_cells(api, uuids)
    }


def list_services(api: ApiContext, host: str | None = None) -> list[Service]:
    """Return the compute services of both sides, or that of one host. Cells that are down are left out."""
    found = read_each(api, lambda connection: services.list_services(connection, host=host, binary=COMPUTE))
    return [service for _, rows in found for service in rows or ()]


def list_usable(api: ApiContext, handovers: Mapping[str, Handover]) -> list[Service]:
    """Return the compute services of both sides that are enabled, and in no handover."""
    return [row for row in list_services(api) if not row.disabled and row.host.lower() not in handovers]
