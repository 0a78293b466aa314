"""How workflows park and wake: events, deadlines, and what is kept in memory."""

from __future__ import annotations

from typing import Any

from kilonova.bus.calls import Event
from kilonova.workflows.engine.step import NOTHING, Alternates, Done, Parked, Run, Step
from tests.unit.workflows.engine_harness import EngineHarness, Seen, steps, waiting
from tests.workflows.toy_cloud import CELL, SERVER, kept_events, untyped

# -- waiting ---------------------------------------------------------------------------------------------------------


def test_an_event_wakes_who_waits_for_it_and_is_then_gone(lab: EngineHarness) -> None:
    seen: Seen = []
    lab.open_steps(
        Step("a", waiting(seen, ("plugged", "p")), undo=NOTHING), Step("b", waiting(seen, ("other", "")), undo=NOTHING)
    )
    lab.begin()
    assert (lab.row().state, seen) == ("parked", [("called", 0)])
    lab.event("plugged", "another port")
    assert seen == [("called", 0)]
    lab.event("plugged", "p")
    assert lab.row().step == 1
    assert kept_events(lab.api) == 1  # the one for another port: until the end
    lab.event("other")
    assert lab.states == {"w1": "done"}
    assert kept_events(lab.api) == 0


def test_an_event_that_comes_before_the_wait_counts(lab: EngineHarness) -> None:
    seen: Seen = []
    lab.open_steps(
        Step("a", waiting(seen, ("first", "")), undo=NOTHING), Step("b", waiting(seen, ("early", "k")), undo=NOTHING)
    )
    lab.begin()
    lab.event("early", "k")
    assert lab.row().step == 0
    lab.event("first")
    assert lab.states == {"w1": "done"}


def test_an_event_that_comes_while_the_step_runs_is_not_missed(lab: EngineHarness) -> None:
    calls: Seen = []

    def do(_world: Any, run: Run) -> Any:
        calls.append(len(run.events))
        if run.event("now"):
            return Done()
        lab.engine.deliver([Event(CELL, SERVER, "now")])
        return Parked((("now", ""),), 60)

    lab.open_steps(Step("a", do, undo=NOTHING))
    lab.begin()
    assert lab.states == {"w1": "done"}
    assert calls == [0, 1]


def test_all_of_several_events_are_waited_for_without_a_thread(lab: EngineHarness) -> None:
    seen: Seen = []
    lab.open_steps(Step("a", waiting(seen, ("e", "1"), ("e", "2")), undo=NOTHING))
    lab.begin()
    lab.event("e", "2")
    assert lab.row().state == "parked"
    lab.event("e", "1")
    assert lab.states == {"w1": "done"}
    assert seen == [("called", 0), ("called", 1), ("called", 2)]


def test_a_deadline_wakes_the_step_with_expired_set(lab: EngineHarness) -> None:
    seen: Seen = []
    lab.open_steps(Step("a", waiting(seen, ("never", ""), seconds=300), undo=NOTHING))
    lab.begin()
    lab.driver.run()
    assert seen == [("called", 0), ("expired", 0)]
    assert lab.clock.seconds == 300


def test_a_short_wait_is_not_journaled(lab: EngineHarness) -> None:
    seen: Seen = []
    lab.open(untyped("w", (Step("a", waiting(seen, ("plugged", "")), undo=NOTHING),)), unjournaled_s=1)
    lab.begin()
    assert lab.row().state == "running"
    lab.event("other")
    assert seen == [("called", 0)]
    lab.event("plugged")
    assert lab.states == {"w1": "done"}


def test_a_long_wait_is_journaled_after_a_while(lab: EngineHarness) -> None:
    seen: Seen = []
    lab.open(untyped("w", (Step("a", waiting(seen, ("plugged", "")), undo=NOTHING),)), unjournaled_s=1)
    lab.begin()
    lab.clock.seconds += 1
    lab.driver.timers.fire()
    lab.pool.run()
    assert (lab.row().state, seen) == ("parked", [("called", 0)] * 2)


def test_a_conductor_that_dies_during_a_short_wait_leaves_it_to_the_next(lab: EngineHarness) -> None:
    seen: Seen = []
    lab.open(untyped("w", (Step("a", waiting(seen, ("plugged", "")), undo=NOTHING),)), unjournaled_s=1)
    lab.begin()
    lab.driver.crash(same_id=False)
    lab.driver.engine.recover()
    lab.pool.run()
    lab.event("plugged")
    assert lab.states == {"w1": "done"}


def test_a_deadline_that_passes_while_nobody_lives_is_seen_by_who_adopts(lab: EngineHarness) -> None:
    seen: Seen = []
    workflow = untyped("w", (Step("a", waiting(seen, ("never", ""), seconds=-1), undo=NOTHING),))
    lab.open(workflow)
    lab.begin()
    lab.driver.crash(same_id=True)
    lab.driver.engine.recover()
    lab.pool.run()
    assert seen[-1] == ("expired", 0)


def test_elapsed_counts_from_the_steps_start_over_all_its_waits(lab: EngineHarness) -> None:
    seen: Seen = []

    def do(_world: Any, run: Run) -> Any:
        seen.append(run.elapsed)
        return Done() if run.elapsed >= 9 else Parked(seconds=3)

    lab.open_steps(Step("a", do, undo=NOTHING), Step("b", do, undo=NOTHING))
    lab.begin()
    lab.driver.run()
    assert seen == [0, 3, 6, 9, 0, 3, 6, 9]


def test_time_in_which_no_conductor_ran_does_not_count_as_elapsed(lab: EngineHarness) -> None:
    seen: Seen = []

    def do(_world: Any, run: Run) -> Any:
        seen.append(run.elapsed)
        return Done() if len(seen) == 2 else Parked(seconds=60)

    lab.open_steps(Step("a", do, undo=NOTHING))
    lab.begin()
    lab.clock.sleep(3600)
    lab.driver.crash(same_id=True)
    lab.driver.run()
    assert seen == [0, 0]


def test_an_event_for_a_subject_without_workflows_is_not_kept(lab: EngineHarness) -> None:
    lab.open_steps(*steps([], "a"))
    lab.event("plugged", "p")
    assert kept_events(lab.api) == 0


def test_events_of_a_failed_attempt_do_not_count_for_the_next(lab: EngineHarness) -> None:
    seen: Seen = []

    def do(_world: Any, run: Run) -> Any:
        seen.append((run.attempt, [event.key for event in run.events]))
        if run.attempt == 1:
            raise ValueError("full")
        return Parked((("plugged", "p"),), 60)

    lab.open_steps(
        Step("a", waiting([], ("go", "")), undo=NOTHING),
        Alternates((Step("b", do, undo=NOTHING),), lambda api, run: True),
    )
    lab.begin()
    lab.event("plugged", "p")
    lab.event("go")
    assert seen == [(1, ["p"]), (2, [])]


def test_runs_beyond_what_memory_may_hold_are_read_again(lab: EngineHarness) -> None:
    seen: Seen = []
    lab.open_steps(Step("a", waiting(seen, ("e", "")), undo=NOTHING))
    object.__setattr__(lab.engine.settings, "kept_runs", 0)
    lab.begin()
    assert [entry.run for entry in lab.engine._entries.values()] == [None]
    lab.event("e")
    assert lab.states == {"w1": "done"}
