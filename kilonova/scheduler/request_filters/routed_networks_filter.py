"""Request filter that requires hosts to reach a network segment of each requested interface.

`scheduler.plugin_data_loading` has looked up the aggregates of the segments. A network without segments adds nothing.
"""

from __future__ import annotations

import logging

from kilonova.core.scheduling.errors import RequestFilterFailed
from kilonova.scheduler.plugins import Additions, RequestFilter
from kilonova.scheduler.request import Request

LOG = logging.getLogger(__name__)


def _apply(request: Request) -> Additions | None:
    context = request.around
    if context.bad_segment:
        raise RequestFilterFailed(reason=f"Segment {context.bad_segment} has no aggregate in Placement.")
    required = tuple(aggregates for aggregates in context.interfaces if aggregates)
    if not required:
        return None
    LOG.debug("request filter routed_networks_filter added aggregates %s", required)
    return Additions(aggregates=required)


REQUEST_FILTER = RequestFilter(
    "routed_networks_filter", lambda settings: settings.query_placement_for_routed_network_aggregates, _apply
)
