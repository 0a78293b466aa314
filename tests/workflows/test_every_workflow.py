"""Runs every workflow of the catalogue with every fault at every fault point, and checks for leaks.

A new workflow needs no new tests here, only an entry in `workflow_scenarios.py`. The first tier kills each workflow
once and lets one of its steps fail. The integration tier injects a fixed sample of each kind of fault, and the full
tier injects them all.
"""

import pytest

from kilonova.compute.servers.actions import ACTIONS, CREATE, TASK_STATE_WORKFLOWS
from kilonova.workflows.catalogue import WORKFLOWS
from tests.workflows import fault_injection, transport_faults
from tests.workflows.fault_injection import DELETE, TAKE_OVER, disturb, failures_of, overrides_of
from tests.workflows.harness import _flat
from tests.workflows.workflow_scenarios import SCENARIOS, list_missing_scenarios

SAMPLE = 2
"""How many faults of each kind the integration tier injects into a scenario."""
ONE_PER_WORKFLOW = list({story.runs: story for story in reversed(SCENARIOS)}.values())


def cases(stories, *, fast=(), sampled=None):
    """Parametrize `story` and `most`, the number of faults: one for those in `fast`, a sample, and all."""
    sampled = stories if sampled is None else sampled
    return pytest.mark.parametrize(
        ("story", "most"),
        [
            *(pytest.param(story, 1, id=f"{story.name}-one") for story in fast),
            *(
                pytest.param(story, SAMPLE, id=f"{story.name}-sample", marks=pytest.mark.integration)
                for story in sampled
            ),
            *(pytest.param(story, None, id=f"{story.name}-all", marks=pytest.mark.full) for story in stories),
        ],
    )


def test_every_workflow_and_every_action_has_a_scenario() -> None:
    assert list_missing_scenarios(WORKFLOWS, (CREATE, *ACTIONS)) == []


def test_workflows_that_override_others_wait_for_them_first() -> None:
    first = {workflow.name: _flat(workflow)[0].name for workflow in WORKFLOWS}
    without = sorted(name for name in TASK_STATE_WORKFLOWS if first[name] != "settle")
    assert without == [], 'the first step must be Step("settle", others_end(), NOTHING, why=…)'


@pytest.mark.parametrize("story", SCENARIOS, ids=lambda story: story.name)
def test_undisturbed(walk, story):
    told = walk.plain(story)
    assert told.after.vm_state == story.ends
    assert set(told.runs) >= set(story.runs)
    assert told.failed == (), "a workflow failed though nothing disturbed it: see the log"
    assert bool(told.server) == story.has_server


@cases(SCENARIOS, fast=ONE_PER_WORKFLOW)
def test_killed_anywhere(walk, story, most):
    assert fault_injection.kill(walk, story, most=most) > 0


@cases(ONE_PER_WORKFLOW, sampled=())
def test_killed_anywhere_while_its_last_step_fails(walk, story, most):
    own = [one for one in failures_of(walk, story) if one.workflow.name == story.runs[-1]]
    assert fault_injection.kill(walk, story, [one for one in own if one.late and not one.retriable][-1], most) > 0


@cases(SCENARIOS, sampled=ONE_PER_WORKFLOW)
def test_taken_over_by_another_conductor_anywhere(walk, story, most):
    assert disturb(walk, story, TAKE_OVER, most) > 0


@cases([story for story in SCENARIOS if story.has_server], sampled=[one for one in ONE_PER_WORKFLOW if one.has_server])
def test_deleted_anywhere(walk, story, most):
    assert disturb(walk, story, DELETE, most) > 0


@cases([story for story in SCENARIOS if overrides_of(story)])
def test_overridden_anywhere(walk, story, most):
    for other in overrides_of(story):
        assert disturb(walk, story, other, most) > 0


@cases(SCENARIOS, fast=ONE_PER_WORKFLOW)
def test_failing_at_each_step(walk, story, most):
    assert fault_injection.fail(walk, story, most) >= min(2, most or 2)


@cases(SCENARIOS, sampled=ONE_PER_WORKFLOW)
def test_every_do_and_undo_twice(walk, story, most):
    assert fault_injection.repeat(walk, story, most) >= 1


@cases(SCENARIOS, sampled=ONE_PER_WORKFLOW)
def test_with_a_transport_fault(walk, story, most):
    assert transport_faults.inject_transport_faults(walk, story, everywhere=most is None) > 0
