"""Reconcilers read each server once in a run, and scan a large, healthy cloud seldom."""

from __future__ import annotations

from itertools import count
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from kilonova.conductor import reconciler_loop
from kilonova.conductor.reconciler_loop import Reconciler, ReconcilerLoop
from kilonova.conductor.reconcilers.findings import Finding
from kilonova.core import clock
from kilonova.core.errors import Unavailable
from kilonova.sql.connection import Connection, Result
from tests.workflows.cloud import Cloud
from tests.workflows.scenarios import booted

SERVERS = 3


@pytest.mark.parametrize("name", ["guests", "mappings", "ports", "allocations"])
def test_a_run_reads_each_server_once(cloud: Cloud, monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    booted(cloud, SERVERS)
    run, texts = Connection._run, list[str]()

    def record_rows(connection: Connection, prepared: Any, text: str, values: Any, *, many: bool) -> Result:
        result = run(connection, prepared, text, values, many=many)
        texts.extend(text for _ in result if "FROM instances" in text)
        return result

    monkeypatch.setattr(Connection, "_run", record_rows)
    assert ReconcilerLoop(cloud.api).run(name) == 0
    assert len(texts) == SERVERS
    assert ("network_info" in texts[0]) == (name == "ports")


@pytest.mark.parametrize(
    ("other", "scans"),
    [
        (Mock(return_value=[]), (2,)),
        (Mock(return_value=[Finding("routine", "", lambda: True, grace=0, routine=True)]), (2,)),
        (Mock(return_value=[Finding("waiting", "", None)]), (4, 5, 6)),
        (Mock(return_value=[Finding("repaired", "", lambda: True, grace=0)]), (4, 5, 6)),
        (Mock(side_effect=Unavailable("down")), (4, 5, 6)),
    ],
)
def test_a_costly_scan_runs_every_minute_after_a_start_only_if_something_is_wrong(
    cloud: Cloud, monkeypatch: pytest.MonkeyPatch, other: Mock, scans: tuple[int, ...]
) -> None:
    scan = Mock(return_value=[])
    monkeypatch.setattr(reconciler_loop, "_FULL_SCANS", (scan,))
    monkeypatch.setattr(reconciler_loop, "time", SimpleNamespace(thread_time=count(step=10).__next__))
    loop = ReconcilerLoop(cloud.api, [Reconciler("scan", 60, scan, ""), Reconciler("other", 60, other, "")])
    for task in loop.periodic.tasks.values():
        loop.periodic.run_soon(task.name, task.first)
    end = clock.monotonic() + 300
    while clock.monotonic() < end:
        loop.periodic.run_due()
        cloud.clock.seconds += 1
    assert scan.call_count in scans
