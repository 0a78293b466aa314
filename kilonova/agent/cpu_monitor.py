"""The monitor `cpu.virt_driver`: turns the CPU times that a driver reports into Nova's metrics."""

from __future__ import annotations

import logging
from collections.abc import Iterable
from typing import Final

from kilonova.bus.resource_reports import HostMetrics
from kilonova.conf.load import ConfigError
from kilonova.core import clock
from kilonova.core.errors import KilonovaError
from kilonova.core.host_metrics import CPU_STATES, METRIC_NAMES
from kilonova.virt.cpu_statistics import CpuStatistics, CpuTimes
from kilonova.virt.driver import Driver, need, offers

LOG = logging.getLogger(__name__)

_AT_BOOT: Final = CpuTimes(0, 0, 0, 0, 0)


class CpuMonitor:
    """The latest CPU metrics of a driver's hosts. Not thread-safe.

    Raises ConfigError if the driver does not measure CPU times.
    """

    def __init__(self, driver: Driver) -> None:
        if not offers(driver, CpuStatistics):
            raise ConfigError(f"[DEFAULT] compute_monitors is set, but the {driver.name} driver has no CPU statistics.")
        self._source, self._statistics = driver.name, need(driver, CpuStatistics)
        self._times: dict[str, CpuTimes] = {}
        self._values: dict[str, tuple[int, ...]] = {}
        self._measured_at = clock.utcnow()

    def measure(self, hosts: Iterable[str]) -> HostMetrics:
        """Measure the hosts' load since their previous measurement, and return the metrics of those that respond."""
        try:
            current = self._statistics.cpu_times(hosts)
        except KilonovaError as error:  # the hosts can run guests without metrics
            LOG.warning("The CPU metrics cannot be measured: %s", error.text)
            current = {}
        self._measured_at = clock.utcnow()
        for host, times in current.items():
            if values := _compute_values(self._times.get(host, _AT_BOOT), times):
                self._values[host] = values
            self._times[host] = times
        return self.get_latest(current)

    def get_latest(self, hosts: Iterable[str]) -> HostMetrics:
        """Return the hosts' latest metrics. Omits hosts that have not been measured."""
        values = {host: self._values[host] for host in hosts if host in self._values}
        return HostMetrics(self._source, self._measured_at, METRIC_NAMES, values)


def _compute_values(before: CpuTimes, now: CpuTimes) -> tuple[int, ...]:
    """Return the values of `METRIC_NAMES`; empty if no CPU time has passed."""
    # Linux's count of iowait can decrease, and all counts do if the host reboots.
    spent = {state: max(0, getattr(now, state) - getattr(before, state)) for state in CPU_STATES}
    total = sum(spent.values())
    if not total:
        return ()
    percentages = (100 * time // total for time in (*spent.values(), total - spent["idle"]))
    return (now.frequency, *(getattr(now, state) for state in CPU_STATES), *percentages)
