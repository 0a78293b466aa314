"""Starts the scheduled rebalancing of `[rebalance] goal`, and measures the latest rebalancing."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from datetime import UTC
from functools import partial
from typing import cast

from kilonova.compute import rebalance
from kilonova.compute.aggregates import AggregateNotFound
from kilonova.compute.api_context import ApiContext
from kilonova.compute.rebalance_plan import RebalanceRequest, ZoneHasNoHosts, select_hosts
from kilonova.conductor import metrics
from kilonova.conductor.reconcilers.findings import Finding
from kilonova.conductor.reconcilers.state_between_runs import ReconcilerState
from kilonova.core import clock, context
from kilonova.core.metrics import Meters
from kilonova.core.scheduling.move_plan import Goal
from kilonova.db.queries.move_batches import UNFINISHED


def find(api: ApiContext, _state: ReconcilerState) -> Iterator[Finding]:
    """Yield the task of starting a rebalancing, if the latest one has ended and began an interval ago.

    An aggregate or zone that does not exist is a finding without a repair. So is a rebalancing that harmed a server.
    """
    settings = api.settings
    goal = settings.rebalance_goal
    if goal == "off":
        return
    request = RebalanceRequest(cast(Goal, goal), settings.rebalance_aggregate or None, settings.rebalance_zone or None)
    try:
        select_hosts(api, request)
    except (AggregateNotFound, ZoneHasNoHosts) as error:
        yield Finding("hosts", f"The rebalancing that [rebalance] schedules cannot start: {error.text}", None, grace=0)
        return
    latest = rebalance.find_latest(api)
    if latest and (harmful := sorted({member.harmed_by for member in latest.servers if member.harmed_by})):
        text = f"Moves to {', '.join(harmful)} have harmed servers; the schedule waits for a rebalancing by hand"
        yield Finding("harm", text, None, grace=0)
        return
    is_due = latest is None or clock.age(latest.started_at) >= settings.rebalance_interval
    if is_due and (latest is None or latest.status not in UNFINISHED):
        text = f"The scheduled rebalancing with the goal {goal} is started"
        yield Finding("due", text, partial(_start, api, request), grace=0, routine=True)


def _start(api: ApiContext, request: RebalanceRequest) -> bool:
    settings = api.settings
    try:
        rebalance.start(api, context.service_context(overwrite=False), request, min_age=settings.rebalance_interval)
    except (rebalance.RebalanceStatusConflict, rebalance.TakeoverUnfinished):  # the former: another conductor was first
        return False
    return True


def measure(api: ApiContext, meters: Meters) -> None:
    """Record the metrics of the latest rebalancing, whether it was scheduled or requested."""
    latest = rebalance.find_latest(api)
    if latest is None:
        return
    counts = Counter(member.status for member in latest.servers)
    for status in ("waiting", "moving", "moved", "stays", "gone"):
        meters.record(metrics.REBALANCE_MOVES, counts[status], status)
    meters.record(metrics.REBALANCE_UNFINISHED, float(latest.status in UNFINISHED))
    meters.record(metrics.REBALANCE_STARTED, latest.started_at.replace(tzinfo=UTC).timestamp())
