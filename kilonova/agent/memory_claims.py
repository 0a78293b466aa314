"""Rejects a new guest if the host lacks memory for it once the hypervisor's overhead is counted.

Each guest costs the hypervisor some extra memory. In Placement, this overhead is reserved only for the existing guests
plus one. So Placement alone would allow too many concurrent builds.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager

from kilonova.agent.settings import AgentSettings
from kilonova.bus.guest import GuestSpec
from kilonova.core import states
from kilonova.virt.driver import Driver, GuestFailed, HypervisorUnreachable, Inventory, Lifecycle, need
from kilonova.virt.host import HostState, Usage


class MemoryClaims:
    """Thread-safe claims of host memory, including emulator overhead, for guests that are being created."""

    def __init__(self, driver: Driver, settings: AgentSettings) -> None:
        self._driver, self._inventory, self._settings = driver, need(driver, Inventory), settings
        self._lock = threading.Lock()
        self._pending: dict[str, dict[str, int]] = {}  # MiB by host and server

    @contextmanager
    def claim(self, host: str, guest: GuestSpec) -> Iterator[None]:
        """Reserve a guest's memory while the block creates the guest.

        Raises GuestFailed if the host lacks the memory, so that another host is tried.
        """
        state = self._inventory.state(host)
        if not state.guest_overhead_mb:
            yield
            return
        with self._lock:
            self._claim(host, state, guest.uuid, guest.memory_mb + state.guest_overhead_mb)
        try:
            yield
        finally:
            with self._lock:
                self._pending[host].pop(guest.uuid, None)

    def _claim(self, host: str, state: HostState, server: str, needed: int) -> None:
        settings, pending = self._settings, self._pending.setdefault(host, {})
        try:
            guests = need(self._driver, Lifecycle).guests(host)
        except HypervisorUnreachable:  # one guest may be stuck; without the list, pending guests may count twice
            guests = None
        existing = {guest.server for guest in guests or () if guest.power_state != states.NOSTATE}
        used = self._inventory.usage([host]).get(host, Usage()).memory_mb
        used += sum(pending[other] for other in pending.keys() - existing - {server})
        ratio = settings.ram_allocation_ratio or settings.initial_ram_allocation_ratio
        free = int((state.memory_mb - settings.reserved_host_memory_mb) * ratio) - used
        if server not in existing and needed > free:
            if guests is None:
                raise HypervisorUnreachable
            raise GuestFailed(reason=f"the guest and its emulator need {needed} MiB of memory, and {free} are free")
        pending[server] = needed
