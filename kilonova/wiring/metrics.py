"""The list of all Prometheus metrics, and creation of a process's metric registry."""

from __future__ import annotations

from typing import Any, Final

from kilonova.conductor import metrics as conductor
from kilonova.conductor.ha import metrics as ha
from kilonova.core import process_metrics
from kilonova.core.metrics import Meters
from kilonova.http import metrics as http
from kilonova.placement import metrics as placement

TABLES: Final = {
    "Services over HTTP": http.METRICS,
    "Placement": placement.METRICS,
    "Reconcilers": conductor.METRICS,
    "High availability": ha.METRICS,
    "The process": process_metrics.METRICS,
}


def create_meters(conf: Any) -> Meters:
    """Create a process's metric registry, enabled by `[prometheus]`. Raises MetricsDirectoryMissing."""
    registry = Meters((row for rows in TABLES.values() for row in rows), on=conf.prometheus.enabled)
    registry.watch(process_metrics.read)
    return registry
