"""Long polling: a GET waits for a task to finish, so that the client sees the result before its next poll.

A client that has created a server typically polls a moment too early, and then sleeps for seconds. If waiting is
enabled, a GET of an object with a task in progress is suspended (`TaskPending`). It waits in the event loop, without a
thread or a database connection. When the task finishes, or after a second, the whole request runs again, so its
response is the same as for any other request at that time.
"""

from __future__ import annotations

import asyncio
import threading
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Collection, Iterator
from contextlib import contextmanager, suppress
from dataclasses import field
from typing import Any, Final, TypeVar

from kilonova.core import clock
from kilonova.core.data_classes import dataclass
from kilonova.http.operation import LOG_FIELDS, AnyRequest

T = TypeVar("T")

_WAITS: Final = "kilonova.task_waits"
"""WSGI environ key, set for requests that may wait: the server's `TaskWaits`."""
_MAX_TRACKED_TASKS: Final = 1000  # tasks


class TaskPending(BaseException):
    """An exception that suspends a GET request until the task on its resource, such as a server build, ends.

    The request then runs again. Like `asyncio.CancelledError`, it does not derive from `Exception`, so that error
    handlers let it pass.
    """

    def __init__(self, uuid: str) -> None:
        super().__init__(uuid)
        self.uuid = uuid


@dataclass(eq=False, slots=True)
class _ActiveRequest:
    """The state of a long-polling GET request that is running, or waiting for a task such as a server build.

    ended: ids of the resources with a task that finished after this request began. The request may have read such a
        resource too early.
    awaited: id of the resource that this request is waiting for.
    """

    loop: asyncio.AbstractEventLoop
    wake: asyncio.Event = field(default_factory=asyncio.Event)
    ended: set[str] = field(default_factory=set)
    awaited: str | None = None


class TaskWaits:
    """The registry of an HTTP server's GET requests that wait for a task to finish. Thread-safe.

    max_waiting: the maximum number of waiting requests; further ones get their response immediately.
    timeout: the maximum wait in seconds.
    """

    def __init__(self, max_waiting: int, timeout: float = 1.0) -> None:
        self._max_waiting, self._timeout = max_waiting, timeout
        self._lock = threading.Lock()
        self._running: set[_ActiveRequest] = set()
        self._waiting = 0
        self._users: OrderedDict[str, set[str]] = OrderedDict()  # who has waited for an object's unfinished task

    async def run(self, call: Callable[[dict[str, Any]], Awaitable[T]]) -> T:
        """Run an HTTP request. If it raises TaskPending, wait for the resource's task to end and run it once more.

        call: a function that runs the request, given extra entries for its WSGI environ.
        """
        with self._track_request() as request:
            try:
                return await call({_WAITS: self})
            except TaskPending as pending:
                seconds = await self._wait_until_ended(request, pending.uuid)
        return await call({LOG_FIELDS: {"waited": round(seconds, 6)}})

    def admit(self, uuid: str, user: str) -> bool:
        """Return whether a user's GET request may be suspended until the task on the resource `uuid` ends.

        If so, the caller must raise TaskPending. Each user waits at most once per task.
        """
        with self._lock:
            if user in self._users.get(uuid, ()) or self._waiting >= self._max_waiting:
                return False
            self._users.setdefault(uuid, set()).add(user)
            if len(self._users) > _MAX_TRACKED_TASKS:
                self._users.popitem(last=False)
            self._waiting += 1
            return True

    def notify_task_ended(self, uuids: Collection[str]) -> None:
        """Wake the long-polling requests that wait for a task, such as a build, on one of these resources."""
        with self._lock:
            for uuid in uuids:
                self._users.pop(uuid, None)
            for request in self._running:
                request.ended.update(uuids)
            woken = [request for request in self._running if request.awaited in uuids]
        for request in woken:
            with suppress(RuntimeError):  # the event loop is closed, because the server stops
                request.loop.call_soon_threadsafe(request.wake.set)

    @contextmanager
    def _track_request(self) -> Iterator[_ActiveRequest]:
        request = _ActiveRequest(asyncio.get_running_loop())
        with self._lock:
            self._running.add(request)
        try:
            yield request
        finally:
            with self._lock:
                self._running.discard(request)
                self._waiting -= request.awaited is not None

    async def _wait_until_ended(self, request: _ActiveRequest, uuid: str) -> float:
        """Wait for the end of the task on an object. Returns the seconds that passed."""
        started_at = clock.monotonic()
        with self._lock:
            request.awaited = uuid
            has_ended = uuid in request.ended
        if not has_ended:
            with suppress(TimeoutError):
                await asyncio.wait_for(request.wake.wait(), self._timeout)
        return clock.monotonic() - started_at


def wait_for_task(request: AnyRequest) -> None:
    """Raise TaskPending to suspend a long-polling GET if its resource has a task in progress, such as a build.

    Does nothing if the request is not allowed to wait. Of the checks before a handler, this one runs last.
    """
    waits: TaskWaits | None = request.environ.get(_WAITS)
    if waits is None or request.op.task_on is None or _prefers_no_wait(request):
        return
    uuid = request.op.task_on(request)
    if uuid is not None and waits.admit(uuid, request.ctx.user_id or ""):
        raise TaskPending(uuid)


def _prefers_no_wait(request: AnyRequest) -> bool:
    """Return whether the request has the header `Prefer: wait=0` (RFC 7240)."""
    preferences = (request.header("Prefer") or "").lower().replace(" ", "").split(",")
    return "wait=0" in preferences
