"""The SQL statements and the requests to other services of each read, which must not grow with the number of servers.

Requests that start a workflow are counted in tests/workflows/test_statement_counts.py.
"""

from __future__ import annotations

import threading
from collections import Counter
from pathlib import Path
from typing import Final
from unittest import mock

import sqlalchemy as sa

from kilonova.sql.connection import Connection
from tests.databases import CloudDatabases
from tests.sql_statements import Statements, recorded
from tests.support.cloud import RunningCloud, start_cloud
from tests.support.neighbour_requests import count_requests, to_columns
from tests.support.resources import boot
from tests.support.tables import check_counts, read_table

TABLE: Final = Path(__file__).with_name("read_statement_counts.txt")
REQUESTS: Final = tuple(read_table(TABLE))
"""To count another request, add a line with its microversion and path to the table, and run `make tables`."""


def _is_main_thread() -> bool:
    return threading.current_thread() is threading.main_thread()


class _RequestStatements(Statements):
    """Records only the statements of the main thread, not those of conductors and agents."""

    def before(self, connection: Connection, text: str) -> None:
        if _is_main_thread():
            super().before(connection, text)


def _count(here: RunningCloud, request: str) -> tuple[int, ...]:
    version, path = request.split()
    sent: Counter[str] = Counter()
    with recorded(*here.cloud._databases, into=_RequestStatements()) as made, count_requests(sent, _is_main_thread):
        here.admin.at(version).get(path)
    return len(made.texts), *to_columns(sent)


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
        found = {request: min(_count(here, request.format_map(names)) for _ in range(3)) for request in REQUESTS}
        compiling = [request for request in REQUESTS if _compiles(here, request.format_map(names | other))]
    assert compiling == []
    for request, counts in found.items():
        check_counts(TABLE, request, counts, REQUESTS)
    assert found["latest /servers/detail"] == found["latest /servers/detail?limit=1"]
    assert found["latest /servers/detail"][0] > 0
