"""Request filter that restricts hosts to the aggregates of the requested availability zone.

A zone without aggregates adds no restriction. The API has checked that the zone exists, so such a zone must be the
default zone.
"""

from __future__ import annotations

import logging

from kilonova.scheduler.plugins import Additions, RequestFilter
from kilonova.scheduler.request import Request

LOG = logging.getLogger(__name__)


def _apply(request: Request) -> Additions | None:
    spec, snapshot = request.spec, request.snapshot
    zone = spec.availability_zone
    if not zone:
        return None
    uuids = tuple(row.uuid for row in snapshot.aggregates.rows if row.metadata.get("availability_zone") == zone)
    if not uuids:
        return None
    LOG.debug("request filter map_az_to_placement_aggregate added aggregates %s for zone %s", uuids, zone)
    return Additions(aggregates=(uuids,))


REQUEST_FILTER = RequestFilter("map_az_to_placement_aggregate", lambda _settings: True, _apply)
