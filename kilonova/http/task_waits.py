"""Requests that wait for the end of a task, so that clients learn of it at once and not at their next poll.

A client that has created a server asks for it a moment too early, and then sleeps for seconds. Where waiting is
switched on, a GET of an object with a task in progress gets no response yet (`TaskPending`). It waits in the event
loop, without a thread or a database connection. When the task has ended, or after a second, the whole request runs
again. So its response is that of any other request at that time.
"""

from __future__ import annotations

import asyncio
import threading
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Collection, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from typing import Any, Final, TypeVar

from kilonova.core import clock
from kilonova.http.op import SAID, AnyRequest

T = TypeVar("T")

_WAITS: Final = "kilonova.task_waits"
"""Key in the environment of a request that may wait: the server's `TaskWaits`."""
_REMEMBERED: Final = 1000  # tasks


class TaskPending(BaseException):
    """The request has to run again when the task on an object has ended.

    Like `asyncio.CancelledError`, it is no `Exception`, because code that handles errors must let it pass.
    """

    def __init__(self, uuid: str) -> None:
        super().__init__(uuid)
        self.uuid = uuid


@dataclass(eq=False, slots=True)
class _Running:
    """A request that runs or waits. ended: objects whose tasks have ended since it began, perhaps after it read them.

    awaited: the object whose task it waits for.
    """

    loop: asyncio.AbstractEventLoop
    wake: asyncio.Event = field(default_factory=asyncio.Event)
    ended: set[str] = field(default_factory=set)
    awaited: str | None = None


class TaskWaits:
    """The requests of an HTTP server that wait. Thread-safe.

    most: how many may wait at the same time. The others get their responses at once. longest: seconds that each waits.
    """

    def __init__(self, most: int, longest: float = 1.0) -> None:
        self._most, self._longest = most, longest
        self._lock = threading.Lock()
        self._running: set[_Running] = set()
        self._waiting = 0
        self._users: OrderedDict[str, set[str]] = OrderedDict()  # who has waited for an object's unfinished task

    async def run(self, call: Callable[[dict[str, Any]], Awaitable[T]]) -> T:
        """Run a request, and once more if it has to wait. call: runs it with these additions to its environment."""
        with self._noted() as request:
            try:
                return await call({_WAITS: self})
            except TaskPending as pending:
                seconds = await self._until_ended(request, pending.uuid)
        return await call({SAID: {"waited": round(seconds, 6)}})

    def admit(self, uuid: str, user: str) -> bool:
        """Return whether a user's request may wait for the task on an object. If so, the caller must raise TaskPending.

        A user waits for each task once.
        """
        with self._lock:
            if user in self._users.get(uuid, ()) or self._waiting >= self._most:
                return False
            self._users.setdefault(uuid, set()).add(user)
            if len(self._users) > _REMEMBERED:
                self._users.popitem(last=False)
            self._waiting += 1
            return True

    def task_ended(self, uuids: Collection[str]) -> None:
        """Wake the requests that wait for a task on one of these objects."""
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
    def _noted(self) -> Iterator[_Running]:
        request = _Running(asyncio.get_running_loop())
        with self._lock:
            self._running.add(request)
        try:
            yield request
        finally:
            with self._lock:
                self._running.discard(request)
                self._waiting -= request.awaited is not None

    async def _until_ended(self, request: _Running, uuid: str) -> float:
        """Wait for the end of the task on an object. Returns the seconds that passed."""
        began = clock.monotonic()
        with self._lock:
            request.awaited = uuid
            has_ended = uuid in request.ended
        if not has_ended:
            with suppress(TimeoutError):
                await asyncio.wait_for(request.wake.wait(), self._longest)
        return clock.monotonic() - began


def wait_for_task(request: AnyRequest) -> None:
    """The last check: raise TaskPending if the request may wait and its object has a task in progress."""
    waits: TaskWaits | None = request.environ.get(_WAITS)
    if waits is None or request.op.task_on is None or _wants_no_wait(request):
        return
    uuid = request.op.task_on(request)
    if uuid is not None and waits.admit(uuid, request.ctx.user_id or ""):
        raise TaskPending(uuid)


def _wants_no_wait(request: AnyRequest) -> bool:
    """Return whether the request has the header `Prefer: wait=0` (RFC 7240)."""
    preferences = (request.header("Prefer") or "").lower().replace(" ", "").split(",")
    return "wait=0" in preferences
