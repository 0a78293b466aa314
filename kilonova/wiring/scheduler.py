"""Assembly of the standalone scheduler process."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from kilonova.bus.interface import Bus
from kilonova.cells.host_discovery import HostDiscovery
from kilonova.conductor.heartbeat import SCHEDULER, Heartbeat
from kilonova.conf import database_urls
from kilonova.core import liveness
from kilonova.db.queries import takeover
from kilonova.db.schema_sync import require_cell
from kilonova.scheduler import metrics
from kilonova.scheduler.plugin_data_loading import ExternalServices
from kilonova.wiring.monitoring import Monitor, create_meters
from kilonova.wiring.placement_preflight import check_placement
from kilonova.wiring.process_components import Cloud, Part, create_process
from kilonova.wiring.region_connections import open_region
from kilonova.wiring.scheduler_assembly import create_scheduler


def create_scheduler_service(conf: Any, instance: int = 1) -> Cloud:
    """Assemble a scheduler process. Any number of schedulers can share the work."""
    shared = open_region(conf)
    first_cell = next(iter(shared.cells), None)
    try:
        takeover.require_not_copy(shared.cells.api)
        if first_cell is not None:
            require_cell(first_cell.database)
    except BaseException:
        shared.close()
        raise
    scheduler_name = conf.host if instance == 1 else f"{conf.host}:{instance}"
    external_services = ExternalServices(shared.clients.identity, shared.clients.network, shared.clients.placement)
    scheduling = create_scheduler(
        conf, shared.cells, shared.clients.placement, external_services, scheduler_name, shared.notifier
    )
    meters = create_meters(conf, metrics.METRICS)
    serving = _RpcServer(shared.bus, "scheduler", metrics.measure_decisions(scheduling.handlers, meters))
    placement = shared.clients.placement
    parts: list[Any] = [
        Part(shared.bus.connect, shared.disconnect),
        Part(lambda: check_placement(placement), _do_nothing),
    ]
    parts += [shared.notifier, *scheduling.parts, serving]
    if first_cell is not None:
        parts.append(Heartbeat(first_cell.database, scheduler_name, SCHEDULER, conf.report_interval, shared.notifier))
    if (interval := conf.scheduler.discover_hosts_in_cells_interval) > 0:
        down_time = liveness.get_down_time(conf.report_interval, conf.service_down_time)
        opener = database_urls.build_opener(conf)
        parts.append(HostDiscovery(shared.cells, opener, scheduler_name, interval=interval, down_time=down_time))
    return create_process(
        parts, shared.databases, scheduling.reload, Monitor(conf, "scheduler", meters, shared.list_checks)
    )


def _do_nothing() -> None:
    """Do nothing; the stop function of the Placement start-up check."""


class _RpcServer:
    """A process component that serves an RPC topic on the bus between `start` and `stop`."""

    def __init__(self, bus: Bus, topic: str, handlers: dict[str, Any]) -> None:
        self._bus, self._topic, self._handlers = bus, topic, handlers
        self._end: Callable[[], None] | None = None

    def start(self) -> None:
        """Start consuming RPC requests from the topic."""
        self._end = self._bus.serve(self._topic, self._handlers)

    def stop(self) -> None:
        """Stop consuming RPC requests from the topic."""
        if self._end is not None:
            self._end()
