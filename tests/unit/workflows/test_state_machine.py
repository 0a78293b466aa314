"""The state machine without time or I/O."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import pytest

from kilonova.core.errors import Conflict, Unavailable
from kilonova.workflows.engine import state_machine
from kilonova.workflows.engine.state_machine import Checkpoint
from kilonova.workflows.engine.step import NOTHING, Alternates, CommandFailed, Failure, Step, StepFailed
from kilonova.workflows.engine.timeline import MAX_PERIODS, Period
from tests.workflows.toy_cloud import untyped


def _do(_world: Any, _run: Any) -> None:
    return None


def _undo(_world: Any, _run: Any) -> None:
    return None


def step(name: str, *, undo: Any = _undo) -> Step:
    return Step(name, _do, undo=undo)


def plan(
    *names: str,
    group: Iterable[str] = (),
    last_return: str | None = None,
    nothing: Iterable[str] = (),
    retriable: Any = None,
) -> state_machine.Plan:
    inner = tuple(group)
    made = {name: step(name, undo=NOTHING if name in nothing else _undo) for name in names}
    steps: list[Step | Alternates] = []
    for name in names:
        if name in inner:
            if name == inner[0]:
                steps.append(Alternates(tuple(made[n] for n in inner), lambda api, run: True, retriable))
        else:
            steps.append(made[name])
    return state_machine.flatten(untyped("w", tuple(steps), last_return=last_return))


def at(p: state_machine.Plan, name: str) -> Checkpoint:
    """The checkpoint with every step before `name` done."""
    checkpoint = state_machine.start(Checkpoint(), 1)
    while p.steps[checkpoint.step].name != name:
        checkpoint = state_machine.finish_step(p, checkpoint, {"n": p.steps[checkpoint.step].name}, 1)
    return checkpoint


def undo_all(p: state_machine.Plan, checkpoint: Checkpoint) -> list[str]:
    """Names of the steps undone until something else comes."""
    names = []
    while not checkpoint.log.end and not state_machine.needs_candidate(checkpoint):
        names.append(p.steps[checkpoint.step].name)
        checkpoint = state_machine.finish_undo(p, checkpoint, 2)
    return names


def failure(*, retriable: bool = True, code: str = "x") -> Failure:
    return Failure("s", code, "words", retriable=retriable)


def test_each_step_done_starts_the_next_and_the_last_ends_the_workflow() -> None:
    p = plan("a", "b")
    checkpoint = state_machine.start(Checkpoint(), 5)
    assert (checkpoint.state, checkpoint.step, checkpoint.log.since, checkpoint.fresh) == ("running", 0, 5, False)
    checkpoint = state_machine.finish_step(p, checkpoint, {"x": 1}, 9)
    assert (checkpoint.state, checkpoint.step, checkpoint.log.outputs) == ("running", 1, {"a": {"x": 1}})
    checkpoint = state_machine.finish_step(p, checkpoint, {}, 12)
    assert checkpoint.state == "done"
    assert checkpoint.log.timeline == (Period("a", "done", 5, 4), Period("b", "done", 9, 3))


@pytest.mark.parametrize(("failing", "expected"), [("a", ["a"]), ("b", ["b", "a"]), ("c", ["c", "b", "a"])])
def test_every_step_that_started_is_undone_in_reverse_the_failed_one_too(failing: str, expected: list[str]) -> None:
    p = plan("a", "b", "c")
    assert undo_all(p, state_machine.fail_step(p, at(p, failing), failure(), 1)) == expected


def test_empty_undos_are_skipped() -> None:
    p = plan("a", "b", "c", nothing=("a", "c"))
    assert undo_all(p, state_machine.fail_step(p, at(p, "c"), failure(), 1)) == ["b"]
    p = plan("a", "b", nothing=("a", "b"))
    assert state_machine.fail_step(p, at(p, "b"), failure(), 1).log.end == "undone"


def test_a_retriable_failure_inside_unwinds_the_group_only_and_starts_it_anew() -> None:
    p = plan("a", "b", "c", "d", group=("b", "c"))
    checkpoint = state_machine.fail_step(p, at(p, "c"), failure(), 1)
    assert undo_all(p, checkpoint) == ["c", "b"]
    checkpoint = state_machine.finish_undo(p, state_machine.finish_undo(p, checkpoint, 1), 1)
    assert state_machine.needs_candidate(checkpoint)
    again = state_machine.start_next_attempt(p, checkpoint, 7)
    assert (again.state, p.steps[again.step].name, again.log.attempt) == ("running", "b", 2)
    assert set(again.log.outputs) == {"a"}
    assert (again.log.back, again.log.failure, again.log.since) == (None, None, 7)


def test_with_no_candidate_left_the_steps_before_the_group_are_undone() -> None:
    p = plan("a", "b", "c", group=("b", "c"))
    checkpoint = state_machine.finish_undo(p, state_machine.fail_step(p, at(p, "b"), failure(), 1), 1)
    assert state_machine.needs_candidate(checkpoint)
    assert undo_all(p, state_machine.abandon_alternates(p, checkpoint)) == ["a"]


def test_a_group_at_the_start_with_no_candidate_ends() -> None:
    p = plan("a", "b", group=("a", "b"))
    checkpoint = state_machine.finish_undo(p, state_machine.fail_step(p, at(p, "a"), failure(), 1), 1)
    assert state_machine.abandon_alternates(p, checkpoint).log.end == "undone"


@pytest.mark.parametrize("kwargs", [{"retriable": False}, {"code": state_machine.CANCELLED}])
def test_a_failure_that_is_not_retriable_or_a_cancellation_undoes_all_steps(kwargs: Any) -> None:
    p = plan("a", "b", group=("b",), retriable=None if "retriable" in kwargs else lambda f: True)
    assert undo_all(p, state_machine.fail_step(p, at(p, "b"), failure(**kwargs), 1)) == ["b", "a"]


def test_the_groups_own_rule_overrides_the_failures_word() -> None:
    p = plan("a", "b", group=("b",), retriable=lambda f: f.code == "ok")
    assert state_machine.fail_step(
        p, at(p, "b"), failure(retriable=False, code="ok"), 1
    ).log.back == state_machine.Rollback(1, True)
    assert state_machine.fail_step(
        p, at(p, "b"), failure(retriable=True, code="no"), 1
    ).log.back == state_machine.Rollback(0, False)


def test_a_failure_after_the_group_undoes_the_group_without_asking_for_another() -> None:
    p = plan("a", "b", "c", group=("a", "b"))
    assert undo_all(p, state_machine.fail_step(p, at(p, "c"), failure(), 1)) == ["c", "b", "a"]


def test_after_the_point_of_no_return_nothing_is_undone() -> None:
    p = plan("a", "b", "c", last_return="b")
    assert state_machine.fail_step(p, at(p, "b"), failure(), 1).log.back == state_machine.Rollback(0)
    checkpoint = state_machine.fail_step(p, at(p, "c"), failure(), 1)
    assert (checkpoint.log.end, checkpoint.log.back) == ("failed", None)


def test_notes_outlive_undo_and_attempts_and_none_removes_them() -> None:
    p = plan("a", "b", group=("b",))
    checkpoint = state_machine.set_note(at(p, "b"), "k", 1)
    checkpoint = state_machine.start_next_attempt(
        p, state_machine.finish_undo(p, state_machine.fail_step(p, checkpoint, failure(), 1), 1), 1
    )
    assert checkpoint.log.notes == {"k": 1}
    assert state_machine.set_note(checkpoint, "k", None).log.notes == {}


def test_a_log_is_stored_and_read_equal() -> None:
    p = plan("a", "b", "c", group=("b",))
    checkpoint = state_machine.park(
        state_machine.schedule_retry(state_machine.set_note(at(p, "b"), "k", [1]), failure(), 2, 8), (("e", "k"),), 9
    )
    checkpoint = Checkpoint(checkpoint.state, checkpoint.step, state_machine.fail_step(p, checkpoint, failure(), 3).log)
    assert state_machine.decode(state_machine.encode(checkpoint.log)) == checkpoint.log
    assert state_machine.decode("{}") == state_machine.Log()


def test_the_timeline_is_bounded() -> None:
    p = plan("a")
    checkpoint = state_machine.start(Checkpoint(), 1)
    for _ in range(MAX_PERIODS + 50):
        checkpoint = state_machine.start_next_attempt(p, state_machine.fail_step(p, checkpoint, failure(), 1), 1)
    assert len(checkpoint.log.timeline) == MAX_PERIODS


@pytest.mark.parametrize(
    ("error", "code", "status", "retriable"),
    [
        (Conflict("c"), "conflict", 409, False),
        (Unavailable("u"), "unavailable", 503, False),
        (StepFailed("s", retriable=True), "step_failed", 500, True),
        (CommandFailed("no_disk", "v", retriable=True), "no_disk", 500, True),
        (ZeroDivisionError("z"), "internal", 500, True),
    ],
)
def test_failures_tell_their_code_and_whether_another_may_be_tried(
    error: Exception, code: str, status: int, retriable: bool
) -> None:
    found = state_machine.to_failure(error, "s")
    assert (found.code, found.status, found.retriable) == (code, status, retriable)


@pytest.mark.parametrize(
    ("steps", "last_return"),
    [
        ((), None),
        ((step("a"), step("a")), None),
        ((step("a"),), "b"),
        ((Alternates((step("a"),), lambda w, r: True), Alternates((step("b"),), lambda w, r: True)), None),
    ],
)
def test_a_list_that_makes_no_sense_is_refused(steps: Any, last_return: str | None) -> None:
    with pytest.raises(ValueError, match="workflow w"):
        untyped("w", steps, last_return=last_return)
