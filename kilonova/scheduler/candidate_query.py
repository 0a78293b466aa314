"""The allocation candidates query, with a VCPU fallback query for hosts that do not report PCPU yet."""

from __future__ import annotations

import logging

from kilonova.clients.placement import Candidates as Answer
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.scheduler.candidates import VERSION
from kilonova.scheduler.claim import PlacementClient
from kilonova.scheduler.guest_features import pins_all_cpus
from kilonova.scheduler.plugins import Additions
from kilonova.scheduler.resource_request import to_query
from kilonova.scheduler.settings import SchedulerSettings

LOG = logging.getLogger(__name__)


def query_candidates(
    client: PlacementClient,
    spec: RequestSpec,
    additions: Additions,
    settings: SchedulerSettings,
    *,
    in_tree: str | None,
    limit: int | None,
) -> tuple[str, Answer | None]:
    """Query Placement for allocation candidates and return the query string and the response.

    The response is None after an error, which the client has logged. A flavor with pinned CPUs is queried as PCPU and
    again as VCPU, because hosts of older releases report all CPUs as VCPU. The candidates of the second query come
    last.
    """
    query = to_query(spec, additions, in_tree=in_tree, limit=limit)
    response = client.get_allocation_candidates(query, VERSION)
    if not pins_all_cpus(spec) or settings.disable_fallback_pcpu_query:
        return query, response
    LOG.debug("Also querying for VCPU, because hosts of an older release report pinned CPUs as VCPU")
    fallback = to_query(spec, additions, in_tree=in_tree, limit=limit, pinned=False)
    return query, _merge_responses(response, client.get_allocation_candidates(fallback, VERSION))


def _merge_responses(first: Answer | None, second: Answer | None) -> Answer | None:
    if first is None or second is None:
        return first or second
    return Answer(
        [*first.allocation_requests, *second.allocation_requests],
        {**second.provider_summaries, **first.provider_summaries},
    )
