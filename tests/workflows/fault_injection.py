"""The faults that `test_every_workflow.py` injects into each scenario, at every fault point or in every step.

After every fault the cloud must hold exactly the resources that the surviving servers need (`invariants.py`). The
functions here check the rest: if no step failed, an acknowledged request is carried out, and an unacknowledged one is
either carried out or has changed nothing. After a step failure the server is in one of the states that its scenario
allows.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

from kilonova.compute.servers.actions import ACTIONS, ROWS
from kilonova.workflows.catalogue import WORKFLOWS
from kilonova.workflows.engine.step import NOTHING, Alternates, AnyStep, AnyWorkflow, Done
from tests.workflows.checkpoint import Checkpoint, save
from tests.workflows.cloud import Cloud
from tests.workflows.harness import InjectedFailure, _flat, expire_leases
from tests.workflows.scenario_runner import FaultPoints, ScenarioResult, ScenarioRunner, callers
from tests.workflows.scenarios import remove, repeat_step, request_action
from tests.workflows.workflow_scenarios import BY_NAME, Scenario

_MAX_FINDINGS = 5
"""The number of findings after which a test stops."""
_OUTAGE_S = 10.0


class Findings:
    """Collects the errors of a scenario, each with the fault that caused it."""

    def __init__(self, scenario: Scenario) -> None:
        self._story = scenario
        self._found: list[str] = []

    @contextmanager
    def after(self, fault: str) -> Iterator[None]:
        """Record any exception raised in the block as a finding for the named fault."""
        try:
            yield
        except Exception as error:
            self._found.append(f"{self._story.name}, {fault}: {error or type(error).__name__}")
            if len(self._found) == _MAX_FINDINGS:
                self.report()

    def report(self) -> None:
        """Raise AssertionError if there are findings."""
        if self._found:
            raise AssertionError("\n\n".join(self._found))


# -- allowed end states ------------------------------------------------------------------------------------------------


def _assert_carried_out(result: ScenarioResult, plain: ScenarioResult) -> None:
    if result.answered is not None:
        assert result.after == plain.after, f"{result.after} is not {plain.after}"
    else:
        assert result.after in (plain.before, plain.after), (
            f"{result.after} is neither {plain.before} nor {plain.after}"
        )


def _assert_deleted(result: ScenarioResult, _plain: ScenarioResult) -> None:
    assert result.after.vm_state is None, "the server is still there"
    if "delete" in result.runs:  # else it had no host yet
        assert result.runs[-1] == "delete", f"the deletion did not wait for {result.runs[-1]}"


def _assert_vm_state(vm_state: str | None, result: ScenarioResult, plain: ScenarioResult) -> None:
    expected = plain.after._replace(vm_state=vm_state)
    assert result.after == expected, f"{result.after} is not {expected}"


def _assert_allowed_failure_state(scenario: Scenario, result: ScenarioResult) -> None:
    allowed = (result.before.vm_state, scenario.ends, *scenario.fails)
    assert result.after.vm_state in allowed, f"{result.after.vm_state} is none of {allowed}"


# -- faults at points --------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Disturbance:
    """A concurrent event that happens while one thread of a scenario is paused.

    act(cloud, server): triggers the event. end(result, undisturbed): checks the outcome. of_server: the user must
    already know the server's ID. before_effects: also trigger it between a read from another service and the following
    write; reconcilers may then repair the consequences.
    """

    name: str
    act: Callable[[Cloud, str], None]
    end: Callable[[ScenarioResult, ScenarioResult], None]
    of_server: bool = True
    before_effects: bool = False


def _take_over(cloud: Cloud, _server: str) -> None:
    conductor, pool = cloud.process.conductor, cloud.process.pool
    conductor._stop_serving()
    conductor.engine._stopped = True
    for task in [task for task in pool.tasks if getattr(task[0], "__self__", None) is conductor.engine]:
        pool.tasks.remove(task)
    for database, tables in cloud.databases():
        expire_leases(database, tables)
    cloud.number += 1
    cloud.start_conductor(me=f"conductor-{cloud.number}")
    _work(cloud)


def _delete(cloud: Cloud, server: str) -> None:
    remove(cloud, server)
    _work(cloud)


def _delete_during_outage(cloud: Cloud, server: str) -> None:
    cloud.away |= {"placement", "network", "volume", "images"}
    cloud.process.timers.after(_OUTAGE_S, cloud.away.clear)
    _delete(cloud, server)


def _override(action: str, cloud: Cloud, server: str) -> None:
    request_action(cloud, server, action)
    _work(cloud)


def _work(cloud: Cloud) -> None:
    """Run all pending work, unless the paused thread is the scheduler or sends a host report: both hold a lock."""
    if not any(caller.startswith(("scheduler/", "agent/reports.py")) for caller in callers()):
        cloud.work()


TAKE_OVER: Final = Disturbance("taken over", _take_over, _assert_carried_out, of_server=False, before_effects=True)
"""Another conductor takes over and runs until idle. Then the first resumes the step function in which it stalled, and
exits. Other services cannot reject its late requests, because they do not know about conductors."""
DELETE: Final = Disturbance("deleted", _delete, _assert_deleted)
"""The owner deletes the server, and the deletion goes as far as it can before the scenario resumes."""
DELETE_DURING_OUTAGE: Final = Disturbance("deleted during an outage", _delete_during_outage, _assert_deleted)
"""Like DELETE, while the other services are briefly unreachable. Nothing may be left to the reconcilers."""


def overrides_of(scenario: Scenario) -> list[Disturbance]:
    """Return a disturbance for each action that is allowed to override the scenario's running action."""
    task = ROWS[scenario.name].task_state if scenario.name in ROWS else None
    return [
        Disturbance(
            f"overridden by {row.name}", partial(_override, row.name), partial(_assert_vm_state, BY_NAME[row.name].ends)
        )
        for row in ACTIONS
        if row.workflow and isinstance(row.tasks, tuple) and task in row.tasks
    ]


def spread(items: list[Any], most: int | None) -> list[Any]:
    """Return at most `most` evenly spaced items: the middle item of each of `most` equal parts."""
    if most is None or len(items) <= most:
        return items
    return [items[(2 * index + 1) * len(items) // (2 * most)] for index in range(most)]


def disturb(runner: ScenarioRunner, scenario: Scenario, how: Disturbance, most: int | None = None) -> int:
    """Run a scenario with the disturbance at each fault point, or at `most` of them. Return the number of runs."""
    plain, findings = runner.plain(scenario), Findings(scenario)
    points = spread(_select_points(runner, scenario, plain, how), most)
    for number in points:
        with findings.after(f"{how.name} {plain.points[number - 1]}"):
            faults = FaultPoints(number, lambda: how.act(runner.cloud, runner.server), repaired=how.before_effects)
            result = runner.run(scenario, faults)
            assert faults.fired, "the fault was not made"
            assert result.points == plain.points[:number], f"the fault was made {result.points[-1]}"
            how.end(result, plain)
    findings.report()
    return len(points)


def _select_points(runner: ScenarioRunner, scenario: Scenario, plain: ScenarioResult, how: Disturbance) -> list[int]:
    """Return the numbers of the fault points to test: of two with only reads between them, the second."""
    kinds = [place.startswith("before") for place in plain.points]
    if how.before_effects:
        return [number for number, looked in enumerate([*kinds[1:], False], 1) if not looked]
    if how.of_server and not plain.server:
        return []
    known = (
        0 if runner.begin(scenario)[1] else plain.answered or 0
    )  # the user of a new server gets its id by the answer
    return [number for number, before in enumerate(kinds, 1) if number > known and not before]


def kill(
    runner: ScenarioRunner, scenario: Scenario, failure: StepFailure | None = None, most: int | None = None
) -> int:
    """Kill the process at each fault point of a scenario, or at `most` of them. Return the number of points.

    failure: a step failure to inject as well.
    """
    checkpoints: dict[int, Checkpoint] = {}

    def keep() -> None:
        if faults.passed[-1].startswith("after"):
            checkpoints[len(faults.passed)] = save(runner.cloud)

    faults, findings = FaultPoints(each=keep), Findings(scenario)
    plain = runner.run(scenario, faults, change=failure.change if failure else None, failed=failure is not None)
    for number in spread(list(checkpoints), most):
        checkpoint = checkpoints[number]
        with findings.after(f"killed {plain.points[number - 1]}{f', {failure}' if failure else ''}"):
            result = runner.survive(scenario, plain, number, checkpoint, change=failure.change if failure else None)
            _assert_allowed_failure_state(scenario, result) if failure else _assert_carried_out(result, plain)
    findings.report()
    return len(checkpoints)


# -- faults in steps ---------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class StepFailure:
    """An injected failure of one step, instead of its work or after it. retriable: another host may be tried."""

    workflow: AnyWorkflow
    step: AnyStep
    late: bool
    retriable: bool
    made: list[str] = field(default_factory=list)

    def __str__(self) -> str:
        when = "after" if self.late else "instead of"
        return f"failed {when} the work of {self.workflow.name}/{self.step.name}{', retriably' * self.retriable}"

    def change(self, step: AnyStep) -> AnyStep:
        """Return a failing copy of the step if it is the chosen step, otherwise the step unchanged."""
        return dataclasses.replace(step, do=self._do, at_once=None) if step is self.step else step

    def twice(self, step: AnyStep) -> AnyStep:
        """Like `change`, but also call every do and undo twice."""
        return repeat_step(self.change(step))

    def _do(self, api: Any, run: Any) -> Any:
        outcome = self.step.do(api, run) if self.late else None
        if outcome is None or isinstance(outcome, Done):
            self.made.append(run.id)
            raise InjectedFailure("injected", retriable=self.retriable)
        return outcome


def failures_of(runner: ScenarioRunner, scenario: Scenario) -> list[StepFailure]:
    """Return every possible failure of every step of the workflows that a scenario runs."""
    found, plain = [], runner.plain(scenario)
    for workflow in WORKFLOWS:
        if not {workflow.name, *workflow.former_names}.isdisjoint(plain.runs):
            alternates = [step for item in workflow.steps if isinstance(item, Alternates) for step in item.steps]
            for step in (step for step in _flat(workflow) if not step.only_with or step.name in plain.steps):
                kinds = (False, True) if step in alternates else (False,)
                found += [StepFailure(workflow, step, late, kind) for late in (False, True) for kind in kinds]
    return found


def fail(runner: ScenarioRunner, scenario: Scenario, most: int | None = None) -> int:
    """Run a scenario with each step failure, or with `most` of them. Return the number of runs."""
    failures = spread(failures_of(runner, scenario), most)
    return _fail(runner, scenario, [(str(failure), failure, failure.change) for failure in failures])


def repeat(runner: ScenarioRunner, scenario: Scenario, most: int | None = None) -> int:
    """Run a scenario with every step done twice, then also with failures of the steps that have an undo.

    most: the maximum number of failures. Returns the number of runs.
    """
    findings = Findings(scenario)
    with findings.after("with every step done twice"):
        _assert_carried_out(runner.run(scenario, FaultPoints(), change=repeat_step), runner.plain(scenario))
    findings.report()
    failures = [one for one in failures_of(runner, scenario) if one.late and not one.retriable]
    undone = spread([one for one in failures if one.step.undo is not NOTHING], most)
    return 1 + _fail(
        runner, scenario, [(f"with every step done and undone twice, {one}", one, one.twice) for one in undone]
    )


def _fail(
    runner: ScenarioRunner, scenario: Scenario, failures: list[tuple[str, StepFailure, Callable[[AnyStep], AnyStep]]]
) -> int:
    findings = Findings(scenario)
    for name, failure, change in failures:
        with findings.after(name):
            result = runner.run(scenario, FaultPoints(), change=change, failed=True)
            assert failure.made, "the step did not fail"
            _assert_allowed_failure_state(scenario, result)
    findings.report()
    return len(failures)


def take_over_workflows(cloud: Cloud) -> None:
    """Raise the epoch of all running workflows, as if another conductor had adopted and released them."""
    for database, tables in cloud.databases():
        with database.write() as connection:
            connection.execute(
                tables.workflows.update()
                .where(tables.workflows.c.state == "running")
                .values(owner=None, epoch=tables.workflows.c.epoch + 1)
            )
