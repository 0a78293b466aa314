"""Delivers commands to compute agents at least once: each is resent until its result arrives or its step ends.

The bus may lose or duplicate a message. A command is therefore resent when the agent has restarted, when two heartbeats
in a row do not list the command, and after a back-off. Agents execute each command id only once, and repeat the result
for duplicates.

At most `limit` commands are in flight per agent; the others queue here, urgent ones first.

The outbox is in memory only. After a restart of the conductor, the workflow steps run again and resend their commands.
"""

from __future__ import annotations

import logging
import threading
from collections import OrderedDict, deque
from collections.abc import Callable, Collection
from typing import Any

import msgspec

from kilonova.bus import agent_features
from kilonova.bus.guest_commands import CommandId
from kilonova.bus.interface import Bus
from kilonova.bus.rpc_method import Call
from kilonova.core.concurrency.pool import Executor
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError
from kilonova.sql.transient_errors import log_failure
from kilonova.workflows.engine.context import AgentAddress
from kilonova.workflows.engine.timers import Timer, Timers

LOG = logging.getLogger(__name__)

FIRST_RESEND_S = 15.0
LAST_RESEND_S = 60.0
MAX_OMISSIONS = 2
"""A command is sent again after this many consecutive heartbeats omit it. One may overtake its report."""


@dataclass(slots=True, eq=False)
class OpenCommand:
    """A command to a compute agent whose result has not arrived yet.

    epoch: identifies the run of the agent's process to which the command was last sent, and changes when the agent
        restarts; None while the command is queued.
    ticket: the one with which the request is sent.
    omissions: the number of consecutive agent heartbeats that did not list the command.
    """

    id: str
    workflow: tuple[str, str]
    host: str
    row: Call[Any, Any]
    request: Any
    ctx: Context
    agent: str
    ticket: CommandId
    epoch: int | None = None
    omissions: int = 0
    backoff: float = FIRST_RESEND_S
    timer: Timer | None = None


class CommandOutbox:
    """A conductor's commands to compute agents that await a result. Thread-safe; sends outside its lock."""

    def __init__(
        self,
        bus: Bus,
        agent_of: Callable[[str], AgentAddress | None],
        timers: Timers,
        pool: Executor,
        *,
        limit: int = 500,
    ) -> None:
        self._bus, self._find_agent, self._timers, self._pool, self._limit = bus, agent_of, timers, pool, limit
        self._lock = threading.Lock()
        self._commands: dict[str, OpenCommand] = {}
        self._sent: dict[str, OrderedDict[str, OpenCommand]] = {}  # by agent
        self._queued: dict[tuple[str, bool], deque[OpenCommand]] = {}  # by agent and urgency
        self._by_workflow: dict[tuple[str, str], set[str]] = {}

    def open(
        self,
        workflow: tuple[str, str],
        host: str,
        id_: str,
        row: Call[Any, Any],
        request: Any,
        ctx: Context,
        complete: Callable[[CommandId], CommandId] = lambda ticket: ticket,
    ) -> bool:
        """Send a workflow's command to a host's compute agent, or queue it if the agent has too many in flight.

        Returns False if the host never had an agent. A pending command with the same id but a different request is
        replaced; that happens after the workflow has changed owners.

        row: the RPC method. complete: returns the ticket to send; called once for a command. Raises AgentTooOld.
        """
        address = self._find_agent(host)
        if address is None:
            return False
        agent_features.check_request(address.release, row, request)
        with self._lock:
            existing = self._commands.get(id_)
            if existing is not None and existing.request == request:
                return True
        self.close(id_)
        command = OpenCommand(id_, workflow, host, row, request, ctx, address.agent, complete(request.ticket))
        with self._lock:
            self._commands[id_] = command
            self._by_workflow.setdefault(workflow, set()).add(id_)
            sent = self._sent.setdefault(command.agent, OrderedDict())
            if len(sent) >= self._limit:
                self._queued.setdefault((command.agent, row.urgent), deque()).append(command)
                return True
            sent[id_] = command
        self._send(command, address.epoch)
        return True

    def close(self, id_: str) -> None:
        """Stop resending a command, and send the next command in the agent's queue."""
        with self._lock:
            command = self._commands.pop(id_, None)
            if command is None:
                return
            ids = self._by_workflow.get(command.workflow)
            if ids is not None:
                ids.discard(id_)
                if not ids:
                    del self._by_workflow[command.workflow]
            if command.timer is not None:
                command.timer.cancel()
            next_command = self._pop_next(command)
        if next_command is not None:
            self._resend(next_command)

    def close_all(self, workflow: tuple[str, str]) -> None:
        """Stop resending all agent commands of a workflow."""
        if workflow in self._by_workflow:
            for id_ in list(self._by_workflow.get(workflow, ())):
                self.close(id_)

    def on_heartbeat(self, agent: str, epoch: int, in_hand: Collection[str]) -> int:
        """Process an agent's heartbeat, and resend the commands that it has lost. Returns how many were resent.

        epoch: a value that changes when the agent restarts.
        in_hand: ids of the commands that the agent is working on.
        """
        in_progress = set(in_hand)
        lost = []
        with self._lock:
            for command in self._sent.get(agent, {}).values():
                command.omissions = 0 if command.id in in_progress else command.omissions + 1
                if command.epoch is None or command.epoch != epoch or command.omissions >= MAX_OMISSIONS:
                    lost.append(command)
        for command in lost:
            self._send(command, epoch)
        return len(lost)

    def count_open(self, agent: str) -> tuple[int, int]:
        """Return the numbers of sent and of queued commands of an agent."""
        with self._lock:
            waiting = [*self._queued.get((agent, True), ()), *self._queued.get((agent, False), ())]
            return len(self._sent.get(agent, ())), sum(command.id in self._commands for command in waiting)

    def _pop_next(self, command: OpenCommand) -> OpenCommand | None:
        """Remove a command from its agent's in-flight set; return the next queued one. The lock must be held."""
        sent = self._sent.get(command.agent)
        if sent is None or sent.pop(command.id, None) is None:
            return None
        for urgent in (True, False):
            queue = self._queued.get((command.agent, urgent))
            while queue:
                queued = queue.popleft()
                if self._commands.get(queued.id) is queued:
                    sent[queued.id] = queued
                    return queued
            self._queued.pop((command.agent, urgent), None)
        if not sent:
            del self._sent[command.agent]
        return None

    def _resend(self, command: OpenCommand) -> None:
        try:
            address = self._find_agent(command.host)
        except Exception as error:  # only `_send` schedules the next attempt, so the command goes to its last agent
            log_failure(LOG, error, "Looking up the agent of host %s failed", command.host)
            address = None
        if address is not None and address.agent != command.agent:
            self._change_agent(command, address.agent)
        self._send(command, address.epoch if address else -1)

    def _change_agent(self, command: OpenCommand, agent: str) -> None:
        """Assign a command to the agent that serves its host now."""
        with self._lock:
            next_command = self._pop_next(command)
            command.agent = agent
            self._sent.setdefault(agent, OrderedDict())[command.id] = command
        if next_command is not None:
            self._resend(next_command)

    def _send(self, command: OpenCommand, epoch: int) -> None:
        with self._lock:
            if self._commands.get(command.id) is not command:
                return
            command.epoch, command.omissions = epoch, 0
            if command.timer is not None:
                command.timer.cancel()
            command.timer = self._timers.after(command.backoff, self._pool.submit, self._resend_overdue, command)
            command.backoff = min(LAST_RESEND_S, command.backoff * 2)
        try:
            request = msgspec.structs.replace(command.request, ticket=command.ticket)
            self._bus.cast(command.row, request, to=command.agent, ctx=command.ctx)
        except KilonovaError as error:
            LOG.info(
                "command %s %s could not be sent to %s, trying again later: %s",
                command.row.name,
                command.id,
                command.agent,
                error,
            )

    def _resend_overdue(self, command: OpenCommand) -> None:
        LOG.info("command %s %s was not reported yet, sending it again", command.row.name, command.id)
        self._resend(command)
