"""Several conductors on one journal: leases, adoption, fencing, passing on what came to the wrong one."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from kilonova.bus import calls, guest_commands
from kilonova.bus.guest import GuestSpec
from kilonova.conductor.service import Conductor
from kilonova.core.errors import TryAgain
from kilonova.sql.engine import Database
from kilonova.workflows.engine.context import NullRecorder
from kilonova.workflows.engine.engine import Engine
from kilonova.workflows.engine.step import NOTHING, Done, Parked, Run, Step, Workflow
from tests.support.clock import AdjustableClock
from tests.unit.workflows.engine_harness import EngineHarness, Seen, steps, traced_function, waiting
from tests.workflows.harness import (
    Faults,
    ManualPool,
    ManualTimers,
    expire_leases,
    jumping_clock,
)
from tests.workflows.toy_cloud import CELL, SERVER, begin, kept_events, make_toy_context, rows, spawn, untyped


class ConductorPair:
    """Two conductors, a and b, each with its own pool; the bus has a separate one."""

    def __init__(self, cell: Database, jumping: AdjustableClock) -> None:
        self.api, self.pool = make_toy_context(cell, Faults())
        self.clock = jumping
        self.engines: dict[str, Engine] = {}
        self.pools: dict[str, ManualPool] = {}

    def open(self, *workflows: Workflow, names: str = "ab") -> None:
        for me in names:
            self.pools[me] = ManualPool()
            conductor = Conductor(
                self.api, workflows, NullRecorder(), me=me, pool=self.pools[me], timers=ManualTimers(self.clock)
            )
            conductor.serve(self.api.bus)
            self.engines[me] = conductor.engine
            self.engines[me].recover()

    def begin(self, me: str, id_: str = "w1", name: str = "w") -> None:
        begin(self.api, ["host-1"], id_=id_, name=name)
        self.engines[me].wake(CELL, id_)

    def run(self) -> None:
        """Run all pending work of both conductors and the bus until none is left."""
        while sum(pool.run() for pool in (self.pool, *self.pools.values())):
            pass

    row = EngineHarness.row

    def expire(self) -> None:
        expire_leases(*self.api.database(CELL))


@pytest.fixture
def two(cell: Database) -> Iterator[ConductorPair]:
    with jumping_clock() as jumping:
        made = ConductorPair(cell, jumping)
        yield made


def test_a_conductor_stalled_beyond_its_lease_is_refused_and_stops(two: ConductorPair) -> None:
    """Conductor a stalls in a step; b adopts and finishes the workflow; a resumes and may write nothing more."""
    seen: Seen = []

    def slow(_world: Any, run: Run) -> Any:
        seen.append(("slow", run.epoch))
        if run.epoch == 1:  # this is a; while it stands still …
            two.expire()
            assert two.engines["b"].poll() == 1
            two.pools["b"].run()
        return Done({"by": run.epoch}, write=lambda connection: seen.append(("written by", run.epoch)))

    two.open(untyped("w", (Step("s", slow, undo=traced_function(seen, "-s")), *steps(seen, "t"))))
    two.begin("a")
    two.pools["a"].run()
    assert seen == [("slow", 1), ("slow", 2), ("written by", 2), "t"]
    assert rows(two.api) == {"w1": "done"}
    assert '"by":2' in two.row().log
    assert two.engines["a"].live == 0


@pytest.mark.parametrize(("fails", "kept"), [("", {"by": 2}), ("t", {})])
@pytest.mark.parametrize("then", ["done", "failed", "no database"])
def test_a_compensation_of_a_stalled_conductor_sees_what_the_workflow_has_kept_at_its_end(
    two: ConductorPair, fails: str, kept: dict[str, int], then: str
) -> None:
    seen: list[Any] = []

    def slow(_world: Any, run: Run) -> Any:
        if run.epoch > 1:
            return Done({"by": run.epoch})
        run.on_lease_lost(lambda: seen.append("at once"))
        run.on_lease_lost(lambda: seen.append(run.state), at_end=True)
        two.expire()
        two.engines["b"].renew()
        two.engines["b"].poll()
        two.pools["b"].run()
        if then == "failed":
            raise RuntimeError("injected")
        if then == "no database":
            raise TryAgain
        return Done({"by": run.epoch})

    def wait(_world: Any, run: Run) -> Any:
        if run.event("e") is None:
            return Parked((("e", ""),), 60)
        if fails:
            raise RuntimeError("injected")
        return Done()

    two.open(untyped("w", (Step("s", slow, undo=NOTHING), Step("t", wait, undo=NOTHING))))
    two.begin("a")
    two.run()
    assert two.engines["a"].poll() == 0
    assert seen == (["at once"] if then != "no database" else [])
    two.engines["b"].deliver([calls.Event(CELL, SERVER, "e")])
    two.run()
    assert two.engines["a"].poll() == 1
    two.run()
    assert seen[-1] == kept


def test_a_compensation_that_fails_is_tried_again(two: ConductorPair) -> None:
    seen: Seen = []

    def refuse() -> None:
        seen.append("tried")
        if len(seen) < 3:
            raise RuntimeError("injected")

    def slow(_world: Any, run: Run) -> Any:
        if run.epoch == 1:
            run.on_lease_lost(refuse, at_end=True)
            two.expire()
            two.engines["b"].poll()
            two.pools["b"].run()

    two.open(untyped("w", (Step("s", slow, undo=NOTHING),)))
    two.begin("a")
    two.run()
    for _ in range(5):
        two.engines["a"].poll()
        two.run()
        two.clock.seconds += 10
    assert seen == ["tried"] * 3


def test_a_note_of_a_stalled_conductor_is_refused_before_it_does_something_outside(two: ConductorPair) -> None:
    seen: Seen = []

    def create(_world: Any, run: Run) -> Any:
        if run.epoch == 1:
            two.expire()
            two.engines["b"].poll()
            two.pools["b"].run()
        run.note("key", run.epoch)
        seen.append(("created", run.epoch))

    two.open(untyped("w", (Step("s", create, undo=traced_function(seen, "-s")),)))
    two.begin("a")
    two.pools["a"].run()
    assert seen == [("created", 2)]
    assert rows(two.api) == {"w1": "done"}


def test_what_waits_for_a_thread_of_a_stalled_conductor_is_claimed_anew_before_its_step_runs(
    two: ConductorPair,
) -> None:
    """Found by the interleavings: the first of two noticed the lapse and renewed, the second went on unasked."""
    seen: Seen = []

    def do(_world: Any, run: Run) -> Any:
        seen.append((run.id, run.epoch))
        return Done() if run.epoch > 1 else Parked((), 20)

    two.open(untyped("w", (Step("s", do, undo=NOTHING),)))
    for id_ in ("w1", "w2"):
        two.begin("a", id_)
    two.run()
    for id_ in ("w1", "w2"):
        two.engines["a"].wake(CELL, id_)
    two.clock.seconds += 16  # both are queued when a is stopped; b adopts and ends both
    two.expire()
    two.engines["b"].renew()
    two.engines["b"].poll()
    two.pools["b"].run()
    assert rows(two.api) == {"w1": "done", "w2": "done"}
    two.run()
    assert seen[:2] == [("w1", 1), ("w2", 1)]
    assert sorted(seen[2:]) == [("w1", 2), ("w2", 2)]
    assert two.engines["a"].live == 0


def test_a_stalled_conductor_that_renews_finds_out_and_drops_what_others_have(two: ConductorPair) -> None:
    seen: Seen = []
    two.open(untyped("w", (Step("s", waiting(seen, ("e", "")), undo=NOTHING),)))
    two.begin("a")
    two.run()
    two.expire()
    two.engines["b"].renew()
    two.engines["b"].poll()
    two.run()
    assert (two.row().owner, two.row().epoch) == ("b", 2)
    two.engines["a"].renew()
    two.run()
    assert (two.engines["a"].live, two.engines["b"].live) == (0, 1)
    assert two.row().owner == "b"


def test_work_of_a_living_conductor_is_not_adopted(two: ConductorPair) -> None:
    two.open(untyped("w", (Step("s", waiting([], ("e", "")), undo=NOTHING),)))
    two.begin("a")
    two.run()
    assert two.engines["b"].poll() == 0
    two.engines["b"].wake(CELL, "w1")
    two.run()
    assert (two.row().owner, two.row().epoch, two.engines["b"].live) == ("a", 1, 0)


def test_a_workflow_without_a_wake_up_is_found_and_run_by_one_conductor(two: ConductorPair) -> None:
    seen: Seen = []
    two.open(untyped("w", steps(seen, "s")))
    begin(two.api, ["host-1"], name="w")
    assert two.engines["a"].poll() == 1
    assert two.engines["b"].poll() == 1
    two.run()
    assert seen == ["s"]
    assert rows(two.api) == {"w1": "done"}


def test_a_restarted_conductor_takes_its_own_work_back_at_once(two: ConductorPair) -> None:
    seen: Seen = []
    workflow = untyped("w", (Step("s", waiting(seen, ("e", "")), undo=NOTHING),))
    two.open(workflow, names="a")
    two.begin("a")
    two.run()
    again = Engine(two.api, [workflow], NullRecorder(), me="a", pool=two.pool, timers=ManualTimers(two.clock))
    again.recover()
    two.run()
    assert (again.live, two.row().owner, two.row().epoch) == (1, "a", 2)
    two.clock.seconds += 2
    two.engines["a"].wake(CELL, "w1")  # the process before, were it still there, learns it at its next commit
    two.run()
    assert two.engines["a"].live == 0


def test_a_conductor_that_stops_leaves_its_work_to_others_at_once(two: ConductorPair) -> None:
    two.open(untyped("w", (Step("s", waiting([], ("e", "")), undo=NOTHING),)))
    two.begin("a")
    two.run()
    two.engines["a"].close()
    assert two.engines["b"].poll() == 1


def test_an_event_that_came_to_the_wrong_conductor_reaches_the_right_one(two: ConductorPair) -> None:
    two.open(untyped("w", (Step("s", waiting([], ("e", "")), undo=NOTHING),)))
    two.begin("a")
    two.run()
    two.engines["b"].deliver([calls.Event(CELL, SERVER, "e")])
    two.run()
    assert rows(two.api) == {"w1": "done"}
    assert kept_events(two.api) == 0


def test_a_report_that_came_to_the_wrong_conductor_reaches_the_right_one(two: ConductorPair) -> None:
    seen: Seen = []
    two.api.agent.deaf = 1
    two.open(untyped("w", (Step("s", spawn, undo=NOTHING),), on_done=lambda api, run: seen.append(run.state)))
    two.begin("a")
    two.run()
    ticket = guest_commands.CommandId(CELL, "w1", "s", 1, 1, SERVER, "host-1")
    two.engines["b"].deliver_report(calls.CommandReport(ticket, True, {"x": 1}))
    two.run()
    assert seen == [{"x": 1}]
    two.engines["b"].deliver_report(calls.CommandReport(ticket, True, {"x": 1}))
    two.run()
    assert kept_events(two.api) == 0


def test_the_end_of_a_workflow_notifies_conductors_of_the_subjects_other_workflows(two: ConductorPair) -> None:
    def wait_for_end(_world: Any, run: Run) -> Any:
        return Done() if run.event("ended", "w1") else Parked((("ended", "w1"),), 60)

    two.open(
        untyped("w", (Step("s", waiting([], ("e", "")), undo=NOTHING),)),
        untyped("x", (Step("s", wait_for_end, undo=NOTHING),)),
    )
    two.begin("a")
    two.begin("b", "w2", "x")
    two.run()
    two.engines["a"].deliver([calls.Event(CELL, SERVER, "e")])
    two.run()
    assert rows(two.api) == {"w1": "done", "w2": "done"}
    assert kept_events(two.api) == 0


def test_an_adopted_command_is_sent_anew_with_the_higher_epoch_and_the_agent_refuses_the_older(
    two: ConductorPair,
) -> None:
    two.api.agent.deaf = 1
    two.open(untyped("w", (Step("s", spawn, undo=NOTHING),)))
    two.begin("a")
    two.pools["a"].run()
    two.pool.run()
    two.expire()
    two.engines["b"].renew()
    two.engines["b"].poll()
    two.run()
    assert rows(two.api) == {"w1": "done"}
    assert two.api.agent.epochs == {SERVER: 2}
    late = guest_commands.Spawn(
        guest_commands.CommandId(CELL, "w1", "late", 1, 1, SERVER, "host-2"),
        GuestSpec(SERVER, "n", "n", "p", "u", 1, 64, 1),
    )
    two.api.bus.cast(guest_commands.guest_spawn, late, to="agent-1")
    two.run()
    assert two.api.outside.guests == {SERVER: "host-1"}
