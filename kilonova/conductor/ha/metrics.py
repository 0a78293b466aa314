"""Prometheus metrics of high availability."""

from __future__ import annotations

from typing import Final

from kilonova.core.metrics import Metric

RECOVERIES: Final = Metric(
    "kilonova_ha_recoveries",
    "gauge",
    "Recoveries in the conductor's cell that are open or incomplete, or whose host has not returned.",
    ("status",),
)
WAITING_SERVERS: Final = Metric(
    "kilonova_ha_waiting_servers", "gauge", "Protected servers of fenced hosts in the cell for which no host has room."
)
PAUSED: Final = Metric("kilonova_ha_paused", "gauge", "1 while an operator has paused all fencing.")
FENCE_ATTEMPTS: Final = Metric(
    "kilonova_ha_fence_attempts_total", "counter", "Uses of fence devices, by result: off or failed.", ("result",)
)

METRICS: Final = (RECOVERIES, WAITING_SERVERS, PAUSED, FENCE_ATTEMPTS)
