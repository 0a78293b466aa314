"""MetricsWeigher: the sum of the host's metrics, each times its ratio in `[metrics]weight_setting`.

If a host lacks one of them, scheduling fails; with `[metrics]required` off the host gets `weight_of_unavailable`.
"""

from __future__ import annotations

from collections.abc import Sequence

from kilonova.core.scheduling.errors import NoValidHost
from kilonova.scheduler.attributes import metrics_of
from kilonova.scheduler.host_state import HostState
from kilonova.scheduler.plugins import Weigher
from kilonova.scheduler.request import Request


def _weigh(request: Request, states: Sequence[HostState]) -> Sequence[float] | None:
    ratios = request.settings.metrics_weight_setting
    return [_sum_metrics(request, state, ratios) for state in states] if ratios else None


def _sum_metrics(request: Request, state: HostState, ratios: Sequence[tuple[str, float]]) -> float:
    values = metrics_of(state)
    missing = [name for name, _ in ratios if name not in values]
    if not missing:
        return sum(values[name] * ratio for name, ratio in ratios)
    if request.settings.metrics_required:
        raise NoValidHost(
            reason=f"{state.host} does not report the metrics {', '.join(missing)}, which [metrics] required demands; "
            "enable MetricsFilter to leave such hosts out."
        )
    return request.settings.metrics_weight_of_unavailable


WEIGHER = Weigher("MetricsWeigher", _weigh, "metrics_weight_multiplier")
