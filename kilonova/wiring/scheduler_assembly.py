"""Assembly of the scheduler with its decision recorder, for standalone and all-in-one use."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Any

from kilonova.bus.notifications import Notifications
from kilonova.cells.cell_databases import Cells
from kilonova.db.queries import build_requests
from kilonova.scheduler import settings as scheduler_settings
from kilonova.scheduler.decision_trace import RecentTraces
from kilonova.scheduler.explain.recorder import Recorder, Retention
from kilonova.scheduler.notifications import DecisionNotifications
from kilonova.scheduler.plugin_data_loading import ExternalServices
from kilonova.scheduler.service import Scheduler


@dataclass(frozen=True)
class SchedulerCore:
    """An assembled scheduler.

    handlers: its RPC handlers.
    parts: the components to start before serving them.
    reload: reloads cells and hosts.
    """

    handlers: dict[str, Any]
    parts: tuple[Any, ...]
    reload: Callable[[], None]


def create_scheduler(
    conf: Any, cells: Cells, placement: Any, others: ExternalServices, me: str, notifier: Notifications
) -> SchedulerCore:
    """Assemble a scheduler.

    me: the scheduler's name, which is stored with each of its scheduling decisions.
    others: the clients of the other services whose data some filters need.
    """
    retention = Retention.from_conf(conf)
    recorder = Recorder(cells.api, retention, me) if retention.number else None
    scheduler = Scheduler(
        cells,
        placement,
        scheduler_settings.from_conf(conf),
        partial(build_requests.find_deleted, cells.api),
        traces=recorder if recorder is not None else RecentTraces(0),
        services=others,
        notifications=DecisionNotifications(notifier, me),
    )
    handlers: dict[str, Any] = {
        "select_destinations": scheduler.select_destinations,
        "hosts_changed": scheduler.hosts_changed,
        "simulate_request": scheduler.simulate,
        "plan_moves": scheduler.plan_moves,
        "plan_rebalance": scheduler.plan_rebalance,
        "measure_capacity": scheduler.capacity,
        "compute_board": scheduler.compute_board,
        "list_filters": scheduler.filters,
    }

    def reload() -> None:
        cells.refresh()
        scheduler.reload()

    return SchedulerCore(handlers, () if recorder is None else (recorder,), reload)
