"""All declared metrics, and the meters of a process."""

from __future__ import annotations

from typing import Any, Final

from kilonova.conductor import metrics as conductor
from kilonova.core import process_metrics
from kilonova.core.metrics import Meters
from kilonova.http import metrics as http
from kilonova.placement import metrics as placement

TABLES: Final = {
    "Services over HTTP": http.METRICS,
    "Placement": placement.METRICS,
    "Reconcilers": conductor.METRICS,
    "The process": process_metrics.METRICS,
}


def meters(conf: Any) -> Meters:
    """Return the meters of a process, enabled by `[prometheus]`. Raises MetricsDirectoryMissing."""
    made = Meters((row for rows in TABLES.values() for row in rows), on=conf.prometheus.enabled)
    made.watch(process_metrics.read)
    return made
