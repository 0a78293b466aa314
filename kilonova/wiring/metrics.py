"""The list of all Prometheus metrics, and the registries of an all-in-one cloud and of a conductor."""

from __future__ import annotations

from typing import Any, Final

from kilonova.agent import metrics as agent
from kilonova.conductor import cloud_metrics
from kilonova.conductor import metrics as conductor
from kilonova.conductor.ha import metrics as ha
from kilonova.core import process_metrics
from kilonova.core.metrics import Meters
from kilonova.http import metrics as http
from kilonova.placement import metrics as placement
from kilonova.scheduler import metrics as scheduler
from kilonova.wiring import monitoring

TABLES: Final = {
    "Services over HTTP": http.METRICS,
    "Placement": placement.METRICS,
    "Scheduler": scheduler.METRICS,
    "Hosts, services and workflows": cloud_metrics.METRICS,
    "Reconcilers": conductor.METRICS,
    "High availability": ha.METRICS,
    "Agents": agent.METRICS,
    "The process": process_metrics.METRICS,
}


def create_meters(conf: Any) -> Meters:
    """Create the registry of an all-in-one cloud, which has no separate agent. Raises MetricsDirectoryMissing."""
    return monitoring.create_meters(conf, *(rows for rows in TABLES.values() if rows is not agent.METRICS))


def create_conductor_meters(conf: Any) -> Meters:
    """Create the registry of a conductor: all metrics but those of other services. Raises MetricsDirectoryMissing."""
    others = (http.METRICS, placement.METRICS, scheduler.METRICS, agent.METRICS)
    return monitoring.create_meters(conf, *(rows for rows in TABLES.values() if rows not in others))
