"""The options of a conductor's detection of failed hosts."""

from __future__ import annotations

from typing import Any

from kilonova.conf.settings import get_default, option, read_settings
from kilonova.core import liveness
from kilonova.core.data_classes import dataclass


@dataclass(frozen=True, slots=True)
class MonitorSettings:
    """The options of `HostMonitor`, in seconds. down_time: the time without heartbeats after which a host is down."""

    down_time: float = get_default("DEFAULT.service_down_time")
    report_interval: float = option("DEFAULT.report_interval")
    startup_delay: float = option("ha.startup_delay")
    max_silent_percent: int = option("ha.max_silent_percent")

    @property
    def interval(self) -> float:
        """Seconds between two readings of the heartbeats."""
        return min(2.0, self.down_time / 10)

    @property
    def late_after(self) -> float:
        """Seconds after which a host has clearly missed a heartbeat, though it is not down yet."""
        return max(self.down_time / 2, min(self.down_time, 1.5 * self.report_interval))

    @classmethod
    def from_conf(cls, conf: Any) -> MonitorSettings:
        """Return the settings of a loaded configuration."""
        return read_settings(cls, conf, down_time=liveness.get_down_time(conf.report_interval, conf.service_down_time))
