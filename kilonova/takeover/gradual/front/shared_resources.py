"""Routes the changes of what both sides share: flavors, aggregates, key pairs, groups and quotas.

Nova makes them and the copy follows, so that Nova has them when a host comes back.
"""

from __future__ import annotations

from contextlib import suppress

from kilonova.compute import aggregates, keypairs, quotas, server_groups
from kilonova.core.errors import KilonovaError, NotFound
from kilonova.db.queries import server_groups as group_rows
from kilonova.db.queries.aggregates import ZONE
from kilonova.http.app import RawResponse
from kilonova.http.operation import AnyRequest
from kilonova.takeover.gradual.following import settings_copy
from kilonova.takeover.gradual.front import routing
from kilonova.takeover.gradual.front.forwarding import forward
from kilonova.takeover.gradual.open_requests import OpenRequest
from kilonova.takeover.gradual.sides import Sides


def route_flavors(sides: Sides, request: AnyRequest) -> RawResponse:
    """Serve a change of a flavor."""
    with routing.changing(sides) as (record, handovers):
        routing.require_nova(sides, handovers)
        return _forward(sides, request, record, settings_copy.FLAVORS)


def route_aggregates(sides: Sides, request: AnyRequest) -> RawResponse:
    """Serve a change of an aggregate. Both sides cache its images."""
    with routing.changing(sides) as (record, handovers):
        routing.require_nova(sides, handovers)
        if "id" in request.path and request.op.method != "DELETE":
            routing.validate(request)
            with suppress(NotFound):
                _check_zone(request)
        response = _forward(sides, request, record, settings_copy.AGGREGATES)
        return routing.serve(request) if request.op.path.endswith("/images") and response[0] == 202 else response


def _check_zone(request: AnyRequest) -> None:
    """Raise ZoneConflict if servers would change their zone. Nova does not know those that Kilonova has created."""
    api, action, body = request.api, request.op.action, request.body
    aggregate, what = aggregates.find(api, aggregates.parse_id(request.path["id"])), "change the aggregate"
    if action in ("add_host", "remove_host"):
        if aggregate.zone and (body["host"] in aggregate.hosts) == (action == "remove_host"):
            zone = aggregate.zone if action == "add_host" else None
            aggregates.check_servers_keep_zone(api, aggregate, zone, [body["host"]], what)
    elif zone := (body.get("aggregate") or body.get("metadata") or {}).get(ZONE):
        aggregates.check_servers_keep_zone(api, aggregate, zone, aggregate.hosts, what)


def route_key_pairs(sides: Sides, request: AnyRequest) -> RawResponse:
    """Serve the creation or deletion of a key pair."""
    routing.validate(request)
    api, user = request.api, request.target["user_id"]
    with routing.changing(sides) as (record, handovers):
        routing.require_nova(sides, handovers)
        if request.op.method == "POST":
            read_limits = quotas.build_caller_limits_reader(api, request.ctx)
            record.await_turn(f"key pairs {user}")
            with api.cells.api.read() as connection:
                keypairs.check_quota(api, connection, read_limits(connection), request.ctx, user)
        return _forward(sides, request, record, settings_copy.KEY_PAIRS, ("user_id", user))


def route_groups(sides: Sides, request: AnyRequest) -> RawResponse:
    """Serve the creation or deletion of a server group."""
    api, project = request.api, request.ctx.project_id
    with routing.changing(sides) as (record, handovers):
        routing.require_nova(sides, handovers)
        if request.op.method == "POST":
            routing.validate(request)
            read_limits = quotas.build_limits_reader(api, project)
            record.await_turn(f"groups {project}")
            with api.cells.api.read() as connection:
                server_groups.check_quota(api, connection, read_limits(connection), request.ctx)
        elif group := group_rows.get(api.cells.api, request.path["id"]):
            project = group.project_id
        return _forward(sides, request, record, settings_copy.GROUPS, ("project_id", project))


def route_quotas(sides: Sides, request: AnyRequest) -> RawResponse:
    """Serve a change of quotas. Kilonova checks it and responds, because Nova enforces none and knows no usage."""
    with routing.changing(sides) as (record, handovers):
        routing.require_nova(sides, handovers)
        routing.validate(request)
        record.await_turn("quotas")  # the copying for another request would undo the change before Nova has it
        response = routing.serve(request)
        given = request.document.get("quota_set") if request.op.method == "PUT" else None
        document = None if given is None else {"quota_set": given | {"force": True}}
        try:
            of_nova = forward(sides, request, record, document=document)
        finally:
            with suppress(KilonovaError):  # this undoes a change that Nova has not made
                settings_copy.refresh(sides, settings_copy.QUOTAS)
        return response if of_nova[0] < 300 else of_nova


def _forward(
    sides: Sides, request: AnyRequest, record: OpenRequest, names: tuple[str, ...], scope: settings_copy.Scope = None
) -> RawResponse:
    def copy(status: int, _content: bytes) -> None:
        if status not in (400, 401, 403):
            settings_copy.refresh(sides, names, scope)

    return forward(sides, request, record, copy=copy)
