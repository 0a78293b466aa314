"""The context of one command: its options, its lease, its progress, and the operator's command for hosts."""

from __future__ import annotations

import os
import shlex
import socket
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from dataclasses import field
from typing import Final

from kilonova.conf.errors import ConfigError
from kilonova.core import ids
from kilonova.core.concurrency import host_waits
from kilonova.core.concurrency.periodic import PeriodicTasks, Task
from kilonova.core.data_classes import dataclass
from kilonova.sql.transient_errors import log_failure
from kilonova.takeover import obstacle_kinds
from kilonova.takeover.brokers import Brokers
from kilonova.takeover.exporting.shelved_images import ConnectImages
from kilonova.takeover.gradual import open_requests, state
from kilonova.takeover.gradual.handover import host_command
from kilonova.takeover.gradual.sides import Sides
from kilonova.takeover.importing.neighbours import Neighbours
from kilonova.takeover.next_step import list_names
from kilonova.takeover.problems import Obstacle, Report, TakeoverRefused

_LEASE_SECONDS: Final = 10.0


class Blocked(Exception):
    """A handover cannot go on."""

    def __init__(self, *obstacles: Obstacle) -> None:
        self.obstacles = obstacles


def require_none(obstacles: Collection[Obstacle]) -> None:
    """Raise Blocked if there are obstacles."""
    if obstacles:
        raise Blocked(*obstacles)


def describe_host(host: str) -> str:
    """Return the subject of an obstacle or of a line of progress."""
    return f"host {host}" if host else "servers without a host"


@dataclass(frozen=True)
class Command:
    """One run of `kilonova handover` or `kilonova import finish`.

    connect: returns clients with empty caches.
    say: prints a line of progress.
    timeout: seconds for each wait, and for each step on a host.
    overwrite: replace what Nova has changed in the rows of Kilonova's servers.
    connect_images: returns a client of the image service; None leaves the images of shelved servers protected.
    """

    sides: Sides
    brokers: Brokers
    connect: Callable[[], Neighbours]
    say: Callable[[str], None]
    timeout: float = 300.0
    dry_run: bool = False
    overwrite: bool = False
    report: Report = field(default_factory=Report)
    connect_images: ConnectImages | None = None
    _holder: str = field(
        default_factory=lambda: f"process {os.getpid()} on {socket.gethostname()} {ids.new_secret_uuid()}"
    )

    @contextmanager
    def hold_lease(self) -> Iterator[None]:
        """Keep other commands from running. That of a killed one ends within seconds. Raises TakeoverRefused."""
        if self.dry_run:
            yield
            return
        if not (self._take() or host_waits.poll(lambda: self._take() or None, _LEASE_SECONDS + 1)):
            other = state.get_lease(self.sides.cells.api, state.COMMAND).holder.rpartition(" ")[0]
            raise TakeoverRefused(reason=f"Another command hands hosts over: {other}.")
        renewal = PeriodicTasks([Task("lease", _LEASE_SECONDS / 5, self._take)], log_failure)
        renewal.start()
        try:
            yield
        finally:
            renewal.stop()
            self._take(-1)

    def _take(self, seconds: float = _LEASE_SECONDS) -> bool:
        return state.take_lease(self.sides.cells.api, state.COMMAND, self._holder, seconds)

    def begin(self, host: str, step: str) -> None:
        """Announce a step. Raises TakeoverRefused if this process has stalled, and another has replaced it."""
        if not (self.dry_run or self._take()):
            raise TakeoverRefused(reason="Another command has taken the place of this one.")
        self.say(f"{describe_host(host)}: {step}")

    def run_on_host(self, host: str, step: str) -> None:
        """Run a step of `[takeover] host_command`. Raises Blocked and ConfigError."""
        if not self.sides.settings.host_command:
            raise ConfigError("[takeover] host_command is not set.")
        self.begin(host, step)
        words = (*self.sides.settings.host_command, host, step)
        if failure := host_command.run(words, self.timeout):
            for line in failure.output:
                self.say(f"  {line}")
            remedy = "Remove the cause" + (", which its output above names." if failure.output else ".")
            raise Blocked(obstacle_kinds.HOST.of(f"host {host}", f"`{shlex.join(words)}` {failure.result}", remedy))

    def await_none(self, host: str, what: str, find: Callable[[], Collection[str]], remedy: str) -> None:
        """Wait until a function finds nothing. what: what it finds, such as `tasks`. Raises Blocked."""
        self.begin(host, f"waiting for {what}")
        if find() and not host_waits.poll(lambda: not find() or None, self.timeout) and (left := find()):
            problem = f"After {self.timeout:g} seconds, it still waits for {what}: {list_names(sorted(left))}."
            raise Blocked(obstacle_kinds.HOST.of(describe_host(host), problem, remedy))

    def await_requests(self, host: str) -> None:
        """Wait for the requests that have begun before a handover was stored. Raises Blocked."""
        begun = open_requests.list_open(api := self.sides.cells.api)

        def find() -> set[str]:
            return {
                f"server {begun[key]}" if begun[key] else "a change"
                for key in begun.keys() & open_requests.list_open(api)
            }

        self.await_none(host, "requests", find, "Check that the APIs of both sides respond.")

    def await_placed(self, host: str, find_unplaced: Callable[[], set[str]]) -> None:
        """Wait for the servers that have no host now, and may get this one. Raises Blocked."""
        if unplaced := find_unplaced():

            def find() -> set[str]:
                unplaced.intersection_update(find_unplaced())
                return unplaced

            self.await_none(host, "the scheduling of servers", find, obstacle_kinds.BUILD.remedy)

    def await_tasks(self, host: str, find_busy: Callable[[], set[str]]) -> None:
        """Wait for the tasks of a host's servers. Raises Blocked."""
        self.await_none(host, "the tasks of servers", find_busy, obstacle_kinds.TASK.remedy)
