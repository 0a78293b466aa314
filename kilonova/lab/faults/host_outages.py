"""The faults `agent-silent` and `host-unreachable`, which make individual compute hosts appear down.

One agent serves many hosts, and its heartbeat counts for all of them. To take down one host, the host's service record
is assigned to its own fake agent with an old heartbeat. The control plane then detects the outage in its usual way.
Commands to the fake agent wait, as they would in a broker's queue.

The outage ends when the real agent reports the host to the control plane again. A restart of the agent also has that
effect.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection, Sequence
from datetime import datetime
from functools import partial
from typing import Any, Final, Protocol

from kilonova.bus.calls import COMMANDS, HostsChanged, hosts_changed
from kilonova.bus.rpc_method import Call
from kilonova.compute.api_context import ApiContext
from kilonova.core import clock
from kilonova.core.context import Context
from kilonova.db.queries.hosts import AgentDirectory, assign_to_offline_agent

_OFFLINE_AGENT: Final = "silent-agent:{host}"


class Agent(Protocol):
    """The part of `agent.service.Agent` that faults use."""

    id: str

    @property
    def hosts(self) -> Sequence[str]: ...

    def intercept(self, before: Callable[[str, Any], float]) -> None: ...

    def resume(self) -> None: ...

    def set_full(self, hosts: Collection[str]) -> None: ...

    def set_silent(self, hosts: Collection[str]) -> None: ...

    def set_hung(self, hosts: Collection[str]) -> None: ...

    def stop_all_guests(self, host: str) -> None: ...


class HostOutages:
    """The hosts of one agent that are simulated as down, and the commands queued for them."""

    def __init__(self, api: ApiContext, agent: Agent, directory: AgentDirectory) -> None:
        self._api, self._agent, self._directory = api, agent, directory
        self._lock = threading.Lock()
        self._queues: dict[str, dict[str, Callable[[], None]]] = {}  # by silent host and command id
        self._handlers = {name: partial(self._receive, row) for name, row in COMMANDS.items()}
        self._served: list[str] = []  # also after an outage, for conductors that still have the address

    def set(self, hosts: frozenset[str]) -> None:
        """Simulate an outage of exactly these hosts. Not thread-safe.

        Hosts that are no longer in the set recover, and receive the commands that were queued for them.
        """
        if hosts == self._queues.keys():
            return
        self._agent.set_silent(hosts)
        long_ago = _find_old_heartbeat(2 * self._api.settings.service_down_time)
        for host in sorted(hosts ^ self._queues.keys()):
            agent = _OFFLINE_AGENT.format(host=host)
            if host not in self._served:
                self._api.bus.serve("agent", self._handlers, address=agent)
                self._served.append(host)
            for cell in self._api.cells:
                assign_to_offline_agent(cell.database, agent, hosts & {host}, long_ago)
        self._directory.clear_cache()
        self._api.bus.cast(hosts_changed, HostsChanged(tuple(hosts ^ self._queues.keys())))
        with self._lock:
            returned = self._queues
            self._queues = {host: returned.pop(host, {}) for host in hosts}
        for queue in returned.values():
            for deliver in queue.values():
                deliver()

    def _receive(self, row: Call[Any, Any], ctx: Context, request: Any) -> None:
        deliver = partial(self._api.bus.cast, row, request, to=self._agent.id, ctx=ctx)
        with self._lock:
            if request.ticket.host in self._queues:
                self._queues[request.ticket.host][request.ticket.id] = deliver
                return
        deliver()


def _find_old_heartbeat(age: float) -> datetime:
    """Return the time of a heartbeat that is at least `age` seconds old, excluding suspensions and outages."""
    candidates = (clock.after(-age * 2**doublings) for doublings in range(16))
    return next((time for time in candidates if clock.heartbeat_age(time) >= age - 1), clock.after(-age))
