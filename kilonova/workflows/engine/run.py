"""The in-memory state of a running workflow.

`ActiveRun` is the object that step functions get; only the thread that advances the workflow uses it. `Entry` is the
engine's scheduling state for the workflow, guarded by the engine's lock.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import field
from datetime import UTC, datetime
from typing import Any

import msgspec

from kilonova.bus.guest_commands import CommandId
from kilonova.bus.rpc_method import Call
from kilonova.core import clock, json, seeded_random
from kilonova.core.context import Context, from_message
from kilonova.core.data_classes import dataclass
from kilonova.db.queries.workflows import journal as sql
from kilonova.db.queries.workflows.new_workflow import ActionRecord
from kilonova.workflows.engine import state_machine
from kilonova.workflows.engine.state_machine import Checkpoint, Plan
from kilonova.workflows.engine.step import COMMAND, MOVED_TO, DeliveredEvent, Failure
from kilonova.workflows.engine.timers import Timer


def now_ms() -> int:
    """Return the current time in milliseconds since 1970, by this process's clock."""
    return int(clock.utcnow().replace(tzinfo=UTC).timestamp() * 1000)


@dataclass(slots=True, eq=False)
class Entry:
    """The engine's in-memory scheduling state for a workflow that this conductor runs, or is about to claim.

    Ownership.
    epoch: the workflow's count of owners; None until it is claimed.
    lapses: how often the conductor's lease had expired, or a restore was noticed, when it was claimed.
    written_at: the time of its last commit.
    admitted: `RecordGuard.admits` has let it run since then.
    dropped: this conductor no longer runs it.

    Execution.
    run: its loaded state, or None.
    busy: a thread is advancing it.
    signalled: it was woken while busy, so it must run again.
    failures: the number of consecutive database or system errors.
    outage: the transient error after which it is claimed again, for its timeline.

    Waiting.
    waits: the events that it waits for.
    expired: the wait has timed out.
    retry: the epoch in which a try failed, and the time of `clock.monotonic` at which the next one is due.
    stale: the database may hold unread events.
    inbox: results of agent commands, kept only in memory because agents repeat them.

    project: the project of the request that first woke it, if known.
    source: its seeded random number source, if any.
    """

    database: str
    id: str
    epoch: int | None = None
    run: ActiveRun | None = None
    busy: bool = False
    signalled: bool = False
    dropped: bool = False
    stale: bool = True
    expired: bool = False
    retry: tuple[int | None, float] | None = None
    waits: frozenset[tuple[str, str]] = frozenset()
    inbox: list[DeliveredEvent] = field(default_factory=list)
    timer: Timer | None = None
    failures: int = 0
    outage: Exception | None = None
    lapses: int = 0
    written_at: datetime | None = None
    admitted: bool = False
    project: str = ""
    source: seeded_random.RandomSource | None = None

    @property
    def key(self) -> tuple[str, str]:
        return self.database, self.id


@dataclass(frozen=True, slots=True, eq=False)
class Compensation:
    """A cleanup callback that a workflow step registers in case another conductor takes the workflow over.

    at_end: call it only after the workflow has ended.
    """

    function: Callable[[], object]
    at_end: bool


@dataclass(frozen=True, slots=True)
class EngineCallbacks:
    """The callbacks through which a running workflow uses the workflow engine. conductor: the engine's id."""

    conductor: str
    read_events: Callable[[ActiveRun], list[sql.StoredEvent]]
    commit_note: Callable[[ActiveRun, Checkpoint], None]
    open_command: Callable[[ActiveRun, Call[Any, Any], Any, CommandId], None]
    wake_here: Callable[[str, str], bool]


class ActiveRun:
    """A running workflow as its step functions see it; the engine's implementation of `step.Run`.

    looked_up: (name, key) of the events that the current step has asked for.
    inbox_seen: the number of agent command results that had arrived when the step function was called.
    """

    __slots__ = (
        "_callbacks",
        "_created_at",
        "_document",
        "_order",
        "_params",
        "_state",
        "_stored",
        "checkpoint",
        "compensations",
        "ctx",
        "entry",
        "expired",
        "inbox_seen",
        "looked_up",
        "name",
        "plan",
        "subject",
    )  # fmt: skip

    def __init__(
        self, entry: Entry, row: sql.Row, plan: Plan, checkpoint: Checkpoint, callbacks: EngineCallbacks
    ) -> None:
        self.entry, self.plan, self.checkpoint = entry, plan, checkpoint
        self.name, self.subject, self._created_at = row.name, row.subject, row.created_at
        self._document: dict[str, Any] = json.loads(row.params)
        self._params: Any = None
        self._state: tuple[Any, Any] = (None, None)
        self._order = msgspec.convert(self._document, ActionRecord)
        self.ctx: Context = from_message(json.loads(row.context), overwrite=False)
        self.expired = row.state == "parked" and row.wake_in is not None and row.wake_in <= 0
        self.inbox_seen = 0
        self.looked_up: set[tuple[str, str]] = set()
        self.compensations: list[Compensation] = []
        self._stored: list[tuple[int, DeliveredEvent]] = []
        entry.stale = entry.stale or row.eventful
        self._callbacks = callbacks

    def on_lease_lost(self, compensation: Callable[[], object], *, at_end: bool = False) -> None:
        self.compensations.append(Compensation(compensation, at_end))

    @property
    def id(self) -> str:
        return self.entry.id

    @property
    def database(self) -> str:
        return self.entry.database

    @property
    def epoch(self) -> int:
        return self.entry.epoch or 0

    @property
    def step(self) -> str:
        return self.plan.steps[max(0, self.checkpoint.step)].name

    @property
    def order(self) -> ActionRecord:
        host = self.notes.get(MOVED_TO)
        return self._order if host is None else msgspec.structs.replace(self._order, host=host)

    @property
    def params(self) -> Any:
        if self._params is None:
            self._params = msgspec.convert(self._document, self.plan.workflow.params)
        return self._params

    @property
    def state(self) -> Any:
        outputs = self.checkpoint.log.outputs
        if self._state[0] is not outputs:
            fields = {name: value for output in outputs.values() for name, value in output.items()}
            self._state = (outputs, msgspec.convert(fields, self.plan.workflow.state))
        return self._state[1]

    @property
    def notes(self) -> Mapping[str, Any]:
        return self.checkpoint.log.notes

    @property
    def attempt(self) -> int:
        return self.checkpoint.log.attempt

    @property
    def tries(self) -> int:
        return self.checkpoint.log.tries

    @property
    def elapsed(self) -> float:
        """Seconds since the step began. Jumps of the system clock do not count."""
        since = datetime.fromtimestamp(self.checkpoint.log.since / 1000, UTC).replace(tzinfo=None)
        return max(0.0, clock.age(since))

    @property
    def age(self) -> float:
        return clock.age(self._created_at)

    @property
    def undoing(self) -> bool:
        return self.checkpoint.log.back is not None

    @property
    def failure(self) -> Failure | None:
        return self.checkpoint.log.failure

    @property
    def events(self) -> Sequence[DeliveredEvent]:
        self.reload_events()
        return [event for _, event in self._stored] + self.entry.inbox

    def event(self, name: str, key: str = "") -> DeliveredEvent | None:
        matches = [event for event in self.events if event.name == name and event.key == key]
        if not matches:
            return None
        self.looked_up.add((name, key))
        return matches[-1]

    def note(self, key: str, value: Any) -> None:
        self._callbacks.commit_note(self, state_machine.set_note(self.checkpoint, key, value))

    def ticket(self, host: str) -> CommandId:
        step = self.step + (".undo" if self.undoing else "") + (f".{self.tries}" if self.tries else "")
        overrides = self.order.overrides or ()
        identity = self.database, self.id, step, self.attempt, self.epoch
        conductor = self._callbacks.conductor
        return CommandId(*identity, self.subject, host, overrides, conductor=conductor, undoing=self.undoing)

    def wake_here(self, database: str, workflow: str) -> bool:
        return self._callbacks.wake_here(database, workflow)

    def open_command(self, row: Call[Any, Any], request: Any, ticket: CommandId) -> None:
        self.checkpoint = state_machine.update_activity(self.checkpoint, host=ticket.host)
        self._callbacks.open_command(self, row, request, ticket)

    # -- for the engine ----------------------------------------------------------------------------------------------

    def record_report_phases(self) -> None:
        """Add to the workflow's timeline the timings that agents reported for the current step's commands."""
        for event in (*(event for _, event in self._stored), *self.entry.inbox):
            if (event.name, event.key) in self.looked_up and event.payload.get("phases"):
                self.checkpoint = state_machine.update_activity(self.checkpoint, phases=event.payload["phases"])

    def reload_events(self) -> bool:
        """Reload the events for the workflow's server from the database if needed. Returns whether any were new."""
        if not self.entry.stale:
            return False
        self.entry.stale = False  # before reading, so that an event that arrives meanwhile sets it again
        known = {id_ for id_, _ in self._stored}
        rows = self._callbacks.read_events(self)
        self._stored = [(row.id, DeliveredEvent(row.name, row.key, json.loads(row.payload))) for row in rows]
        return any(id_ not in known for id_, _ in self._stored)

    def has_new_event(self, waits: Sequence[tuple[str, str]]) -> bool:
        """Return whether one of the events in `waits` has arrived since the step function was called."""
        return (self.reload_events() or len(self.entry.inbox) > self.inbox_seen) and self.has_event(waits)

    @property
    def may_have_events(self) -> bool:
        """Whether the database may hold events for the workflow's server."""
        return self.entry.stale or bool(self._stored)

    def has_event(self, waits: Sequence[tuple[str, str]]) -> bool:
        """Return whether one of the events in `waits`, given as (name, key), has arrived for this workflow."""
        awaited = set(waits)
        return any((event.name, event.key) in awaited for event in self.events)

    def list_consumed_events(self) -> list[int]:
        """Return the ids of the stored events that the current step has waited for or looked up."""
        consumed = self.looked_up | set(self.checkpoint.log.waits)
        return [id_ for id_, event in self._stored if (event.name, event.key) in consumed]

    def discard_events(self, ids: Sequence[int]) -> None:
        """Drop the events with these ids, and all agent command results, from memory after a step has ended."""
        discarded = set(ids)
        self._stored = [(id_, event) for id_, event in self._stored if id_ not in discarded]
        self.entry.inbox[:] = [event for event in self.entry.inbox if event.name != COMMAND]
        self.looked_up = set()
