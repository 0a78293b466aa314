"""Steps that do nothing outside the databases end in the transaction of the step before (`Step.at_once`)."""

from __future__ import annotations

from typing import Any

import pytest

from kilonova.core.errors import Conflict
from kilonova.workflows.engine.step import Done, Step
from tests.unit.workflows.engine_harness import EngineHarness, Seen, traced_function


def step(seen: Seen, name: str, at_once: Any = None) -> Step:
    """Return a step whose `at_once` function returns or raises the given value; None omits that function."""
    quick = None if at_once is None else traced_function(seen, f"{name} at once", None if at_once == "no" else at_once)
    return Step(name, traced_function(seen, name), undo=traced_function(seen, f"-{name}"), at_once=quick)


@pytest.mark.parametrize(
    ("middle", "last", "order", "commits"),
    [
        (Done(), Done(), ["a", "b at once", "c at once"], 1),
        (Done(), "no", ["a", "b at once", "c at once", "c"], 2),
        ("no", Done(), ["a", "b at once", "b", "c at once"], 2),
        (Conflict("no"), None, ["a", "b at once", "b", "c"], 3),
    ],
)
def test_a_step_that_is_done_at_once_costs_no_commit(
    lab: EngineHarness, middle: Any, last: Any, order: list[str], commits: int
) -> None:
    seen: Seen = []
    lab.open_steps(step(seen, "a"), step(seen, "b", middle), step(seen, "c", last))
    before = lab.faults.commits + 2  # those that insert and claim the workflow
    lab.begin()
    assert (seen, lab.faults.commits - before, lab.states) == (order, commits, {"w1": "done"})
    assert [row[2] for row in lab.recorder.seen if row[1] == "finished"] == ["a", "b", "c"]


def test_the_first_step_to_fail_after_one_that_was_done_at_once_undoes_that_too(lab: EngineHarness) -> None:
    seen: Seen = []
    failing = Step("c", traced_function(seen, "c", Conflict("no")), undo=traced_function(seen, "-c"))
    lab.open_steps(step(seen, "a"), step(seen, "b", Done()), failing)
    lab.begin()
    assert seen == ["a", "b at once", "c", "-c", "-b", "-a"]
