"""Decides from a series of readings which hosts are silent, and whether the fault may lie elsewhere.

A host is silent when this conductor has itself seen the same heartbeat for `service_down_time`, by its monotonic clock.
No timestamp is compared with the wall clock, so a wrong clock silences no host. Whenever the readings are interrupted,
or the wall clock jumps, that time starts again.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Mapping, Sequence
from dataclasses import field
from datetime import datetime, timedelta
from typing import Final

from kilonova.conductor.ha.settings import MonitorSettings
from kilonova.core import clock
from kilonova.core.data_classes import dataclass
from kilonova.db.queries.host_recoveries import Heartbeat

_MAX_JUMP_S: Final = 5.0
_TOGETHER: Final = 2
"""Hosts have fallen silent together if their last heartbeats are within so many times `service_down_time`."""


@dataclass(frozen=True, slots=True)
class Silence:
    """The state of a cell's hosts after one reading. Times are those of the monotonic clock, except `wall`.

    since: when each host's heartbeat was first seen.
    outages: for hosts that have fallen silent with too many others, when that was last seen, and its description.
    """

    settings: MonitorSettings
    read_at: float = float("-inf")
    wall: datetime = datetime.min
    heartbeats: Mapping[str, Heartbeat] = field(default_factory=dict)
    since: Mapping[str, float] = field(default_factory=dict)
    outages: Mapping[str, tuple[float, str]] = field(default_factory=dict)

    @property
    def is_fresh(self) -> bool:
        """Whether the reading is recent, and the wall clock has not jumped since."""
        elapsed = clock.monotonic() - self.read_at
        jump = (clock.utcnow() - self.wall).total_seconds() - elapsed
        return elapsed <= self.settings.down_time / 3 and abs(jump) <= _MAX_JUMP_S

    def advance(self, heartbeats: Sequence[Heartbeat]) -> Silence:
        """Return the state after the next reading."""
        now, before = clock.monotonic(), self.heartbeats if self.is_fresh else {}
        since = {beat.host: self.since[beat.host] if before.get(beat.host) == beat else now for beat in heartbeats}
        late = [beat for beat in heartbeats if now - since[beat.host] >= self.settings.late_after]
        # After an outage the hosts return one by one, and the last ones get the usual time for it.
        recent = {host: outage for host, outage in self.outages.items() if now - outage[0] < self.settings.down_time}
        outages = recent | {host: (now, text) for host, text in self._find_outages(late, len(heartbeats)).items()}
        return Silence(self.settings, now, clock.utcnow(), {beat.host: beat for beat in heartbeats}, since, outages)

    def is_silent(self, host: str) -> bool:
        """Return whether a host has sent no heartbeat for `service_down_time`."""
        return host in self.since and self.read_at - self.since[host] >= self.settings.down_time

    def list_reporting(self) -> list[Heartbeat]:
        """Return the hosts whose heartbeats arrive, the latest first."""
        recent = [
            beat for host, beat in self.heartbeats.items() if self.read_at - self.since[host] < self.settings.late_after
        ]
        return sorted(recent, key=lambda beat: -self.since[beat.host])

    def find_outage(self, host: str) -> str | None:
        """Return why the silence of a host is more likely a fault of the network or the control plane."""
        return self.outages[host][1] if host in self.outages else None

    def _find_outages(self, late: Sequence[Heartbeat], hosts: int) -> dict[str, str]:
        if len(late) == hosts:
            text = "No host of the cell sends heartbeats: the broker, the database or the network may be at fault."
            return {beat.host: text for beat in late}
        percent, window = self.settings.max_silent_percent, timedelta(seconds=_TOGETHER * self.settings.down_time)
        times, outages = sorted(beat.time for beat in late), {}
        for beat in late:
            together = bisect_right(times, beat.time + window) - bisect_left(times, beat.time - window)
            if together > 1 and 100 * together > percent * (hosts - len(late) + together):
                outages[beat.host] = (
                    f"More than {percent} % of the cell's hosts fell silent together: the network may be at fault."
                )
        return outages
