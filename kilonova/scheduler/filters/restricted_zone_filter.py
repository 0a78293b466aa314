"""RestrictedZoneFilter: restricts projects to the availability zones in their attribute `compute_zones`.

It has no effect if the request names a zone, if the project has no such attribute or the value `ALL`, or if
`[DEFAULT]restrict_zones` is off. A host without a zone is in the default one.
"""

from __future__ import annotations

import logging

from kilonova.scheduler.host_state import HostState
from kilonova.scheduler.plugins import Check, Filter
from kilonova.scheduler.request import Request
from kilonova.scheduler.verdict import PASS, Verdict, fail

LOG = logging.getLogger(__name__)


def _prepare(request: Request) -> Check | None:
    allowed = request.around.compute_zones
    if request.spec.availability_zone or not request.settings.restrict_zones or not allowed:
        return None
    default = frozenset({request.settings.default_availability_zone})

    def check(state: HostState) -> Verdict:
        zones = state.merged_metadata("availability_zone") or default
        if allowed & zones:
            return PASS
        LOG.debug("%s is in zones %s, the project is limited to %s", state.host, sorted(zones), sorted(allowed))
        return fail("it is in {}, the project is kept to {}", ", ".join(sorted(zones)), ", ".join(sorted(allowed)))

    return check


FILTER = Filter("RestrictedZoneFilter", _prepare)
