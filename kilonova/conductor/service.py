"""The conductor service: owns the workflow engine and handles its RPC calls.

The module `agent_reports` handles the reports and heartbeats of agents. All handlers are served under the topic
`conductor`, and also under this conductor's id. The id lets another conductor forward a message that was meant for this
one.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from kilonova.bus.calls import CommandReport, Event, Events, WakeWorkflow, command_report
from kilonova.bus.interface import Bus, Handler
from kilonova.core.concurrency.pool import Executor
from kilonova.core.context import Context
from kilonova.workflows.engine.context import EngineContext, Recorder, RecordGuard
from kilonova.workflows.engine.engine import Engine
from kilonova.workflows.engine.settings import EngineSettings
from kilonova.workflows.engine.step import Workflow
from kilonova.workflows.engine.timers import Timers


class Conductor:
    """A conductor: the workflow engine with its RPC handlers.

    me: its id, which is unique among conductors and stable across restarts.
    on_events: called with external events after they have been delivered to the waiting workflows.
    """

    def __init__(
        self,
        api: EngineContext,
        workflows: Iterable[Workflow[Any, Any]],
        recorder: Recorder,
        *,
        me: str,
        host: str = "",
        settings: EngineSettings | None = None,
        pool: Executor | None = None,
        timers: Timers | None = None,
        on_events: Callable[[Sequence[Event]], None] | None = None,
        guard: RecordGuard | None = None,
    ) -> None:
        self._on_events = on_events
        self.engine = Engine(
            api, workflows, recorder, me=me, host=host, settings=settings, pool=pool, timers=timers, guard=guard
        )
        self._stop_serving: Callable[[], None] | None = None

    @property
    def on_heartbeat(self) -> Callable[..., None]:
        """The callback for agent heartbeats. It takes the agent's id, its restart epoch and its running commands."""
        return self.engine.on_heartbeat

    def handlers(self) -> dict[str, Handler]:
        """Return the handlers of the workflow RPC calls in the topic `conductor`."""
        return {
            "wake_workflow": self._wake_workflow,
            "deliver_events": self._deliver_events,
            command_report.name: self._deliver_report,
        }

    def serve(self, bus: Bus, more: Mapping[str, Handler] | None = None) -> None:
        """Serve the workflow handlers and the additional handlers in `more`."""
        self._stop_serving = bus.serve("conductor", {**self.handlers(), **(more or {})}, address=self.engine.me)

    def start(self, bus: Bus, more: Mapping[str, Handler] | None = None) -> None:
        """Call `serve`, then resume unfinished workflows."""
        self.serve(bus, more)
        self.engine.start()

    def close(self) -> None:
        """Stop serving, and wait for running steps to end."""
        if self._stop_serving is not None:
            self._stop_serving()
        self.engine.close()

    def _wake_workflow(self, _ctx: Context, request: WakeWorkflow) -> None:
        self.engine.wake(request.database, request.workflow)

    def _deliver_events(self, _ctx: Context, request: Events) -> None:
        self.engine.deliver(request.events)
        if self._on_events is not None:
            self._on_events(request.events)

    def _deliver_report(self, _ctx: Context, request: Any) -> None:
        report: CommandReport = request
        self.engine.deliver_report(report)
