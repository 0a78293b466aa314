"""Request filter that requires the trait OWNER_NOVA, which compute services set on their resource providers.

Services older than `MIN_SERVICE_VERSION` do not set the trait, so it is not required while such a service exists.
"""

from __future__ import annotations

import logging
from typing import Final

from kilonova.scheduler.plugins import Additions, RequestFilter
from kilonova.scheduler.request import Request

LOG = logging.getLogger(__name__)

MIN_SERVICE_VERSION: Final = 73
TRAIT: Final = "OWNER_NOVA"
_ADDITIONS = Additions(required=frozenset({TRAIT}))


def _apply(request: Request) -> Additions | None:
    lowest = request.around.lowest_compute
    if lowest is None:
        return None
    if lowest < MIN_SERVICE_VERSION:
        LOG.warning(
            "request filter owner_nova_filter adds nothing: the lowest compute service version is %d, needed is %d",
            lowest,
            MIN_SERVICE_VERSION,
        )
        return None
    LOG.debug("request filter owner_nova_filter added trait %s", TRAIT)
    return _ADDITIONS


REQUEST_FILTER = RequestFilter("owner_nova_filter", lambda _settings: True, _apply)
