"""Routes messages to the message bus of the region or of a cell.

Cells with the same transport URL as the region share its bus.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping

from kilonova.bus import calls
from kilonova.bus.calls import Events, WakeWorkflow
from kilonova.bus.interface import BrokerUnavailable, Bus, Handler, NoConsumer
from kilonova.bus.rpc_method import Call, Rep, Req
from kilonova.cells.cell_databases import API
from kilonova.core.concurrency.background_queue import BackgroundQueue
from kilonova.core.context import Context

_MAX_WAKEUPS = 1000  # per broker


class CellBuses:
    """A `Bus` that sends each message through the broker of its destination's cell.

    It receives messages only on this process's own bus.

    open_bus: opens the bus for a transport URL; if it raises, the next message retries.
    address_of: maps a cell's UUID, or `api` for the region, to a transport URL, or to None for this process's own bus.
    cell_of_agent: returns the UUID of an agent's cell.
    """

    def __init__(
        self,
        own: Bus,
        open_bus: Callable[[str], Bus],
        address_of: Callable[[str], str | None],
        cell_of_agent: Callable[[str], str | None],
    ) -> None:
        self._own, self._open = own, open_bus
        self._address_of, self._cell_of_agent = address_of, cell_of_agent
        self._lock = threading.Lock()
        self._opening: dict[str, threading.Lock] = {}
        self._opened: dict[str, Bus] = {}
        self._failures: dict[str, BrokerUnavailable] = {}  # of the latest attempt to open each URL that failed
        self._wakeups: dict[str | None, BackgroundQueue[Callable[[], None]]] = {}

    def connect(self) -> None:
        """Connect the process's own bus. Other buses are opened on first use."""
        self._own.connect()

    def call(self, row: Call[Req, Rep], request: Req, *, to: str = "", ctx: Context | None = None) -> Rep:
        """Call the RPC method `row` on the bus of the destination's cell, and return the response."""
        return self._route(row, request, to).call(row, request, to=to, ctx=ctx)

    def cast(self, row: Call[Req, Rep], request: Req, *, to: str = "", ctx: Context | None = None) -> None:
        """Cast the RPC method `row` on the bus of the destination's cell. A batch of events is split by cell."""
        if isinstance(request, Events):
            for cell in dict.fromkeys(event.database for event in request.events):
                cell_events = Events(tuple(event for event in request.events if event.database == cell))
                self.get_bus(cell).cast(calls.deliver_events, cell_events, to=to, ctx=ctx)
            return
        if isinstance(request, WakeWorkflow):
            queue = self._get_wakeups(self._address_of(request.database))
            queue.add(lambda: self.get_bus(request.database).cast(row, request, to=to, ctx=ctx))
            return
        self._route(row, request, to).cast(row, request, to=to, ctx=ctx)

    def serve(self, topic: str, handlers: Mapping[str, Handler], *, address: str = "") -> Callable[[], None]:
        """Serve a topic's RPC handlers on the process's own bus."""
        return self._own.serve(topic, handlers, address=address)

    def close(self) -> None:
        """Close the message buses of the region and of all cells."""
        for queue in list(self._wakeups.values()):
            queue.stop()
        for bus in (*self._opened.values(), self._own):
            bus.close()

    def get_bus(self, database: str) -> Bus:
        """Return the bus of the conductors responsible for a database: `api`, or a cell's UUID."""
        address = self._address_of(database)
        if address is None:
            return self._own
        with self._lock:
            opening = self._opening.setdefault(address, threading.Lock())
            known_failure = self._failures.get(address)
        with opening:  # a lock per URL, so that an unreachable broker delays only its own cells
            if address not in self._opened:
                if (failure := self._failures.get(address)) is not known_failure:
                    raise BrokerUnavailable from failure  # the threads that have waited share one timeout
                try:
                    self._opened[address] = self._open(address)
                except BrokerUnavailable as error:
                    self._failures[address] = error
                    raise
            return self._opened[address]

    def _get_wakeups(self, address: str | None) -> BackgroundQueue[Callable[[], None]]:
        """Return the queue of wake-ups for the conductors at a broker, which may hang. None is the process's own.

        No request or workflow waits for them, because conductors also poll their database for new workflows.
        """
        with self._lock:
            if address not in self._wakeups:
                warning = "%d workflows wait for a conductor's poll, because its message broker is unreachable"
                queue = BackgroundQueue("wake-ups", _send, max_queued=_MAX_WAKEUPS, batch_size=1, drop_warning=warning)
                queue.start()
                self._wakeups[address] = queue
            return self._wakeups[address]

    def _route(self, row: Call[Req, Rep], request: Req, to: str) -> Bus:
        database = getattr(getattr(request, "ticket", request), "database", None)
        if row.topic == "agent":  # in a resize, the agent may be in another cell than the workflow
            database = self._cell_of_agent(to) or database
            if database is None:
                raise NoConsumer(topic=row.topic, address=to)
        if database is not None:
            return self.get_bus(database)
        return self.get_bus(API) if row.topic == "scheduler" else self._own


def _send(casts: list[Callable[[], None]]) -> int:
    for cast in casts:
        cast()
    return len(casts)
