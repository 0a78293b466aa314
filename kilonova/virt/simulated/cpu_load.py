"""The CPU times of simulated hosts. Running guests count as user time, and a host's own load as kernel time."""

from __future__ import annotations

import logging
import threading
from collections.abc import Mapping, Sequence
from dataclasses import field
from typing import Any, Final

from kilonova.conf.settings import option, read_settings
from kilonova.core import clock
from kilonova.core.data_classes import dataclass
from kilonova.virt.cpu_statistics import CpuTimes
from kilonova.virt.simulated.hardware import HardwareInvalid

LOG = logging.getLogger(__name__)

_FREQUENCY_MHZ: Final = 2400
_NS_PER_PERCENT_MS: Final = 10_000


@dataclass(frozen=True, slots=True)
class CpuLoad:
    """The configured load of simulated hosts, in percent.

    guest: how busy each vCPU of a running guest is.
    hosts: how busy all CPUs of a host are without guests, by host name.
    """

    guest: int = option("simulated.guest_cpu_load")
    hosts: Mapping[str, int] = field(default_factory=dict)

    @classmethod
    def from_conf(cls, conf: Any) -> CpuLoad:
        """Read the load from the configuration. Raises HardwareInvalid."""
        for host, text in conf.simulated.host_cpu_load.items():
            if not (text.isdecimal() and len(text) <= 3 and int(text) <= 100):
                raise HardwareInvalid(option="host_cpu_load", value=f"{host}:{text}", why="a load is 0 to 100 percent")
        return read_settings(cls, conf, hosts={host: int(text) for host, text in conf.simulated.host_cpu_load.items()})


class CpuCounters:
    """The CPU times of hosts. Thread-safe. cpus: the number of CPUs by host."""

    def __init__(self, load: CpuLoad, cpus: Mapping[str, int]) -> None:
        if unknown := sorted(host for host in load.hosts if host not in cpus):  # agents may share a file
            LOG.warning("[simulated] host_cpu_load names hosts that this agent does not have: %s", ", ".join(unknown))
        self._load, self._cpus = load, cpus
        self._lock = threading.Lock()
        self._started = clock.monotonic()
        self._last: dict[str, tuple[float, CpuTimes]] = {}

    def advance(self, hosts: Sequence[str], running_vcpus: Mapping[str, int]) -> dict[str, CpuTimes]:
        """Return the hosts' CPU times, as if they had been under their current load since the previous call.

        running_vcpus: the number of vCPUs of the running guests, by host.
        """
        with self._lock:
            now = clock.monotonic()
            return {host: self._advance(host, running_vcpus.get(host, 0), now) for host in hosts}

    def _advance(self, host: str, vcpus: int, now: float) -> CpuTimes:
        since, times = self._last.get(host) or (self._started, CpuTimes(0, 0, 0, 0, _FREQUENCY_MHZ))
        # At least a millisecond passes, so that the load shows even if the clock stands still.
        unit = max(1, int((now - since) * 1000)) * _NS_PER_PERCENT_MS
        total, kernel = 100 * self._cpus[host], self._load.hosts.get(host, 0) * self._cpus[host]
        user = min(vcpus * self._load.guest, total - kernel)
        idle = total - kernel - user
        times = CpuTimes(
            times.user + user * unit, times.kernel + kernel * unit, times.idle + idle * unit, 0, _FREQUENCY_MHZ
        )
        self._last[host] = now, times
        return times
