"""Prometheus metrics of the scheduler."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from kilonova.bus import calls
from kilonova.bus.calls import Destinations, SelectDestinations
from kilonova.bus.interface import Handler
from kilonova.core import clock
from kilonova.core.context import Context
from kilonova.core.metrics import Meters, Metric
from kilonova.core.scheduling.errors import NoValidHost

DURATION: Final = Metric(
    "kilonova_scheduler_decision_seconds",
    "histogram",
    "Duration of scheduling decisions in seconds, including the claim. Dry runs are left out.",
    buckets=(0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0),
)
DECISIONS: Final = Metric(
    "kilonova_scheduler_decisions_total",
    "counter",
    "Scheduling decisions by outcome: `placed`, `no_valid_host`, or `error` if the scheduler could not decide.",
    ("outcome",),
)

METRICS: Final = (DECISIONS, DURATION)


def measure_decisions(handlers: Mapping[str, Handler], meters: Meters) -> dict[str, Handler]:
    """Return the scheduler's RPC handlers, with each decision recorded in `meters`."""
    select = handlers[calls.select_destinations.name]
    for outcome in ("placed", "no_valid_host", "error"):  # Prometheus sees no increase in a counter's first value
        meters.record(DECISIONS, 0, outcome)

    def measured(ctx: Context, message: SelectDestinations) -> Destinations:
        started, outcome = clock.monotonic(), "error"
        try:
            destinations: Destinations = select(ctx, message)
            outcome = "placed"
        except NoValidHost:
            outcome = "no_valid_host"
            raise
        finally:
            meters.record(DECISIONS, 1, outcome)
            meters.record(DURATION, clock.monotonic() - started)
        return destinations

    return {**handlers, calls.select_destinations.name: measured}
