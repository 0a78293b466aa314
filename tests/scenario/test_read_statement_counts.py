"""The number of SQL statements of each read-only request, which must not grow with the number of servers.

Requests that start a workflow are counted in tests/workflows/test_statement_counts.py.
"""

from __future__ import annotations

import threading
from pathlib import Path
from typing import Final
from unittest import mock

import sqlalchemy as sa

from kilonova.sql.connection import Connection
from tests.databases import CloudDatabases
from tests.scenario.running_cloud import RunningCloud, boot, start_cloud
from tests.sql_statements import Statements, recorded

MAX_COUNTS: Final = {
    "latest /servers": 3,
    "latest /servers/detail": 10,
    "latest /servers/detail?limit=1": 10,
    "latest /flavors/detail": 2,
    "latest /limits": 4,
    "latest /os-aggregates": 3,
    "latest /os-availability-zone/detail": 2,
    "latest /os-hypervisors/detail?with_servers=1": 2,
    "latest /os-instance_usage_audit_log": 2,
    "latest /os-keypairs": 1,
    "latest /os-migrations": 1,
    "latest /os-quota-sets/{project}/detail": 6,
    "latest /os-server-groups": 1,
    "latest /os-services": 2,
    "latest /os-simple-tenant-usage?detailed=1&start=2020-01-01T00:00:00": 1,
    "latest /servers/{server}": 10,
    "latest /servers/{server}/ips": 2,
    "latest /servers/{server}/metadata": 2,
    "latest /servers/{server}/migrations": 3,
    "latest /servers/{server}/os-instance-actions": 3,
    "latest /servers/{server}/os-interface": 3,
    "latest /servers/{server}/os-security-groups": 8,
    "latest /servers/{server}/os-server-password": 2,
    "latest /servers/{server}/os-volume_attachments": 3,
    "latest /servers/{server}/shares": 3,
    "latest /servers/{server}/tags": 3,
    "latest /servers/{server}/topology": 3,
    "2.1 /images/detail": 1,
    "2.1 /os-floating-ips": 1,
    "2.1 /os-hosts": 2,
    "2.1 /os-hosts/sim-0001": 4,
    "2.1 /os-hypervisors/statistics": 1,
    "2.1 /os-networks": 3,
    "2.1 /os-security-groups": 5,
    "2.1 /os-snapshots/detail": 2,
    "2.1 /os-volumes/detail": 4,
}
"""By microversion and path, with the statements of the embedded services. The numbers may only fall."""


class _RequestStatements(Statements):
    """Records only the statements of the main thread, not those of conductors and agents."""

    def before(self, connection: Connection, text: str) -> None:
        if threading.current_thread() is threading.main_thread():
            super().before(connection, text)


def _count(here: RunningCloud, request: str) -> int:
    version, path = request.split()
    with recorded(*here.cloud._databases, into=_RequestStatements()) as made:
        here.admin.at(version).get(path)
    return len(made.texts)


def _compiles(here: RunningCloud, request: str) -> bool:
    """Whether a request compiles SQL in its own thread."""
    threads, compile_ = [], sa.ClauseElement.compile

    def record(*arguments, **options):
        threads.append(threading.current_thread())
        return compile_(*arguments, **options)

    with mock.patch.object(sa.ClauseElement, "compile", record):
        _count(here, request)
    return threading.current_thread() in threads


def test_reading_costs_no_more_statements_than_before(tmp_path: Path, cloud_databases: CloudDatabases) -> None:
    with start_cloud(tmp_path / "state", cloud_databases) as here:
        servers = [boot(here.admin)["id"] for _ in range(3)]
        names = {"server": servers[0], "project": here.admin.project}
        other = {"server": servers[1]}
        # the least of several, because a cache may be empty or expire
        found = {request: min(_count(here, request.format_map(names)) for _ in range(3)) for request in MAX_COUNTS}
        compiling = [request for request in MAX_COUNTS if _compiles(here, request.format_map(names | other))]
    assert compiling == []
    assert {request: count for request, count in found.items() if count > MAX_COUNTS[request]} == {}
    assert found["latest /servers/detail"] == found["latest /servers/detail?limit=1"] > 0
