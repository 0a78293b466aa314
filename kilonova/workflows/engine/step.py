"""Types and protocols for declaring a workflow: its steps, their arguments and their outcomes.

A workflow is a list of steps, each with an undo. A step function gets `(api, run)` and returns `Done`, `Parked` or
None, or raises. The engine journals every transition in one commit, wakes parked steps, undoes in reverse order after a
failure, and survives a crash at any moment (see `engine`). A step function keeps these rules:

* It is idempotent. The engine calls it again after every wake-up, after a crash, and when another conductor takes the
  workflow over. So it looks for its earlier work before it creates anything, and it stores with `run.note` the key by
  which it finds that work BEFORE it creates something outside the database.
* It does not block while it waits: it returns `Parked`. Remote calls have time-outs.
* It writes its results through `Done(write=…)`, which runs in the transaction of the journal, and never in a
  transaction of its own.
* It does not write task_state, instance actions, events or faults. The `Recorder` derives these from the declaration.
* Undo functions run, in reverse order, for every step that was STARTED, also for the one that failed. They must cope
  with nothing having been done.

This module knows nothing of servers, hosts or volumes.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import field
from typing import Any, Final, Generic, NamedTuple, Protocol, TypeVar

import msgspec

from kilonova.bus.guest_commands import CommandId
from kilonova.bus.rpc_method import Call
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError
from kilonova.db.queries.workflows.journal_statements import CANCEL as CANCEL
from kilonova.db.queries.workflows.new_workflow import ActionRecord
from kilonova.db.queries.workflows.new_workflow import NoParams as NoParams
from kilonova.sql.connection import Connection

Params = TypeVar("Params")
State = TypeVar("State")
Params_co = TypeVar("Params_co", covariant=True)
State_co = TypeVar("State_co", covariant=True)

Write = Callable[[Connection], None]
"""SQL of a step, run inside the transaction that writes the journal. It makes no remote call. When it raises, the
transaction is rolled back and the step has failed."""

ENDED = "ended"
"""Name of the event, key = workflow id, that the other unfinished workflows of a server get when one of them ends."""

MOVED_TO: Final = "moved_to"
"""Name of the note that replaces `run.order.host`, if a workflow cancelled by this run has moved the server."""

AWAITED_HOST: Final = "host"
"""Name of a wait, key = the host, for a silent host that may run the server's guest. No such event is delivered."""
TRIES: Final = 6
"""How often most steps are tried when another service is unavailable: for half a minute, in which it can restart."""

HOOK_TRIES: Final = 10
"""How often `on_failed` or `on_error` is tried: for about four minutes, like an undo."""

COMMAND = "verb"  # the value that journals have had since 0.1.0
"""Name of the event, key = `CommandId.id`, that carries an agent's report."""


class NoState(msgspec.Struct, frozen=True, omit_defaults=True):
    """The state of a workflow whose steps pass no data to each other."""


# -- step outcomes -------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Done(Generic[State]):
    """The outcome of a step that has finished.

    state: the fields of the workflow's state that this step sets, the others left at their defaults. Later steps and
    the undo functions find them in `run.state`. Each field belongs to one step.
    """

    state: State | None = None
    write: Write | None = None


@dataclass(frozen=True, slots=True)
class Parked:
    """The outcome of a workflow step that must wait: the engine calls it again after an event or a timeout.

    waits: the awaited events, as (name, key). An event that arrived earlier counts immediately. With no events, the
    step just polls.

    seconds: the timeout, after which `run.expired` is true. Each `Parked` sets a new deadline; to limit the whole step,
    compare with `run.elapsed`.

    write: SQL to commit when the wait is stored.
    """

    waits: Sequence[tuple[str, str]] = ()
    seconds: float = 60.0
    write: Write | None = None


class StopUndo:
    """The outcome of `Workflow.before_undo` that skips all remaining undos. The failure handler runs next."""


Outcome = Done[State] | Parked | None
"""None means `Done()`."""

StepFunction = Callable[[Any, "Run[Params, State]"], Outcome[State]]
"""`do(api, run)` or `undo(api, run)`. Raising an exception means that it failed."""


def NOTHING(_api: Any, _run: Run[Any, Any]) -> None:
    """Do nothing: the explicit undo of a step that needs no rollback."""


class Failure(msgspec.Struct, frozen=True, omit_defaults=True):
    """A workflow step's exception, in the form that is stored in the database and survives a restart.

    code, status and text come from a KilonovaError; for other exceptions they are "internal", 500 and the exception's
    message.
    retriable: another candidate, such as an alternate host, may be tried.
    details: the end of the traceback.
    """

    step: str
    code: str
    text: str
    status: int = 500
    retriable: bool = True
    details: str = ""


class StepFailed(KilonovaError):
    """A step failure that says, in `retriable`, whether another candidate (such as a host) may be tried.

    Any exception may have the attribute `retriable`. Without it, a KilonovaError is not retriable and any other
    exception is.
    """

    code, message = "step_failed", "The step failed."
    retriable: bool = False

    def __init__(self, text: str | None = None, /, *, retriable: bool = False, **details: Any) -> None:
        super().__init__(text, **details)
        self.retriable = retriable


class CommandFailed(StepFailed):
    """An agent reported that a command failed, or did not report in time (`error_code` "command_timeout").

    The journaled `Failure.code` is `error_code`, so that hooks can tell the agent's reasons apart.
    """

    code = "command_failed"

    def __init__(self, error_code: str, text: str, *, retriable: bool) -> None:
        super().__init__(text, retriable=retriable)
        self.error_code = error_code


# -- step arguments --------------------------------------------------------------------------------------------------


class DeliveredEvent(NamedTuple):
    """An event that was delivered to a workflow, such as network-vif-plugged or an agent's command result.

    payload: {"status": …} for an external event, or the fields of the agent's report on the command.
    """

    name: str
    key: str
    payload: dict[str, Any]


class Run(Protocol[Params_co, State_co]):
    """A running workflow as its step functions see it. Its properties and `event` have no effects.

    params: the parameters that it was started with. state: the fields that finished steps have set. notes: the values
    saved with `note`. failure: the cause of the rollback, in undo functions and hooks.

    attempt: counts the candidates (such as hosts) tried, from 1. tries: how often the current step or undo has already
    failed. epoch: counts the workflow's owners, from 1; a conductor restart counts too. If epoch is 1 and tries is 0, a
    step that never waits is being called for the first time.

    expired: the step's last wait has timed out. elapsed: seconds since the step or its undo began; reset by a retry or
    a change of owner. age: seconds since the workflow was inserted into the journal.
    """

    @property
    def id(self) -> str: ...
    @property
    def name(self) -> str: ...
    @property
    def subject(self) -> str: ...
    @property
    def database(self) -> str: ...
    @property
    def step(self) -> str: ...
    @property
    def order(self) -> ActionRecord: ...
    @property
    def params(self) -> Params_co: ...
    @property
    def state(self) -> State_co: ...
    @property
    def notes(self) -> Mapping[str, Any]: ...
    @property
    def ctx(self) -> Context: ...
    @property
    def epoch(self) -> int: ...
    @property
    def attempt(self) -> int: ...
    @property
    def tries(self) -> int: ...
    @property
    def expired(self) -> bool: ...
    @property
    def elapsed(self) -> float: ...
    @property
    def age(self) -> float: ...
    @property
    def undoing(self) -> bool: ...
    @property
    def failure(self) -> Failure | None: ...
    @property
    def events(self) -> Sequence[DeliveredEvent]:
        """The events that were delivered to this workflow and that no finished step has waited for, oldest first."""
        ...

    def event(self, name: str, key: str = "") -> DeliveredEvent | None:
        """Return the newest delivered event of that name and key."""
        ...

    def on_lease_lost(self, compensation: Callable[[], object], *, at_end: bool = False) -> None:
        """Register a cleanup callback to run if another conductor takes the workflow over during this call.

        A conductor that stalls while creating a resource learns only at its next commit that it has lost the workflow.
        By then the new owner may have found no resource and created a duplicate.

        at_end: run the callback after the workflow has ended. `run.state` then shows which resources are in use; it is
        empty if the workflow was undone. Such a callback may also run when no other conductor was involved.
        """
        ...

    def note(self, key: str, value: Any) -> None:
        """Set `run.notes[key]` and commit it immediately. None removes the key. Notes survive undos and new attempts.

        Raises LostWorkflow when another conductor has taken the workflow over. Do not catch it.
        """
        ...

    def ticket(self, host: str) -> CommandId:
        """Return the id for the command that this workflow step sends to the host's compute agent.

        The id stays the same until the step or its undo is retried.
        """
        ...

    def wake_here(self, database: str, workflow: str) -> bool:
        """Run another workflow in this conductor. Returns False if it does not run the workflows of that database."""
        ...

    def open_command(self, row: Call[Any, Any], request: Any, ticket: CommandId) -> None:
        """Send a command to a host's agent, and resend it until the agent reports the result.

        row: the RPC method.
        ticket: the command's id, which names the host. Used by `commands.command`.
        """
        ...


AnyRun = Run[Any, Any]
"""A run of any workflow, for step functions that several workflows share."""


# -- declarations ----------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Step(Generic[Params, State]):
    """One step of a workflow: a function `do` and its mandatory `undo` (pass `NOTHING` if none is needed).

    why: a sentence or two for the reference manual, on why the step exists and has this position.

    task_state: the server's task_state from the start of the step; None leaves it unchanged.
    event: the instance action event that begins with the step and ends the previous event.
    event_host: returns the host of that event, if it is not the server's host at the time of the request.
    prior_event: the name and host of an event that is recorded as finished just before `event`.
    notifies: notifications sent when the step starts, such as "resize.start".

    tries: how often `do` is tried while another service is unavailable, with a back-off of 1 to 30 s.
    retries: reads from the settings how often `do` is retried after any error.
    undo_tries: how often a failing undo is tried, with a back-off of 1 to 60 s, before it is logged and recorded as
        abandoned.

    at_once: an optional shortcut that returns the step's outcome if the step needs only the databases, else None. It
    saves a commit, because it shares the transaction of the previous step, or the one that claims the workflow. The
    step's task_state is then skipped. It cannot be combined with `event` or `notifies`.

    only_with: space-separated names of parameters. A workflow in which all are empty or false does not have the step.
    """

    name: str
    do: StepFunction[Params, State]
    undo: StepFunction[Params, State]
    why: str = ""
    task_state: str | None = None
    tries: int = 1
    retries: Callable[[Any], int] | None = None
    undo_tries: int = 10
    at_once: Callable[[Any, Run[Params, State]], Done[State] | None] | None = None
    event: str = ""
    event_host: Callable[[Run[Params, State]], str | None] | None = None
    prior_event: tuple[str, Callable[[Run[Params, State]], str | None]] | None = None
    notifies: tuple[str, ...] = ()
    only_with: str = ""


@dataclass(frozen=True, slots=True)
class Alternates(Generic[Params, State]):
    """A group of workflow steps that is undone and retried with the next candidate (such as a host) on failure.

    next_candidate(api, run): returns whether another candidate is left, without side effects. It is called after the
    undo, with `run.attempt` and `run.failure` still those of the failed attempt. If true, the group's steps lose their
    state and run again; if false, the steps before the group are undone too.

    retriable: decides which failures are retried, overriding `Failure.retriable`.
    """

    steps: tuple[Step[Params, State], ...]
    next_candidate: Callable[[Any, Run[Params, State]], bool]
    retriable: Callable[[Failure], bool] | None = None


Hook = Callable[[Any, Run[Params, State]], Write | None]
FailureHook = Callable[[Any, Run[Params, State], Failure], Write | None]


@dataclass(frozen=True, slots=True)
class Workflow(Generic[Params, State]):
    """A named list of steps. The journal stores the names of the workflow and of its steps (see `stored_steps`).

    former_names: other names under which releases have journaled it.
    former_steps: for each released step that was renamed or removed, the step that now does its work and its undo.

    params, state: the struct types of its parameters and state, stored by field name. Every field of the state has a
        default.
    last_return: the name of the step that is the point of no return; a later failure undoes nothing. notifies(run): the
        notifications to send when the workflow has ended.
    irreversible: not even its first step can be taken back, so a failure or cancellation ends it as "failed".

    Three hooks follow the rules of step functions, and return SQL for the final transaction:

    on_done(api, run) runs after the last step; an exception counts as that step's failure.

    on_failed(api, run, failure) runs after all steps were undone.

    on_error(api, run, failure) runs after a failure past the point of no return; it defaults to on_failed. If either of
    these two raises, it is retried with back-off, up to HOOK_TRIES tries.

    before_undo(api, run): called before each call of an undo. It returns None to go on.
    """

    name: str
    params: type[Params]
    state: type[State]
    steps: tuple[Step[Params, State] | Alternates[Params, State], ...]
    last_return: str | None = None
    on_done: Hook[Params, State] | None = None
    on_failed: FailureHook[Params, State] | None = None
    on_error: FailureHook[Params, State] | None = None
    notifies: Callable[[Run[Params, State]], Sequence[str]] | None = None
    irreversible: bool = False
    former_names: tuple[str, ...] = ()
    former_steps: Mapping[str, str] = field(default_factory=dict)
    before_undo: Callable[[Any, Run[Params, State]], Parked | StopUndo | None] | None = None

    def __post_init__(self) -> None:
        if not getattr(getattr(self.state, "__struct_config__", None), "omit_defaults", True):
            raise ValueError(f"workflow {self.name}: declare its state {self.state.__name__} with omit_defaults=True")
        steps = [step for item in self.steps for step in (item.steps if isinstance(item, Alternates) else (item,))]
        names = [step.name for step in steps]
        if not names or len(set(names)) != len(names):
            raise ValueError(f"workflow {self.name}: step names must be there and differ: {names}")
        if self.last_return is not None and self.last_return not in names:
            raise ValueError(f"workflow {self.name}: last_return names no step: {self.last_return}")
        if sum(isinstance(item, Alternates) for item in self.steps) > 1:
            raise ValueError(f"workflow {self.name}: one Alternates at most")
        if any(former in names or present not in names for former, present in self.former_steps.items()):
            raise ValueError(f"workflow {self.name}: former_steps must map names that are gone to present steps")
        for step in (step for step in steps if step.only_with):
            fields = getattr(self.params, "__struct_fields__", ())
            if not set(step.only_with.split()) <= set(fields) or step.name == self.last_return:
                raise ValueError(f"workflow {self.name}: {step.name} needs a parameter, and cannot be last_return")

    def get_step_name(self, stored: str) -> str:
        """Return the present name of a step that the journal names."""
        return self.former_steps.get(stored, stored)


AnyStep = Step[Any, Any]
AnyWorkflow = Workflow[Any, Any]

DECLARATIONS: Final[list[Callable[[], AnyWorkflow]]] = []
"""Filled by `declare`, read by `catalogue`."""


def declare(declaration: Callable[[], Workflow[Params, State]]) -> Callable[[], Workflow[Params, State]]:
    """Register a function that returns a workflow. All modules of this package are imported at start-up.

    A workflow is declared in a function so that its step list can be at the top of the file, above the step functions.
    """
    DECLARATIONS.append(declaration)
    return declaration


class UnknownWorkflow(KilonovaError):
    """The journal names a workflow that this release does not have."""

    code, message = "unknown_workflow", "There is no workflow called {name}."
