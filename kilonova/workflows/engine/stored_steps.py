"""Converts between a workflow's journal entry and its progress in this release, by the names of its steps.

An entry lists the names of the steps with which it was written, and its step numbers refer to that list. A release may
have other steps:

* The workflow continues at the step with the stored name, or at the step that has replaced it.
* An added step after that one runs. An added step before it is neither run nor undone, unless its group of
  `Alternates` starts again.
* An entry that lists an unknown step is left to the conductors of the newer release.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import cached_property
from typing import Any

import msgspec

from kilonova.core import json
from kilonova.core.errors import Conflict
from kilonova.db.queries.workflows.journal import FIRST_FORMAT, FORMAT, Row
from kilonova.workflows.engine import state_machine
from kilonova.workflows.engine.numbered_steps import NUMBERED_STEPS
from kilonova.workflows.engine.state_machine import Checkpoint, Log, Plan, Rollback
from kilonova.workflows.engine.step import AnyWorkflow, UnknownWorkflow


class UnknownSteps(Conflict):
    code = "unknown_steps"
    message = (
        "This version of Kilonova lacks these steps of workflow {name}: {steps}."
        " A newer version has run it, and a conductor of that version must finish it."
    )


class Plans:
    """The workflows that a conductor can run, by their present and former names.

    workflows: iterated when one is first needed, possibly by several threads.
    """

    def __init__(self, workflows: Iterable[AnyWorkflow]) -> None:
        self._workflows = workflows
        self._shortened: dict[tuple[str, frozenset[str]], Plan] = {}

    @cached_property
    def _complete(self) -> dict[str, Plan]:
        plans = [state_machine.flatten(workflow) for workflow in self._workflows]
        return {name: plan for plan in plans for name in (plan.workflow.name, *plan.workflow.former_names)}

    def read(self, row: Row) -> tuple[Plan, Checkpoint]:
        """Return the steps that a journaled workflow has in this release, and its progress among them.

        Raises JournalNewer, UnknownWorkflow or UnknownSteps if this release cannot run it.
        """
        log = state_machine.decode(row.log)
        if row.name not in self._complete:
            raise UnknownWorkflow(name=row.name)
        stored = _list_stored_steps(row.name, log)
        plan = self._select(row, stored)
        checkpoint = Checkpoint(row.state, row.step, log)
        return plan, checkpoint if stored in ((), plan.names) else _renumber(plan, checkpoint, stored)

    def _select(self, row: Row, stored: tuple[str, ...]) -> Plan:
        """Return the plan without the optional steps that neither the parameters nor the stored steps call for."""
        plan = self._complete[row.name]
        listed = {plan.workflow.get_step_name(name) for name in stored}
        optional = [step for step in plan.steps if step.only_with and step.name not in listed]
        if not optional:
            return plan
        params: dict[str, Any] = json.loads(row.params)
        key = row.name, frozenset(step.name for step in optional if not any(map(params.get, step.only_with.split())))
        if key not in self._shortened:
            self._shortened[key] = state_machine.flatten(plan.workflow, without=key[1])
        return self._shortened[key]


def encode(name: str, plan: Plan, checkpoint: Checkpoint) -> str:
    """Encode the log of a workflow that is journaled under `name`, with the names of its steps.

    Conductors of release 0.2.0 ignore the names. The format keeps them from an entry whose numbers they would misread.
    """
    version = FIRST_FORMAT if checkpoint.ended or NUMBERED_STEPS.get(name, plan.names) == plan.names else FORMAT
    return state_machine.encode(msgspec.structs.replace(checkpoint.log, steps=plan.names), version)


def get_step_name(name: str, step: int, log: Log) -> str:
    """Return the name of a journal entry's current step, or the workflow's `name` if it is at no known step."""
    steps = log.steps or NUMBERED_STEPS.get(name, ())
    return steps[step] if 0 <= step < len(steps) else name


def _list_stored_steps(name: str, log: Log) -> tuple[str, ...]:
    """Return the steps with which an entry was written; none if no conductor has started it."""
    return () if log.since == 0 else log.steps or NUMBERED_STEPS.get(name, ())


def _renumber(plan: Plan, checkpoint: Checkpoint, stored: tuple[str, ...]) -> Checkpoint:
    """Return a checkpoint that was written with the steps `stored`, as one among the steps of `plan`."""
    log, names = checkpoint.log, [plan.workflow.get_step_name(name) for name in stored]
    if unknown := [name for name in names if name not in plan.names]:
        raise UnknownSteps(name=plan.workflow.name, steps=", ".join(unknown))
    step = plan.names.index(names[checkpoint.step]) if checkpoint.step >= 0 else checkpoint.step
    back = Rollback(plan.group.start, True) if log.back is not None and log.back.alternate else log.back
    known = {present for name, present in zip(stored, names, strict=True) if name not in log.skipped}
    skipped = tuple(name for name in plan.names[: max(0, step)] if name not in known)
    log = msgspec.structs.replace(_rename_steps(plan.workflow, log), back=back, skipped=skipped)
    return Checkpoint(checkpoint.state, step, log)


def _rename_steps(workflow: AnyWorkflow, log: Log) -> Log:
    """Return a log in which the outputs and the failure of former steps belong to their successors."""
    outputs: dict[str, dict[str, Any]] = {}
    for name, output in log.outputs.items():
        outputs.setdefault(workflow.get_step_name(name), {}).update(output)
    failure = log.failure and msgspec.structs.replace(log.failure, step=workflow.get_step_name(log.failure.step))
    return msgspec.structs.replace(log, outputs=outputs, failure=failure)
