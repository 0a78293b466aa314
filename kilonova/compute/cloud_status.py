"""The status of a cloud for `kilonova status`: cells, services, hosts that need attention, and waiting workflows.

It is read from the databases alone, so it needs neither a conductor nor the broker.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from datetime import datetime
from functools import partial
from typing import Any, Final

from kilonova import __version__
from kilonova.cells.cell_databases import API, CELL0, Cells
from kilonova.compute.api_context import ApiContext
from kilonova.compute.cell_fanout import read_cell
from kilonova.compute.ha.transitions import NEEDS_OPERATOR
from kilonova.core import clock, host_faults, liveness
from kilonova.core.data_classes import dataclass
from kilonova.core.owners import NOVA
from kilonova.core.releases import OLDEST_AGENT_RELEASE
from kilonova.db.queries import (
    cloud_overview,
    cloud_status,
    crashes,
    failed_checks,
    host_recoveries,
    restores,
    services,
)
from kilonova.db.queries.host_recoveries import Recovery
from kilonova.db.queries.hosts import COMPUTE
from kilonova.db.queries.services import Service
from kilonova.db.queries.workflows import journal
from kilonova.sql.connection import Connection
from kilonova.sql.error_kinds import is_unreachable

Doc = dict[str, Any]
WaitingWorkflow = cloud_status.WaitingWorkflow
DescribeWait = Callable[[WaitingWorkflow], Doc]

_SECTIONS: Final = (
    "cells", "services", "processes", "agents", "hosts", "awaited_hosts", "recoveries", "crashes", "workflows",
)  # fmt: skip
NO_CONDUCTOR: Final = "a conductor"
NO_EVIDENCE: Final = "evidence from hosts"
MAX_HOSTS: Final = 1000  # per cell
MAX_CRASHES: Final = 1000  # per cell
MAX_WORKFLOWS: Final = 100  # per database


@dataclass(frozen=True, slots=True)
class _Reader:
    """Reads the sections of the status from one database. cell: its label."""

    cell: str
    now: datetime
    down_time: float
    describe_wait: DescribeWait

    def read(self, connection: Connection, name: str) -> dict[str, list[Doc]]:
        """Return the entries of each section. name: `api`, or a cell's UUID."""
        tables = journal.API if name == API else journal.CELL
        count, waiting = cloud_status.list_waiting_workflows(connection, tables, MAX_WORKFLOWS)
        conductors = cloud_status.list_conductors(connection, tables)
        return {
            "cells": [{"name": self.cell, "reachable": True, "conductors": conductors, "waiting_workflows": count}],
            "workflows": [self._format_workflow(row) for row in waiting],
            "processes": [row._asdict() for row in failed_checks.list_current(connection)] if name == API else [],
            **({} if name in (API, CELL0) else self._read_services(connection)),
        }

    def _read_services(self, connection: Connection) -> dict[str, list[Doc]]:
        rows = services.list_services(connection)
        hosts = [row for row in rows if row.binary == COMPUTE]
        releases, own_releases = cloud_status.get_releases(connection), cloud_status.get_service_releases(connection)
        counts = Counter(
            (self._get_state(row), releases.get(row.host), row.version) for row in hosts if row.owner != NOVA
        )
        return {
            "services": [self._format_service(row, own_releases.get(row.id)) for row in rows if row.binary != COMPUTE],
            "agents": [
                {"cell": self.cell, "state": state, "release": release, "service_version": version, "hosts": number}
                for (state, release, version), number in counts.items()
            ],
            "hosts": list(self._iter_unavailable_hosts(connection, hosts)),
            "awaited_hosts": list(self._iter_awaited_hosts(connection)),
            "recoveries": [self._format_recovery(row) for row in host_recoveries.list_current(connection)],
            "crashes": [
                row._asdict() | {"cell": self.cell, "time": clock.iso_z(row.time)}
                for row in crashes.list_down(connection, MAX_CRASHES)
            ],
        }

    def _iter_unavailable_hosts(self, connection: Connection, hosts: Sequence[Service]) -> Iterator[Doc]:
        """Yield the hosts that are down, disabled or faulty; the enabled ones first, which nobody expects here."""
        rows = [row for row in hosts if row.disabled or row.fault or not row.is_up(self.now, self.down_time)]
        rows = sorted(rows, key=lambda row: (row.disabled, row.is_up(self.now, self.down_time), row.host))[:MAX_HOSTS]
        if not rows:
            return
        servers = cloud_overview.count_servers_by_host(connection, [row.host for row in rows])
        batches = cloud_status.get_latest_batches(connection)
        for row in rows:
            kind, status = batches.get(row.host, ("", ""))
            yield {
                "name": row.host,
                "cell": self.cell,
                "state": self._get_state(row),
                "disabled": row.disabled,
                "reason": row.disabled_reason,
                "fault": row.fault and host_faults.describe(row.fault),
                "drain": status if row.disabled and kind.endswith("drain") else None,
                "servers": servers.get(row.host, 0),
                "last_heartbeat": clock.iso_z(row.last_seen_up),
            }

    def _iter_awaited_hosts(self, connection: Connection) -> Iterator[Doc]:
        """Yield the hosts without whose evidence nothing is repaired, and no stopped server is started."""
        doubt = restores.read(connection, self.down_time, witnesses=True)
        for host in doubt.hosts[:MAX_HOSTS]:
            cause = "restore" if host in doubt.unchecked else "start"
            yield {"name": host, "cell": self.cell, "silent_since": cause}

    def _get_state(self, row: Service) -> str:
        if not row.is_up(self.now, self.down_time):
            return "forced down" if row.forced_down else "down"
        return "up" if liveness.is_up(row.last_seen_up, self.now, self.down_time) else "presumed up"

    def _format_service(self, row: Service, release: str | None) -> Doc:
        return {
            "binary": row.binary,
            "host": row.host,
            "cell": self.cell,
            "state": self._get_state(row),
            "release": release,
            "service_version": row.version,
            "last_heartbeat": clock.iso_z(row.last_seen_up),
        }

    def _format_recovery(self, row: Recovery) -> Doc:
        return {
            "host": row.host,
            "cell": self.cell,
            "status": row.status,
            "since": clock.iso_z(row.events[-1].time),
            "reason": row.events[-1].reason,
            "needs_operator": row.status in NEEDS_OPERATOR,
        }

    def _format_workflow(self, row: WaitingWorkflow) -> Doc:
        return {"id": row.id, "name": row.name, "cell": self.cell, "subject": row.subject, **self.describe_wait(row)}


def read(api: ApiContext, describe_wait: DescribeWait) -> Doc:
    """Return the status of the cloud. A cell that is unreachable appears only in `cells`.

    describe_wait: returns the fields that say what a workflow waits for, and since when.
    """
    api.cells.refresh()
    sections: dict[str, list[Doc]] = {key: [] for key in _SECTIONS}
    for name in api.cells.names():
        label = get_database_label(api.cells, name)
        reader = _Reader(label, clock.utcnow(), api.settings.service_down_time, describe_wait)
        found: dict[str, list[Doc]] | None
        if name == API:
            with api.cells.api.read() as connection:
                found = reader.read(connection, name)
        else:
            found = read_cell(api.cells.cell(name), partial(reader.read, name=name))
        unreachable = {"name": label, "reachable": False, "conductors": None, "waiting_workflows": None}
        for section, entries in (found or {"cells": [unreachable]}).items():
            sections[section] += entries
    if sections["awaited_hosts"]:  # conductors do not claim the workflows that they hold back
        served = {cell["name"] for cell in sections["cells"] if cell["conductors"]}
        for row in sections["workflows"]:
            if row["waits_for"] == NO_CONDUCTOR and row["cell"] in served:
                row["waits_for"] = NO_EVIDENCE
    own = {"release": __version__, "service_version": liveness.SERVICE_VERSION}
    return {"api": own | {"oldest_agent_release": OLDEST_AGENT_RELEASE}, **sections}


def lacks_lease(api: ApiContext, name: str, conductor: str) -> bool:
    """Return whether a database is reachable, and a conductor has no valid lease there. name: `api`, or a cell's."""
    try:
        with api.cells.database(name).read() as connection:
            return conductor not in cloud_status.list_conductors(
                connection, journal.API if name == API else journal.CELL
            )
    except Exception as error:
        if not is_unreachable(error):
            raise
        return False


def get_database_label(cells: Cells, name: str) -> str:
    """Return `api` for the API database. For a cell's UUID, return the cell's name, unless it is ambiguous."""
    if name == API:
        return API
    label = cells.cell(name).name
    is_unique = label != API and sum(cell.name == label for cell in cells.list_all()) == 1
    return label if label and is_unique else name
