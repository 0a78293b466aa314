"""Prometheus metrics of high availability."""

from __future__ import annotations

from typing import Final

from kilonova.core.metrics import Metric

RECOVERIES: Final = Metric(
    "kilonova_ha_recoveries",
    "gauge",
    "Recoveries in the conductor's cell that have not ended, or whose host has not returned.",
    ("status",),
)
PAUSED: Final = Metric("kilonova_ha_paused", "gauge", "1 while an operator has paused all fencing.")
FENCE_ATTEMPTS: Final = Metric(
    "kilonova_ha_fence_attempts_total", "counter", "Uses of fence devices, by result: off or failed.", ("result",)
)

METRICS: Final = (RECOVERIES, PAUSED, FENCE_ATTEMPTS)
