"""Keeps the faults of an agent's hosts in memory, where the heartbeat reads them without waiting."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Final

from kilonova.agent.persistent_state import AgentState
from kilonova.core import clock, host_faults
from kilonova.virt.driver import Driver
from kilonova.virt.health_details import read_faults

TIMEOUT: Final = 60.0
"""Seconds after which a watched call into the driver or the state file counts as hung."""


class HostHealth:
    """The faults that the driver reports, that are injected, or that show in the agent's own calls. Thread-safe.

    on_change: called when a probe or an injection has changed the faults.
    """

    def __init__(
        self, driver: Driver, hosts: Sequence[str], state: AgentState, on_change: Callable[[], object]
    ) -> None:
        self._driver, self._hosts, self._state, self._on_change = driver, hosts, state, on_change
        self._reported: Mapping[str, str] = read_faults(driver)
        self._injected: Mapping[str, str] = {}
        self._watched: dict[object, float] = {}  # when each running call began

    def get_faults(self) -> Mapping[str, str]:
        """Return the `core.host_faults` by host. Takes no lock, and calls neither the driver nor a file."""
        began = min(self._watched.copy().values(), default=None)
        is_hung = began is not None and clock.monotonic() - began > TIMEOUT
        return {**dict.fromkeys(self._hosts if is_hung else (), host_faults.AGENT), **self._reported, **self._injected}

    def list_silent(self, *, despite: Collection[str] = ()) -> set[str]:
        """Return the hosts that cannot be asked about their guests. despite: further faults that do not count."""
        return {host for host, fault in self.get_faults().items() if fault not in (host_faults.FULL, *despite)}

    def probe(self) -> None:
        """Ask the driver for the faults, and check that the state file responds."""
        with self.watch():
            before, self._reported = self._reported, read_faults(self._driver)
            if before != self._reported:
                self._on_change()
            self._state.probe()

    def inject(self, hosts: Collection[str]) -> None:
        """Let the hypervisors of these hosts, and no others, seem unreachable."""
        before, self._injected = self._injected, dict.fromkeys(hosts, host_faults.UNREACHABLE)
        if before != self._injected:
            self._on_change()

    @contextmanager
    def watch(self) -> Iterator[None]:
        """Give all hosts a fault if the block hangs. It may call the driver and the state file, but no service."""
        key = object()
        self._watched[key] = clock.monotonic()
        try:
            yield
        finally:
            del self._watched[key]
