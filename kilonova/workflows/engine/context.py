"""The interfaces that the workflow engine needs: databases, agent addresses, and a writer of action records."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple, Protocol

from kilonova.bus.guest_commands import CommandId
from kilonova.bus.interface import Bus
from kilonova.core.concurrency.pool import Executor
from kilonova.db.queries.workflows.journal_statements import JournalTables
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database
from kilonova.workflows.engine.run import ActiveRun
from kilonova.workflows.engine.step import Failure, Run, Step, Workflow


class AgentAddress(NamedTuple):
    """The compute agent that serves a host: its bus address, its epoch, and whether it sends heartbeats.

    The epoch changes each time the agent's process restarts. release: see `db.queries.hosts.HostAgent`.
    """

    agent: str
    epoch: int
    up: bool
    release: str | None = None


class EngineContext(Protocol):
    """The part of `compute.api_context.ApiContext` that the engine uses. Step functions get the same object."""

    @property
    def bus(self) -> Bus: ...

    def databases(self) -> Sequence[str]:
        """Return the names of the databases that store workflows: "api" and the uuid of every cell."""
        ...

    def database(self, name: str) -> tuple[Database, JournalTables]:
        """Return a database and the tables of its journal. Raises KeyError for an unknown name."""
        ...

    def agent_of(self, host: str) -> AgentAddress | None:
        """Return the agent that serves a host, or None if the host never had an agent."""
        ...


class Recorder(Protocol):
    """Writer of a workflow's user-visible records: task_state, instance actions with their events, and faults.

    Its methods run inside the transaction that stores the workflow's progress, and make no remote calls.
    `attempt_started` is called before the first step, and again for each retry on an alternate host. Undo steps are not
    recorded. An `error` argument of None means success.
    """

    def attempt_started(self, connection: Connection, run: Run[Any, Any]) -> None: ...
    def step_started(self, connection: Connection, run: Run[Any, Any], step: Step[Any, Any]) -> None: ...
    def step_finished(
        self, connection: Connection, run: Run[Any, Any], step: Step[Any, Any], error: Failure | None
    ) -> None: ...
    def workflow_finished(
        self, connection: Connection, run: Run[Any, Any], workflow: Workflow[Any, Any], error: Failure | None
    ) -> None: ...


class NullRecorder:
    """A recorder that records nothing, for workflows that users do not see."""

    def attempt_started(self, connection: Connection, run: Run[Any, Any]) -> None:
        pass

    def step_started(self, connection: Connection, run: Run[Any, Any], step: Step[Any, Any]) -> None:
        pass

    def step_finished(
        self, connection: Connection, run: Run[Any, Any], step: Step[Any, Any], error: Failure | None
    ) -> None:
        pass

    def workflow_finished(
        self, connection: Connection, run: Run[Any, Any], workflow: Workflow[Any, Any], error: Failure | None
    ) -> None:
        pass


class RecordGuard:
    """Protects guests from workflows whose database may be older than the hosts. This base class never objects."""

    def poll(self, pool: Executor, on_change: Callable[[], object]) -> None:
        """Start the checks that are due in `pool`. on_change: called if a result differs."""

    def needs_check(self, name: str) -> bool:
        """Return whether workflows of this name are worth a statement that may reveal lost commits."""
        return False

    def on_heartbeat(self, *, is_outdated: bool = False) -> None:
        """Let the next `poll` look again, if a heartbeat can end a doubt or has raised one."""

    def count_restores(self, database: str) -> int:
        """Return a number that changes when the workflows of a database must be loaded again."""
        return 0

    def admits(self, database: str, workflow: str) -> bool:
        """Return whether a workflow may run, or must wait for evidence from hosts."""
        return True

    def on_lost_commit(self, database: str) -> None:
        """Act on the knowledge that a database has lost a commit of this conductor."""

    def add_record(self, run: ActiveRun, ticket: CommandId) -> CommandId:
        """Return the ticket of a command with the record that the host is to keep."""
        return ticket
