"""Assembly of the standalone scheduler process."""

from __future__ import annotations

import logging
from functools import partial
from typing import Any, Final, Protocol

from kilonova.cells.host_discovery import HostDiscovery
from kilonova.clients.auth import CredentialsUnusable, is_credentials_rejected
from kilonova.clients.rest import Doc, RemoteForbidden, RemoteUnauthorized, RemoteUnavailable
from kilonova.conductor.heartbeat import SCHEDULER, Heartbeat
from kilonova.conf import database_urls
from kilonova.core import liveness
from kilonova.core.errors import KilonovaError
from kilonova.core.readiness import OK, UNREACHABLE, Check
from kilonova.db.queries import takeover
from kilonova.db.schema_sync import require_cell
from kilonova.scheduler import metrics
from kilonova.wiring.monitoring import Monitor, create_meters
from kilonova.wiring.process_components import Cloud, Part, create_process
from kilonova.wiring.readiness_reports import add_reports
from kilonova.wiring.region_connections import open_region
from kilonova.wiring.scheduler_assembly import create_scheduler

LOG = logging.getLogger(__name__)

_UNKNOWN_PROVIDER: Final = "00000000-0000-0000-0000-000000000000"


class Placement(Protocol):
    """The part of the Placement client that the start-up check uses."""

    def list_providers(self, *, uuid: str) -> list[Doc]: ...


def check_placement(placement: Placement) -> None:
    """Check that Placement accepts the scheduler's credentials. Raises CredentialsUnusable if not.

    An unreachable Placement is only logged as a warning, because it may start later.
    """
    try:
        placement.list_providers(uuid=_UNKNOWN_PROVIDER)
    except RemoteForbidden as error:
        raise CredentialsUnusable(reason=error.text.rstrip(".")) from error
    except RemoteUnavailable as error:
        if is_credentials_rejected(error):
            raise CredentialsUnusable(reason=error.text.rstrip(".")) from error
        _warn(error)
    except KilonovaError as error:
        _warn(error)


def probe_placement(placement: Placement) -> str:
    """Return OK if Placement responds to the scheduler, and otherwise the cause."""
    try:
        placement.list_providers(uuid=_UNKNOWN_PROVIDER)
    except KilonovaError as error:
        _warn(error)
        return "access denied" if isinstance(error, RemoteForbidden | RemoteUnauthorized) else UNREACHABLE
    return OK


def _warn(error: KilonovaError) -> None:
    LOG.warning("No server gets a host until Placement can be asked. %s", error.text)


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
    meters = create_meters(conf, metrics.METRICS)
    scheduling = create_scheduler(
        conf, shared.cells, shared.bus, shared.clients, shared.notifier, scheduler_name, meters
    )
    parts: list[Any] = [
        Part(shared.bus.connect, shared.disconnect),
        Part(lambda: check_placement(shared.clients.placement), lambda: None),
        shared.notifier,
        *scheduling.parts,
    ]
    if first_cell is not None:
        parts.append(Heartbeat(first_cell.database, scheduler_name, SCHEDULER, conf.report_interval, shared.notifier))
    if (interval := conf.scheduler.discover_hosts_in_cells_interval) > 0:
        down_time = liveness.get_down_time(conf.report_interval, conf.service_down_time)
        opener = database_urls.build_opener(conf)
        parts.append(
            HostDiscovery(shared.cells, opener, scheduler_name, interval=interval, down_time=down_time).periodic
        )
    placement = Check("placement", partial(probe_placement, shared.clients.placement))
    monitor = Monitor(conf, "scheduler", meters, lambda: [*shared.list_checks(), placement])
    return create_process(parts, shared.databases, scheduling.reload, add_reports(monitor, conf, shared.cells.api))
