"""ImagePropertiesWeigher: prefers hosts with servers of similar images; a negative multiplier avoids them.

A host's weight is the number of its servers that have the same value of an image property, times the property's ratio
in `image_props_weight_setting`, summed over the properties. Without a setting every ratio is 1. The option's default of
0 turns the weigher off, even on aggregates that override the multiplier.
"""

from __future__ import annotations

from collections.abc import Sequence

from kilonova.scheduler.host_state import HostState
from kilonova.scheduler.plugins import Weigher
from kilonova.scheduler.request import Request


def _weigh(request: Request, states: Sequence[HostState]) -> Sequence[float] | None:
    settings = request.settings
    if not settings.image_props_weight_multiplier:
        return None
    ratios = dict(settings.image_props_weight_setting)
    properties = [
        ((name, str(value)), ratios.get(name, 0.0 if ratios else 1.0))
        for name, value in request.spec.image.properties.items()
    ]
    properties = [(pair, ratio) for pair, ratio in properties if ratio]
    if not properties:
        return None
    no_counts: dict[tuple[str, str], int] = {}
    counts_by_host = request.around.alike
    return [
        sum(counts.get(pair, 0) * ratio for pair, ratio in properties)
        for counts in (counts_by_host.get(state.host, no_counts) for state in states)
    ]


WEIGHER = Weigher("ImagePropertiesWeigher", _weigh, "image_props_weight_multiplier")
