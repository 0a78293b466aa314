"""Probes whether a host's libvirt and storage respond, each in a thread that may hang with them."""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Final

from kilonova.core import clock
from kilonova.core.concurrency.periodic import Task
from kilonova.disk_images import files
from kilonova.virt.driver import HypervisorUnreachable
from kilonova.virt.health_details import HostFault
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import libvirt

_RESTART_SECONDS: Final = 5.0  # how long a restart of libvirt may leave it unreachable
_MAX_INTERVAL: Final = 2.0  # seconds between probes


class _Probe:
    """A check that returns whether it has passed.

    has_failed: the last one that returned has not.
    """

    def __init__(self, check: Callable[[], bool]) -> None:
        self._check = check
        self._since: float | None = None
        self.has_failed = False

    @property
    def seconds(self) -> float:
        """The time since the start of the first check that has not passed, or not yet."""
        since = self._since
        return 0.0 if since is None else clock.monotonic() - since

    def run(self) -> None:
        """Run the check once."""
        self._since = clock.monotonic() if self._since is None else self._since
        if passed := self._check():
            self._since = None
        self.has_failed = not passed


class HostProbes:
    """The probes of one host. Reading their results never blocks."""

    def __init__(self, host: Hypervisor) -> None:
        self._host, self._patience = host, host.connection.patience
        self._libvirt, self._storage = _Probe(self._list_domains), _Probe(self._stat_storage)
        self._full_since: float | None = None

    def create_tasks(self) -> list[Task]:
        """Return the periodic tasks that run the probes."""
        interval, probes = min(_MAX_INTERVAL, self._patience / 10), {"libvirt": self._libvirt, "storage": self._storage}
        return [Task(f"{name}-probe-{self._host.name}", interval, probe.run, first=0) for name, probe in probes.items()]

    def is_listing_blocked(self) -> bool:
        """Return whether libvirt is late with the list of domains, as it is while it holds the lock of one."""
        return self._libvirt.seconds > self._host.connection.stall_seconds

    def find_fault(self) -> HostFault | None:
        """Return the host's fault, once it has lasted longer than a restart of libvirt or a slow call would."""
        if self._libvirt.has_failed and self._libvirt.seconds > _RESTART_SECONDS:
            return "unreachable"
        if self._storage.seconds > self._patience:
            return "storage"
        # Keepalive messages end the call earlier than this if the whole daemon hangs.
        if self._libvirt.seconds > 1.5 * self._patience:
            return "blocked"
        since = self._full_since  # a download that fills the disk soon gives its space back
        return "full" if since is not None and clock.monotonic() - since > self._patience else None

    def _list_domains(self) -> bool:
        try:
            with self._host.connection.lease():
                self._host.connection.get().listAllDomains()
        except (HypervisorUnreachable, libvirt.libvirtError) as error:
            return not errors.is_connection_lost(error)
        return True

    def _stat_storage(self) -> bool:
        try:
            status = os.statvfs(self._host.instances_path)  # no cache answers this on NFS
        except OSError:  # a soft mount fails instead of hanging
            return False
        if not files.is_full(status):
            self._full_since = None
        elif self._full_since is None:
            self._full_since = clock.monotonic()
        return True
