"""Assembly of the scheduler with its decision recorder, for every kind of deployment."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from typing import Any

from kilonova.bus.interface import Bus
from kilonova.bus.notifications import Notifications
from kilonova.cells.cell_databases import Cells
from kilonova.core.data_classes import dataclass
from kilonova.core.metrics import OFF, Meters
from kilonova.db.queries import build_requests
from kilonova.scheduler import settings as scheduler_settings
from kilonova.scheduler.decision_trace import RecentTraces
from kilonova.scheduler.explain.recorder import Recorder, Retention
from kilonova.scheduler.metrics import measure_decisions
from kilonova.scheduler.notifications import DecisionNotifications
from kilonova.scheduler.plugin_data_loading import ExternalServices
from kilonova.scheduler.service import Scheduler
from kilonova.wiring.process_components import Clients, Part


@dataclass(frozen=True)
class SchedulerCore:
    """An assembled scheduler.

    parts: its components, in start order.
    reload: reloads cells and hosts.
    """

    parts: list[Any]
    reload: Callable[[], None]


def create_scheduler(
    conf: Any, cells: Cells, bus: Bus, clients: Clients, notifier: Notifications, me: str, meters: Meters = OFF
) -> SchedulerCore:
    """Assemble a scheduler. me: its name, which is stored with each of its scheduling decisions."""
    retention = Retention.from_conf(conf)
    recorder = Recorder(cells.api, retention, me) if retention.number else None
    scheduler = Scheduler(
        cells,
        clients.placement,
        scheduler_settings.from_conf(conf),
        partial(build_requests.find_deleted, cells.api),
        traces=recorder if recorder is not None else RecentTraces(0),
        services=ExternalServices(clients.identity, clients.network, clients.placement),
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

    serving = ExitStack()
    server = Part(lambda: serving.callback(bus.serve("scheduler", measure_decisions(handlers, meters))), serving.close)
    return SchedulerCore([server] if recorder is None else [recorder, server], reload)
