"""Request filter that restricts a project to the aggregates that name the project in their metadata.

The metadata key begins with `filter_tenant_id`, and its value is one project id. A list of ids never matches.

A project that no aggregate names is not restricted. With `placement_aggregate_required_for_tenants`, its requests fail
instead.
"""

from __future__ import annotations

import logging

from kilonova.core.scheduling.errors import RequestFilterFailed
from kilonova.scheduler.plugins import Additions, RequestFilter
from kilonova.scheduler.request import Request

LOG = logging.getLogger(__name__)

_PREFIX = "filter_tenant_id"


def _apply(request: Request) -> Additions | None:
    spec, snapshot, settings = request.spec, request.snapshot, request.settings
    uuids = tuple(
        row.uuid
        for row in snapshot.aggregates.rows
        if any(value == spec.project_id and key.startswith(_PREFIX) for key, value in row.metadata.items())
    )
    if uuids:
        LOG.debug("request filter require_tenant_aggregate added aggregates %s for tenant %s", uuids, spec.project_id)
        return Additions(aggregates=(uuids,))
    if settings.placement_aggregate_required_for_tenants:
        LOG.warning("Placement aggregate is required for tenants and tenant %s has none", spec.project_id)
        raise RequestFilterFailed(reason=f"No aggregate is set up for project {spec.project_id}.")
    return None


REQUEST_FILTER = RequestFilter(
    "require_tenant_aggregate", lambda settings: settings.limit_tenants_to_placement_aggregate, _apply
)
