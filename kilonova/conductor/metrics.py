"""Prometheus metrics of the reconcilers, and of the latest rebalancing."""

from __future__ import annotations

from typing import Final

from kilonova.core.metrics import Metric

PENDING: Final = Metric(
    "kilonova_reconciler_pending_findings",
    "gauge",
    "Findings of a reconciler's last run that wait for an operator.",
    ("reconciler",),
)
REPAIRS: Final = Metric("kilonova_reconciler_repairs_total", "counter", "Automatic repairs.", ("reconciler",))

REBALANCE_MOVES: Final = Metric(
    "kilonova_rebalance_moves", "gauge", "Planned moves of the latest rebalancing, by their status.", ("status",)
)
REBALANCE_UNFINISHED: Final = Metric(
    "kilonova_rebalance_unfinished", "gauge", "1 while a rebalancing is running, paused or being cancelled, else 0."
)
REBALANCE_STARTED: Final = Metric(
    "kilonova_rebalance_start_time_seconds", "gauge", "Start of the latest rebalancing, in seconds since 1970."
)

METRICS: Final = (PENDING, REPAIRS, REBALANCE_MOVES, REBALANCE_UNFINISHED, REBALANCE_STARTED)
