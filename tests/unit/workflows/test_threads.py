"""The engine with real threads, timers and housekeeping."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from kilonova.bus.calls import Event, Events, WakeWorkflow, deliver_events, wake_workflow
from kilonova.bus.in_process import LocalBus
from kilonova.conductor.service import Conductor
from kilonova.db.queries.workflows import journal as sql
from kilonova.db.queries.workflows import journal_statements
from kilonova.db.queries.workflows.new_workflow import NewWorkflow
from kilonova.sql.engine import Database
from kilonova.workflows.engine.context import AgentAddress, NullRecorder
from kilonova.workflows.engine.engine import Engine
from kilonova.workflows.engine.settings import EngineSettings
from kilonova.workflows.engine.step import NOTHING, Done, Parked, Run, Step
from tests.support.concurrency import run_threads
from tests.support.waiting import wait_until
from tests.workflows.toy_cloud import untyped

pytestmark = pytest.mark.integration
PARKED = 3_000


class World:
    def __init__(self, folder: Path) -> None:
        self.bus = LocalBus()
        self.cell = Database(f"sqlite:///{folder}/cell.db", pool_size=8)
        for table in sql.CELL:
            table.create(self.cell._writer)

    def databases(self) -> tuple[str, ...]:
        return ("cell",)

    def database(self, name: str) -> tuple[Database, journal_statements.JournalTables]:
        return {"cell": (self.cell, sql.CELL)}[name]

    def agent_of(self, host: str) -> AgentAddress | None:
        return None

    def insert(self, count: int, name: str = "w") -> None:
        with self.cell.write() as connection:
            for number in range(count):
                sql.insert(connection, sql.CELL, NewWorkflow(f"w{number}", name, f"s{number}", {}, {}))

    def count(self, state: str) -> int:
        with self.cell.read() as connection:
            text = f"SELECT count(*) FROM workflows WHERE state = '{state}'"
            return int(connection.driver.execute(text).fetchone()[0] or 0)


@pytest.fixture
def api(tmp_path: Path) -> Iterator[World]:
    made = World(tmp_path)
    yield made
    made.bus.close()
    made.cell.dispose()


def wait_for(name: str, seconds: float = 600) -> Callable[[Any, Run], Any]:
    return lambda api, run: Done() if run.expired or run.event(name) else Parked(((name, ""),), seconds)


def test_thousands_of_parked_workflows_hold_no_thread_connection_or_transaction(api: World) -> None:
    api.insert(PARKED)
    before = threading.active_count()
    engine = Engine(
        api,
        [untyped("w", (Step("s", wait_for("go"), undo=NOTHING),))],
        NullRecorder(),
        me="a",
        settings=EngineSettings(kept_runs=200, unjournaled_s=0),
    )
    for number in range(PARKED):
        engine.wake("cell", f"w{number}")
    wait_until(lambda: api.count("parked") == PARKED)
    wait_until(lambda: all(not entry.busy for entry in engine._entries.values()))
    assert threading.active_count() - before <= 9  # eight workers and one for all deadlines
    assert api.cell.in_use == 0
    assert sum(entry.run is not None for entry in engine._entries.values()) <= 200
    for start in range(0, PARKED, 1000):
        engine.deliver([Event("cell", f"s{number}", "go") for number in range(start, start + 1000)])
    wait_until(lambda: api.count("done") == PARKED)
    wait_until(lambda: engine.live == 0)
    with api.cell.read() as connection:
        assert connection.driver.execute("SELECT count(*) FROM workflow_events").fetchone()[0] == 0
    engine.close()


def test_one_thread_at_most_has_a_workflow_and_no_wake_up_is_lost(api: World) -> None:
    inside: dict[str, int] = {}
    worst, calls = [0], [0]

    def do(_world: Any, run: Run) -> Any:
        inside[run.id] = inside.get(run.id, 0) + 1
        worst[0] = max(worst[0], inside[run.id])
        calls[0] += 1
        found = len(run.events)
        time.sleep(0.0005)
        inside[run.id] -= 1
        return Done() if found >= 20 else Parked(tuple(("e", str(n)) for n in range(20)), 600)

    api.insert(8)
    engine = Engine(api, [untyped("w", (Step("s", do, undo=NOTHING),))], NullRecorder(), me="a")

    def send(offset: int) -> None:
        for event in range(offset, 20, 2):
            for number in range(8):
                engine.deliver([Event("cell", f"s{number}", "e", str(event))])

    for number in range(8):
        engine.wake("cell", f"w{number}")
    run_threads([threading.Thread(target=send, args=(offset,)) for offset in (0, 1)])
    wait_until(lambda: api.count("done") == 8)
    assert worst == [1]
    assert calls[0] > 8
    engine.close()


def test_a_conductor_serves_rpc_keeps_its_lease_and_finds_unannounced_workflows(api: World) -> None:
    settings = EngineSettings(lease_s=3, renew_s=0.1, poll_s=0.05, sweep_s=60, prune_s=60, unjournaled_s=0)
    conductor = Conductor(
        api, [untyped("w", (Step("s", wait_for("go"), undo=NOTHING),))], NullRecorder(), me="a", settings=settings
    )
    conductor.start(api.bus)
    api.insert(2)
    api.bus.cast(wake_workflow, WakeWorkflow("cell", "w0"))
    wait_until(lambda: api.count("parked") == 2)  # one told, one found
    time.sleep(3.2)  # longer than the lease
    other = Engine(api, [], NullRecorder(), me="b")
    assert other.poll() == 0
    api.bus.cast(deliver_events, Events((Event("cell", "s0", "go"), Event("cell", "s1", "go"))))
    wait_until(lambda: api.count("done") == 2)
    conductor.close()
    other.close()


def test_deadlines_fire_by_themselves(api: World) -> None:
    api.insert(1)
    engine = Engine(api, [untyped("w", (Step("s", wait_for("never", 0.05), undo=NOTHING),))], NullRecorder(), me="a")
    engine.wake("cell", "w0")
    wait_until(lambda: api.count("done") == 1)
    engine.close()


def test_closing_lets_the_running_step_end_and_the_next_process_goes_on(api: World) -> None:
    began, go, seen = threading.Event(), threading.Event(), []

    def slow(_world: Any, _run: Run) -> None:
        began.set()
        go.wait(60)
        seen.append("slow")

    steps = (Step("s", slow, undo=NOTHING), Step("t", lambda w, r: seen.append("t"), undo=NOTHING))
    engine = Engine(api, [untyped("w", steps)], NullRecorder(), me="a")
    api.insert(1)
    engine.wake("cell", "w0")
    assert began.wait(60)
    closing = threading.Thread(target=engine.close)
    closing.start()
    wait_until(lambda: engine._stopped)
    go.set()
    closing.join(60)
    assert seen == ["slow"]
    again = Engine(api, [untyped("w", steps)], NullRecorder(), me="a")
    again.recover()
    wait_until(lambda: api.count("done") == 1)
    assert seen == ["slow", "t"]
    again.close()
