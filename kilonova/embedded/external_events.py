"""Background delivery of server external events from the network and volume services to compute.

Events are delivered at least once. The queue is in memory only, so at startup each service determines which events may
have been lost, and sends them again.
"""

from __future__ import annotations

import logging
import threading
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from dataclasses import field
from typing import Any, Final, Protocol

from kilonova.core.concurrency import run_token, runtime
from kilonova.core.data_classes import dataclass

LOG = logging.getLogger(__name__)

Event = dict[str, str]
"""An event in the form of `POST /os-server-external-events`."""
MAX_QUEUED_EVENTS: Final = 20_000
"""Maximum number of queued events; on overflow the oldest are dropped."""

_BATCH_SIZE = 100  # events in one POST /os-server-external-events
_RETRY_DELAYS = (0.1, 0.3, 1.0, 2.0, 5.0, 10.0, 20.0, 30.0)  # seconds between attempts; then the batch is dropped


class Notifier(Protocol):
    """Interface of the client that sends server external events to compute."""

    def send(self, events: list[Event]) -> None:
        """Send the events to compute. Raises an exception if compute does not accept them."""
        ...


class Worker(Protocol):
    """Interface of a service's background worker, which may emit events."""

    def start(self) -> None: ...

    def stop(self) -> None: ...


class Outbox:
    """An in-memory queue of external events for the compute API, with a delivery thread. `put` never blocks.

    sent: a callback that is called with each batch of events, once compute has accepted it or the retries have run out.
    """

    def __init__(self, notifier: Notifier, sent: Callable[[Sequence[Event]], None] = lambda _events: None) -> None:
        self._notifier, self._sent = notifier, sent
        self._queue: deque[Event] = deque(maxlen=MAX_QUEUED_EVENTS)
        self._lock = threading.Lock()
        self._stopping = False
        self._batch: list[Event] = []  # being sent
        self._failures = 0  # of that batch
        self._loop = runtime.get().create_loop("events-to-compute", self._deliver)

    def put(self, events: Sequence[Event]) -> None:
        """Queue events, in order."""
        if not events:
            return
        with self._lock:
            if len(self._queue) + len(events) > MAX_QUEUED_EVENTS:
                LOG.error("The queue of events for compute exceeds %s; dropping the oldest", MAX_QUEUED_EVENTS)
            self._queue.extend(events)
        if not self._failures:
            self._loop.wake()

    def start(self, first: Sequence[Event]) -> None:
        """Start the delivery thread.

        first: events to send first, which may have been lost when the service last stopped.
        """
        self.put(first)
        self._stopping = False
        self._loop.start()

    def stop(self) -> None:
        """Try once to deliver the queued events, then stop the delivery thread."""
        self._stopping = True
        self._loop.wake()
        self._loop.join()

    def _deliver(self) -> float | None:
        stopping = self._stopping
        with self._lock:
            self._batch = self._batch or [self._queue.popleft() for _ in range(min(_BATCH_SIZE, len(self._queue)))]
        if not (batch := self._batch):
            return None if stopping else runtime.UNTIL_WOKEN
        try:
            with run_token.hold():
                self._notifier.send(batch)
        except Exception as error:
            if self._failures < len(_RETRY_DELAYS) and not self._stopping:
                wait = _RETRY_DELAYS[self._failures]
                self._failures += 1
                LOG.warning("Failed to send %s events to compute; retry in %s s: %s", len(batch), wait, error)
                return wait
            LOG.error("Dropping %s undelivered events (first: %s): %s", len(batch), batch[0], error)
        self._batch, self._failures = [], 0
        self._sent(batch)
        return 0.0


@dataclass(frozen=True, slots=True)
class AppWithEvents:
    """The WSGI application of an embedded service that also sends external events to the compute API.

    Events are delivered between `start` and `stop`.
    outbox: the event queue; None if there is no compute service to notify.
    lost: a function that returns the events that may have been lost when the service last stopped.
    """

    app: Callable[..., Iterable[bytes]]
    outbox: Outbox | None
    lost: Callable[[], Sequence[Event]]
    worker: Worker | None = field(default=None, kw_only=True)

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        return self.app(environ, start_response)

    def start(self) -> None:
        """Start event delivery and the background worker."""
        if self.outbox is not None:
            self.outbox.start(self.lost())
        if self.worker is not None:
            self.worker.start()

    def stop(self) -> None:
        """Stop the background worker, flush the queued events and stop event delivery."""
        if self.worker is not None:
            self.worker.stop()
        if self.outbox is not None:
            self.outbox.stop()
