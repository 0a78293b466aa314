"""Sends new servers to their side, and holds their quota until the copy has them."""

from __future__ import annotations

import sqlalchemy as sa

from kilonova.compute import flavors, quotas
from kilonova.compute.servers import create, group_membership
from kilonova.core import json
from kilonova.core.owners import NOVA
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.db.queries import build_requests
from kilonova.db.queries.quota_usage import Usage
from kilonova.http.app import RawResponse
from kilonova.http.operation import AnyRequest
from kilonova.takeover.gradual.following import server_copy
from kilonova.takeover.gradual.front import routing, side_choice
from kilonova.takeover.gradual.front.forwarding import forward
from kilonova.takeover.gradual.sides import Sides


def route(sides: Sides, request: AnyRequest) -> RawResponse:
    """Serve a request that creates servers."""
    routing.validate(request)
    api, ctx, body = request.api, request.ctx, request.body["server"]
    least = body.get("min_count") or 1
    if least > (most := body.get("max_count") or least):
        raise create.CountsInvalid
    flavor = flavors.get_for_boot(api, ctx, body["flavorRef"])
    spec = RequestSpec(project_id=ctx.project_id, user_id=ctx.user_id, flavor=flavor, is_bfv=not body.get("imageRef"))
    group = group_membership.resolve_group_hint(api, ctx, side_choice.get_hint(request, "group"))
    with routing.changing(sides) as (record, handovers):
        side = side_choice.choose(sides, request, handovers, spec, side_choice.read_group(api, record, group), least)
        each = Usage(1, flavor.vcpus, flavor.memory_mb)
        count = record.hold_quota(
            ctx.project_id, ctx.user_id, quotas.build_quota_check(api, ctx, spec), each, least, most
        )
        if count < most:
            request.document["server"]["max_count"] = count
        if side != NOVA:
            return routing.serve(request)
        routing.require_nova(sides, handovers)
        create.check_limits(api, ctx, body.get("metadata") or {}, body.get("personality") or [])
        if group:
            read_limits = quotas.build_caller_limits_reader(api, ctx)
            with api.cells.api.read() as connection:
                group_membership.check_quota(connection, read_limits, group.uuid, ctx.user_id, count)
        return forward(
            sides,
            request,
            record,
            copy=lambda status, content: _copy(sides, ctx.project_id, status, content, count),
            document=request.document if count < most else None,
        )


def _copy(sides: Sides, project: str, status: int, content: bytes, count: int) -> None:
    """Copy the new servers. The response names one, and the others are the newest of their project."""
    if status != 202:
        return
    uuids = {server["id"]} if (server := json.loads(content).get("server")) else set()
    if count > 1 or not uuids:
        with sides.databases.open() as source:
            mappings = source.api.tables["instance_mappings"].c
            newest = (
                sa.select(mappings.instance_uuid).where(mappings.project_id == project).order_by(mappings.id.desc())
            )
            listed = [row["instance_uuid"] for row in source.api.query(newest.limit(count + 1000))]
        with sides.cells.api.read() as connection:
            uuids |= set(listed) - build_requests.get_mappings(connection, listed).keys()
    server_copy.refresh(sides, uuids)
