"""Prometheus metrics of the reconcilers."""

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

METRICS: Final = (PENDING, REPAIRS)
