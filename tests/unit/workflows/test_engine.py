"""How the engine runs, cancels, records and closes workflows: one conductor and a clock that jumps."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable
from typing import Any

import pytest
import sqlalchemy as sa

from kilonova.core.context import Context, current, preserved
from kilonova.core.errors import Conflict, Unavailable
from kilonova.db.queries.workflows import journal as sql
from kilonova.db.queries.workflows.new_workflow import NewWorkflow
from kilonova.workflows.engine.step import NOTHING, Alternates, Done, Failure, Run, Step
from kilonova.workflows.steps.preempt import wait_for_cancelled
from tests.unit.workflows.engine_harness import EngineHarness, Seen, steps, traced_function, waiting
from tests.workflows.toy_cloud import CELL, SERVER, begin, kept_events, untyped

# -- order, records, commits ----------------------------------------------------------------------------------------


def test_a_workflow_costs_one_commit_a_step_and_one_to_begin(lab: EngineHarness) -> None:
    seen: Seen = []
    lab.open_steps(*steps(seen, *"abcdefgh"))
    before = lab.faults.commits + 1  # begin's own
    lab.begin()
    assert seen == list("abcdefgh")
    assert lab.faults.commits - before == 9
    assert lab.states == {"w1": "done"}


def test_finished_and_the_next_started_are_recorded_in_one_transaction(lab: EngineHarness) -> None:
    lab.open_steps(*steps([], "a", "b"))
    lab.begin()
    first = lab.recorder.seen[0][0]
    assert lab.recorder.seen == [
        (first, "started", "a"),
        (first + 1, "finished", "a", None),
        (first + 1, "started", "b"),
        (first + 2, "finished", "b", None),
        (first + 2, "over", "w", None),
    ]


def test_a_failure_is_recorded_once_and_undos_are_not(lab: EngineHarness) -> None:
    seen: Seen = []
    lab.open_steps(*steps(seen, "a", "b", b=Conflict("no")))
    lab.begin()
    assert seen == ["a", "b", "-b", "-a"]
    assert [entry[1:] for entry in lab.recorder.seen] == [
        ("started", "a"),
        ("finished", "a", None),
        ("started", "b"),
        ("finished", "b", "conflict"),
        ("over", "w", "conflict"),
    ]
    assert lab.row().state == "undone"
    assert lab.row().error == "b: conflict: no"


def test_a_steps_sql_stands_and_falls_with_its_journal_row(lab: EngineHarness) -> None:
    database, _ = lab.api.database(CELL)
    with database.write() as connection:
        connection.execute(sa.text("CREATE TABLE facts (word TEXT)"))

    def write(word: str, fail: bool = False) -> Callable[[Any], None]:
        def run(connection: Any) -> None:
            connection.execute(sa.text("INSERT INTO facts VALUES (:word)"), {"word": word})
            if fail:
                raise Conflict("lost the race")

        return run

    seen: Seen = []
    lab.open_steps(
        Step(
            "a",
            traced_function(seen, "a", Done(write=write("a"))),
            undo=traced_function(seen, "-a", Done(write=write("-a"))),
        ),
        Step("b", traced_function(seen, "b", Done(write=write("b", fail=True))), undo=NOTHING),
        on_failed=lambda api, run, failure: write(f"failed {failure.code}"),
    )
    lab.begin()
    with database.read() as connection:
        facts = [row[0] for row in connection.execute(sa.text("SELECT word FROM facts"))]
    assert facts == ["a", "-a", "failed conflict"]
    assert seen == ["a", "b", "-a"]


def test_steps_see_params_outputs_notes_and_the_context_of_the_request(lab: EngineHarness) -> None:
    seen: Seen = []

    def first(_world: Any, run: Run) -> Done:
        run.note("k", [1])
        return Done({"x": 1})

    def second(_world: Any, run: Run) -> None:
        seen.append((run.id, run.subject, run.database, run.params, run.state, dict(run.notes), run.step))
        seen.append((run.ctx.user_id, current() is run.ctx, run.epoch, run.attempt))

    lab.open_steps(Step("a", first, undo=NOTHING), Step("b", second, undo=NOTHING))
    lab.begin()
    assert seen == [("w1", SERVER, CELL, {"hosts": ["host-1"]}, {"x": 1}, {"k": [1]}, "b"), ("u", True, 1, 1)]
    assert current() is None


def test_the_hook_at_the_end_sees_the_last_outputs_and_its_failure_undoes_everything(lab: EngineHarness) -> None:
    seen: Seen = []

    def on_done(_world: Any, run: Run) -> None:
        seen.append(run.state)
        raise Conflict("not ready")

    a = Step("a", lambda api, run: Done({"x": 1}), undo=traced_function(seen, "-a"))
    lab.open_steps(a, on_done=on_done)
    lab.begin()
    assert seen == [{"x": 1}, "-a"]
    assert lab.states == {"w1": "undone"}


# -- failing ---------------------------------------------------------------------------------------------------------


def test_after_the_point_of_no_return_a_failure_goes_to_on_error(lab: EngineHarness) -> None:
    seen: Seen = []
    lab.open_steps(
        *steps(seen, "a", "b", "c", b=ValueError("x")),
        last_return="a",
        on_error=lambda api, run, failure: seen.append(f"error {failure.step}"),
        on_failed=lambda api, run, failure: seen.append("failed"),
    )
    lab.begin()
    assert seen == ["a", "b", "error b"]
    assert lab.states == {"w1": "failed"}


def test_alternates_run_again_with_the_attempt_raised_until_none_is_left(lab: EngineHarness) -> None:
    seen: Seen = []

    def inner(_world: Any, run: Run) -> None:
        seen.append(run.attempt)
        raise ValueError("full")

    lab.open_steps(
        *steps(seen, "a"),
        Alternates((Step("b", inner, undo=traced_function(seen, "-b")),), lambda api, run: run.attempt < 3),
    )
    lab.begin()
    assert seen == ["a", 1, "-b", 2, "-b", 3, "-b", "-a"]


def test_an_unreachable_service_is_retried_with_backoff_as_often_as_the_step_allows(lab: EngineHarness) -> None:
    seen: Seen = []
    lab.open_steps(
        Step("a", traced_function(seen, "a", Unavailable("away")), undo=traced_function(seen, "-a"), tries=3)
    )
    lab.begin()
    assert seen == ["a"]
    assert lab.row().state == "parked"
    lab.driver.run()
    assert seen == ["a", "a", "a", "-a"]
    assert lab.clock.seconds == pytest.approx(1 + 2)


@pytest.mark.parametrize("failing", ["do", "undo", "on_failed"])
def test_waking_a_workflow_does_not_use_up_its_retries(lab: EngineHarness, failing: str) -> None:
    tried_at: list[float] = []

    def call_service(*_arguments: Any) -> None:
        tried_at.append(lab.clock.seconds)
        if len(tried_at) < 3:
            raise Unavailable("away")

    functions = {"do": traced_function([], "a", Conflict("no")), "undo": NOTHING, failing: call_service}
    step = Step("a", functions["do"], undo=functions["undo"], tries=3)
    lab.open_steps(step, on_failed=functions.get("on_failed"))
    lab.begin()
    for _ in range(3):
        lab.clock.seconds += 0.25
        lab.engine.wake(CELL, "w1")
        lab.pool.run()
    lab.driver.run()
    assert tried_at == pytest.approx([0, 1, 3])


def test_a_cancellation_does_not_wait_for_the_next_retry(lab: EngineHarness) -> None:
    seen: Seen = []
    step = Step("a", traced_function(seen, "a", Unavailable("away")), undo=traced_function(seen, "-a"), tries=3)
    lab.open_steps(step)
    lab.begin()
    lab.engine.cancel(CELL, SERVER, "w1")
    lab.pool.run()
    assert (seen, lab.states) == (["a", "-a"], {"w1": "undone"})


def test_an_undo_that_raises_is_repeated_and_then_given_up_and_the_others_still_run(lab: EngineHarness) -> None:
    seen: Seen = []
    lab.open_steps(
        Step("a", traced_function(seen, "a"), undo=traced_function(seen, "-a")),
        Step("b", traced_function(seen, "b"), undo=traced_function(seen, "-b", ValueError("stuck")), undo_tries=3),
        Step("c", traced_function(seen, "c", Conflict("no")), undo=NOTHING),
    )
    lab.begin()
    lab.driver.run()
    assert seen == ["a", "b", "c", "-b", "-b", "-b", "-a"]
    assert '"step":"b","result":"abandoned"' in lab.row().log


def test_a_closing_hook_that_raises_is_repeated_until_it_succeeds(lab: EngineHarness) -> None:
    seen: Seen = []

    def failed(_world: Any, _run: Run, _failure: Failure) -> None:
        seen.append("hook")
        if len(seen) < 4:
            raise Unavailable("cell is away")

    lab.open_steps(Step("a", traced_function([], "a", Conflict("no")), undo=NOTHING), on_failed=failed)
    lab.begin()
    assert lab.row().state == "parked"
    lab.driver.run()
    assert seen == ["hook"] * 4
    assert lab.states == {"w1": "undone"}


def test_a_recorder_that_refuses_the_first_step_makes_the_workflow_fail(lab: EngineHarness) -> None:
    seen: Seen = []
    lab.recorder.refuse = {"a"}
    lab.open_steps(*steps(seen, "a"), on_failed=lambda api, run, failure: seen.append(failure.code))
    lab.begin()
    assert seen == ["-a", "conflict"]
    assert lab.states == {"w1": "undone"}


def test_a_transient_database_error_is_retried_and_does_not_fail_the_step(lab: EngineHarness) -> None:
    seen: Seen = []
    failures = iter([True, True, False])

    def write(_connection: Any) -> None:
        if next(failures):
            raise sa.exc.OperationalError("x", {}, Exception("connection lost"))

    def do(_world: Any, run: Run) -> Done:
        seen.append(run.epoch)
        return Done(write=write)

    lab.open_steps(Step("a", do, undo=traced_function(seen, "-a")))
    lab.begin()
    lab.driver.run()
    assert seen == [1, 2, 3]  # so that the step can tell that it may have been called before
    assert lab.states == {"w1": "done"}


def test_a_persistent_database_error_fails_the_step(lab: EngineHarness) -> None:
    seen: Seen = []
    cause = sqlite3.OperationalError("no such table")
    cause.sqlite_errorcode = sqlite3.SQLITE_ERROR  # a fault of the machine would be waited out

    def write(_connection: Any) -> None:
        raise sa.exc.OperationalError("x", {}, cause)

    lab.open_steps(Step("a", traced_function(seen, "a", Done(write=write)), undo=traced_function(seen, "-a")))
    lab.begin()
    lab.driver.run()
    assert seen == ["a"] * 6 + ["-a"]
    assert lab.states == {"w1": "undone"}


# -- cancelling, giving way ------------------------------------------------------------------------------------------


def test_cancelling_undoes_a_parked_workflow_at_once(lab: EngineHarness) -> None:
    seen: Seen = []
    lab.open_steps(*steps(seen, "a"), Step("b", waiting([], ("e", "")), undo=traced_function(seen, "-b")))
    lab.begin()
    lab.engine.cancel(CELL, SERVER, "w1")
    lab.pool.run()
    assert seen == ["a", "-b", "-a"]
    assert lab.row().error == "b: cancelled: The operation was cancelled."
    assert kept_events(lab.api) == 0


def test_cancelling_goes_to_one_workflow_of_the_subject(lab: EngineHarness) -> None:
    workflow = untyped("w", (Step("b", waiting([], ("e", "")), undo=NOTHING),))
    lab.open(workflow)
    lab.begin()
    lab.begin(id_="w2")
    lab.engine.cancel(CELL, SERVER, "w2")
    lab.pool.run()
    assert lab.states == {"w1": "parked", "w2": "undone"}


def test_cancelling_after_the_point_of_no_return_does_nothing(lab: EngineHarness) -> None:
    lab.open_steps(*steps([], "a"), Step("b", waiting([], ("e", "")), undo=NOTHING), last_return="a")
    lab.begin()
    lab.engine.cancel(CELL, SERVER, "w1")
    lab.pool.run()
    assert lab.states == {"w1": "parked"}
    lab.event("e")
    assert lab.states == {"w1": "done"}


def test_a_later_workflow_makes_an_earlier_one_give_way_and_waits_for_its_end(lab: EngineHarness) -> None:
    seen: Seen = []
    undo_waits = waiting([], ("let go", ""))
    lab.open(
        untyped("build", (*steps(seen, "a"), Step("b", waiting([], ("e", "")), undo=undo_waits))),
        untyped("delete", (Step("others", wait_for_cancelled(all_before=True), undo=NOTHING), *steps(seen, "gone"))),
    )
    lab.begin("build", "w1")
    lab.clock.seconds += 1
    lab.begin("delete", "w2")
    assert (seen, lab.states) == (["a"], {"w1": "parked", "w2": "parked"})
    lab.event("let go")
    assert seen == ["a", "-a", "gone"]
    assert lab.states == {"w1": "undone", "w2": "done"}
    assert kept_events(lab.api) == 0


def test_giving_way_never_waits_for_a_younger_one_and_not_for_ever(lab: EngineHarness) -> None:
    seen: Seen = []
    lab.open(
        untyped("build", (Step("b", waiting([], ("e", ""), seconds=1000), undo=NOTHING),)),
        untyped(
            "delete",
            (
                Step("others", wait_for_cancelled(all_before=True, seconds=100), undo=NOTHING),
                Step("hold", waiting([], ("go", ""), seconds=1000), undo=waiting([], ("never", ""), seconds=1000)),
            ),
            on_failed=lambda api, run, failure: seen.append(failure.code),
        ),
    )
    lab.begin("delete", "w1")
    lab.clock.seconds += 1
    lab.begin("build", "w2")
    assert lab.row("w1").step == 1  # nothing older was there
    lab.clock.seconds += 1
    lab.begin("delete", "w3")
    while not seen:
        assert lab.driver.timers.jump()
        lab.pool.run()
    assert seen == ["in_the_way"]
    assert 100 < lab.clock.seconds < 120


# -- beginning, keeping house ----------------------------------------------------------------------------------------


def test_a_held_workflow_waits_for_its_release_and_can_be_discarded(lab: EngineHarness) -> None:
    seen: Seen = []
    lab.open_steps(*steps(seen, "a"))
    database, tables = lab.api.database(CELL)
    new = [NewWorkflow(id_, "w", SERVER, {}, {}) for id_ in ("w1", "w2")]
    with database.write() as connection:
        assert all(sql.insert(connection, tables, one, held=True) for one in new)
    lab.engine.poll()
    lab.engine.wake(CELL, "w1")
    lab.pool.run()
    assert seen == []
    with database.write() as connection:
        assert sql.release(connection, tables, "w1")
        assert not sql.release(connection, tables, "w1")
        assert not sql.discard(connection, tables, "w1")
        assert sql.discard(connection, tables, "w2")
    lab.engine.poll()
    lab.pool.run()
    assert seen == ["a"]
    assert lab.states == {"w1": "done"}


def test_inserting_the_same_workflow_again_changes_nothing(lab: EngineHarness) -> None:
    seen: Seen = []
    lab.open_steps(*steps(seen, "a"))
    for _ in range(2):
        lab.engine.submit(CELL, NewWorkflow("w1", "w", SERVER, {}, {}))
        lab.pool.run()
    assert seen == ["a"]


def test_a_workflow_of_another_release_is_left_alone(lab: EngineHarness) -> None:
    lab.open_steps(*steps([], "a"))
    lab.begin("from the future")
    assert (lab.states, lab.engine.live) == ({"w1": "running"}, 0)
    assert lab.engine.poll() == 0


def test_waking_what_is_over_or_never_was_does_nothing(lab: EngineHarness) -> None:
    lab.open_steps(*steps([], "a"))
    lab.begin()
    lab.engine.wake(CELL, "w1")
    lab.engine.wake(CELL, "no such")
    lab.pool.run()
    assert lab.engine.live == 0
    with pytest.raises(KeyError):
        lab.engine.wake("no such database", "w1")


def test_rows_of_ended_workflows_are_deleted_after_their_time(lab: EngineHarness) -> None:
    lab.open(untyped("w", steps([], "a")), untyped("p", (Step("a", waiting([], ("e", "")), undo=NOTHING),)))
    lab.begin()
    lab.begin("p", "w2")
    assert lab.engine.prune() == 0
    lab.clock.seconds += 3601
    assert lab.engine.prune() == 1
    assert lab.states == {"w2": "parked"}


def test_a_wake_up_that_was_lost_is_found_by_sweeping(lab: EngineHarness) -> None:
    lab.open(untyped("p", (Step("a", waiting([], ("e", "")), undo=NOTHING),)))
    lab.begin("p")
    database, tables = lab.api.database(CELL)
    with database.write() as connection:
        sql.add_event(connection, tables, SERVER, "e", "", {})
    lab.engine.sweep()
    lab.pool.run()
    assert lab.states == {"w1": "done"}


def test_a_workflow_waits_for_one_of_each_other_project(lab: EngineHarness) -> None:
    seen: Seen = []

    def do(_world: Any, run: Run) -> None:
        seen.append(run.id)

    lab.open_steps(Step("a", do, undo=NOTHING))
    with preserved():
        for project, id_ in (("busy", "b1"), ("busy", "b2"), ("busy", "b3"), ("other", "o1")):
            Context(project_id=project, overwrite=True)
            begin(lab.api, ["host-1"], id_=id_, name="w", subject=id_)
            lab.engine.wake(CELL, id_)
    lab.pool.run()
    assert seen == ["b1", "o1", "b2", "b3"]
