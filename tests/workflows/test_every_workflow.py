"""Runs every workflow of the catalogue with every fault at every fault point, and checks for leaks.

A new workflow needs no new tests here, only an entry in `workflow_scenarios.py`. The first tier kills each workflow
once and lets one of its steps fail. The integration tier injects a fixed sample of each kind of fault, and the full
tier injects them all.
"""

import pytest

from kilonova.compute.servers.actions import ACTIONS, CREATE, TASK_STATE_WORKFLOWS
from kilonova.workflows.catalogue import WORKFLOWS
from tests.workflows import fault_injection, transport_faults
from tests.workflows.fault_injection import DELETE, DELETE_DURING_OUTAGE, TAKE_OVER, disturb, failures_of, overrides_of
from tests.workflows.harness import _flat
from tests.workflows.workflow_scenarios import BY_NAME, SCENARIOS, list_missing_scenarios

SAMPLE = 2
"""How many faults of each kind the integration tier injects into a scenario."""
ONE_PER_WORKFLOW = list({scenario.runs: scenario for scenario in reversed(SCENARIOS)}.values())
OTHERS = [scenario for scenario in SCENARIOS if scenario not in ONE_PER_WORKFLOW]


def cases(stories, *, fast=(), sampled=None):
    """Parametrize `story` and `most`, the number of faults: one for those in `fast`, a sample, and all."""
    sampled = stories if sampled is None else sampled
    return pytest.mark.parametrize(
        ("scenario", "most"),
        [
            *(pytest.param(scenario, 1, id=f"{scenario.name}-one") for scenario in fast),
            *(
                pytest.param(scenario, SAMPLE, id=f"{scenario.name}-sample", marks=pytest.mark.slow)
                for scenario in sampled
            ),
            *(pytest.param(scenario, None, id=f"{scenario.name}-all", marks=pytest.mark.full) for scenario in stories),
        ],
    )


def test_every_workflow_and_every_action_has_a_scenario() -> None:
    assert list_missing_scenarios(WORKFLOWS, (CREATE, *ACTIONS)) == []


def test_workflows_that_override_others_wait_for_them_first() -> None:
    first = {workflow.name: _flat(workflow)[0].name for workflow in WORKFLOWS}
    without = sorted(name for name in TASK_STATE_WORKFLOWS if first[name] != "settle")
    assert without == [], 'the first step must be Step("settle", wait_for_cancelled(), NOTHING, why=…)'


@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda scenario: scenario.name)
def test_undisturbed(runner, scenario):
    told = runner.plain(scenario)
    assert told.after.vm_state == scenario.ends
    assert set(told.runs) >= set(scenario.runs)
    assert told.failed == (), "a workflow failed though nothing disturbed it: see the log"
    assert bool(told.server) == scenario.has_server


@pytest.mark.slow(sample=25)
@cases(SCENARIOS, fast=ONE_PER_WORKFLOW, sampled=OTHERS)
def test_killed_anywhere(runner, scenario, most):
    assert fault_injection.kill(runner, scenario, most=most) > 0


@cases(ONE_PER_WORKFLOW, sampled=())
def test_killed_anywhere_while_its_last_step_fails(runner, scenario, most):
    own = [
        one
        for one in failures_of(runner, scenario)
        if scenario.runs[-1] in (one.workflow.name, *one.workflow.former_names)
    ]
    assert fault_injection.kill(runner, scenario, [one for one in own if one.late and not one.retriable][-1], most) > 0


@cases(SCENARIOS, sampled=ONE_PER_WORKFLOW)
def test_taken_over_by_another_conductor_anywhere(runner, scenario, most):
    assert disturb(runner, scenario, TAKE_OVER, most) > 0


@cases(
    [scenario for scenario in SCENARIOS if scenario.has_server],
    sampled=[one for one in ONE_PER_WORKFLOW if one.has_server],
)
def test_deleted_anywhere(runner, scenario, most):
    assert disturb(runner, scenario, DELETE, most) > 0


@cases([scenario for scenario in ONE_PER_WORKFLOW if scenario.has_server], sampled=[BY_NAME["confirmResize"]])
def test_deleted_anywhere_during_an_outage(runner, scenario, most):
    assert disturb(runner, scenario, DELETE_DURING_OUTAGE, most) > 0


@cases([scenario for scenario in SCENARIOS if overrides_of(scenario)])
def test_overridden_anywhere(runner, scenario, most):
    for other in overrides_of(scenario):
        assert disturb(runner, scenario, other, most) > 0


@pytest.mark.slow(sample=25)
@cases(SCENARIOS, fast=ONE_PER_WORKFLOW, sampled=OTHERS)
def test_failing_at_each_step(runner, scenario, most):
    assert fault_injection.fail(runner, scenario, most) >= min(2, most or 2)


@cases(SCENARIOS, sampled=ONE_PER_WORKFLOW)
def test_every_do_and_undo_twice(runner, scenario, most):
    assert fault_injection.repeat(runner, scenario, most) >= 1


@cases(SCENARIOS, sampled=[BY_NAME[name] for name in ("create", "delete", "resize", "os-migrateLive", "attach-volume")])
def test_with_a_transport_fault(runner, scenario, most):
    assert transport_faults.inject_transport_faults(runner, scenario, everywhere=most is None) > 0
