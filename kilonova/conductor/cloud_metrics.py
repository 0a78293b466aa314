"""Prometheus metrics of the hosts, services and workflows in the databases that a conductor works for."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from datetime import datetime
from itertools import product
from typing import Final

from kilonova.cells.cell_databases import API, CELL0
from kilonova.compute.api_context import ApiContext
from kilonova.compute.cloud_status import get_database_label
from kilonova.core import clock, host_faults, liveness
from kilonova.core.metrics import Metric, Sample
from kilonova.db.queries import cloud_status, crashes
from kilonova.db.queries.hosts import COMPUTE
from kilonova.db.queries.workflows.journal_statements import ENDED, JournalTables
from kilonova.sql.connection import Connection

HOSTS: Final = Metric(
    "kilonova_hosts",
    "gauge",
    "Compute hosts by state (`up`, `down`) and status (`enabled`, `disabled`), as in the os-services API.",
    ("cell", "state", "status"),
)
HOST_FAULTS: Final = Metric(
    "kilonova_host_faults",
    "gauge",
    "Compute hosts that are up but get no new servers, because their hypervisor or storage hangs. `fault` is"
    f" one of {', '.join(f'`{name}`' for name in host_faults.DESCRIPTIONS)}.",
    ("cell", "fault"),
)
SERVICES: Final = Metric(
    "kilonova_services",
    "gauge",
    "Conductors and schedulers that are registered in a cell, by state (`up`, `down`).",
    ("cell", "binary", "state"),
)
WORKFLOWS: Final = Metric(
    "kilonova_workflows",
    "gauge",
    "Workflows by state: `running`, `waiting`, `undoing`, and those of about the last hour that were rolled back"
    " (`undone`) or could not be (`failed`). The cell `api` stands for the API database.",
    ("cell", "state"),
)
OLDEST_WORKFLOW: Final = Metric(
    "kilonova_oldest_workflow_age_seconds",
    "gauge",
    "Age in seconds of the oldest unfinished workflow of each kind; absent for a kind that has none.",
    ("cell", "workflow"),
)
CRASHED_SERVERS: Final = Metric(
    "kilonova_crashed_servers",
    "gauge",
    "Servers whose guest has crashed, and that nobody has started, stopped or deleted since.",
    ("cell",),
)
RECENT_CRASHES: Final = Metric(
    "kilonova_recently_crashed_servers",
    "gauge",
    "Servers whose guest has crashed within the last hour, also those that run again.",
    ("cell",),
)

METRICS: Final = (HOSTS, HOST_FAULTS, SERVICES, WORKFLOWS, OLDEST_WORKFLOW, CRASHED_SERVERS, RECENT_CRASHES)

_STATES: Final = ("up", "down")
_WORKFLOW_STATES: Final = {
    "running": "running", "parked": "waiting", "held": "waiting", "undoing": "undoing", "undone": "undone",
    "failed": "failed",
}  # fmt: skip


def collect(api: ApiContext, name: str) -> list[Sample]:
    """Read the gauges of one database. name: `api`, or a cell's UUID."""
    database, tables = api.database(name)
    label = get_database_label(api.cells, name)
    with database.read() as connection:
        samples = list(_iter_workflow_samples(connection, tables, label))
        if name not in (API, CELL0):
            samples += _iter_service_samples(connection, api.settings.service_down_time, label)
            samples.append((CRASHED_SERVERS, crashes.count_down(connection), label))
            samples.append((RECENT_CRASHES, crashes.count_since(connection, clock.after(-3600)), label))
    return samples


def _iter_service_samples(connection: Connection, down_time: float, cell: str) -> Iterator[Sample]:
    hosts = Counter(dict.fromkeys(product(_STATES, ("enabled", "disabled")), 0))
    services = Counter(dict.fromkeys(product(("nova-conductor", "nova-scheduler"), _STATES), 0))
    faults = Counter(dict.fromkeys(host_faults.DESCRIPTIONS, 0))
    now = clock.utcnow()
    for row in cloud_status.count_services(connection):
        state = "up" if liveness.is_up(row.up_at, now, down_time, forced_down=row.forced_down) else "down"
        if row.binary == COMPUTE:
            hosts[state, "disabled" if row.disabled else "enabled"] += row.number
            if row.fault and state == "up":
                faults[row.fault] += row.number
        else:
            services[row.binary, state] += row.number
    yield from ((HOSTS, number, cell, *labels) for labels, number in hosts.items())
    yield from ((HOST_FAULTS, number, cell, fault) for fault, number in faults.items())
    yield from ((SERVICES, number, cell, *labels) for labels, number in services.items())


def _iter_workflow_samples(connection: Connection, tables: JournalTables, cell: str) -> Iterator[Sample]:
    counts = Counter(dict.fromkeys(_WORKFLOW_STATES.values(), 0))
    oldest: dict[str, datetime] = {}
    for row in cloud_status.count_workflows(connection, tables):
        counts[_WORKFLOW_STATES[row.state]] += row.number
        if row.state not in ENDED:
            oldest[row.name] = min(row.oldest, oldest.get(row.name, row.oldest))
    now = clock.utcnow()
    yield from ((WORKFLOWS, number, cell, state) for state, number in counts.items())
    yield from ((OLDEST_WORKFLOW, (now - since).total_seconds(), cell, name) for name, since in oldest.items())
