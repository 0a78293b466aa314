"""Sends the agent's heartbeats and its hosts' resource reports to the conductor.

All hosts are reported at the first start, and later only changed hosts: a hash of each host's last accepted report is
stored across restarts. A message has at most 500 hosts, and one heartbeat covers all hosts of an agent process.
So does one message with metrics. Placement is updated by `resource_tracker`, not here.
"""

from __future__ import annotations

import threading
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import timedelta

from kilonova.agent import inventory
from kilonova.agent.claims import NO_FREE_RESOURCES, Claims, FreeResources
from kilonova.agent.cpu_monitor import CpuMonitor
from kilonova.agent.persistent_state import AgentState
from kilonova.agent.settings import AgentSettings
from kilonova.bus import calls
from kilonova.bus.calls import AgentHeartbeat, HeartbeatReply
from kilonova.bus.interface import Bus
from kilonova.bus.resource_reports import HostReport, HostReports
from kilonova.core import clock
from kilonova.core.clock_skew import ClockSkewMonitor
from kilonova.core.liveness import SERVICE_VERSION
from kilonova.virt.driver import Driver, Health, Inventory, need, offers, silent_hosts
from kilonova.virt.host import HostState, Usage

BATCH_SIZE = 500
_MAX_LATENCY = 1.0  # seconds: a slower response is too imprecise to measure clock skew


@dataclass(frozen=True, slots=True)
class ReportResult:
    """The conductor's response to a batch of host reports: the accepted, disabled and refused hosts."""

    hosts: frozenset[str]
    disabled: frozenset[str]
    refused: frozenset[str]


class Reporter:
    """Sends an agent's heartbeats and host reports to the conductor.

    Methods raise the errors of `Bus.call`. A failed report is not lost, only delayed.
    """

    def __init__(
        self,
        agent: str,
        epoch: int,
        bus: Bus,
        driver: Driver,
        state: AgentState,
        settings: AgentSettings,
        claims: Claims,
    ) -> None:
        self._agent, self._epoch, self._bus, self._state, self._settings = agent, epoch, bus, state, settings
        self._inventory, self._claims = need(driver, Inventory), claims
        self._driver = driver
        self._monitor = CpuMonitor(driver) if settings.compute_monitors else None
        self._unreachable = frozenset[str]()  # hosts whose hypervisor was unreachable at the last heartbeat
        self._sending = threading.Lock()
        self._fingerprints = state.get_fingerprints("report")
        self._computed: dict[str, tuple[HostState, Usage, FreeResources, bytes]] = {}  # inputs and their fingerprint
        self._lock = threading.Lock()
        self._changed: set[str] = set()
        self._refused: set[str] = set()
        self._muted = self._full = frozenset[str]()
        self._skew = ClockSkewMonitor("this host", "the control plane's")

    def send_heartbeat(self, in_hand: tuple[str, ...], *, ask: bool, first: bool) -> HeartbeatReply:
        """Send a heartbeat to the conductor, and return its reply.

        in_hand: the ids of the commands that the agent is still running.
        ask: request the list of disabled hosts.
        first: ask whether the conductor has records of this agent's hosts.
        """
        serving = len(self._inventory.hosts()) - len(self._refused)
        unreachable = silent_hosts(self._driver)
        ask = ask or bool(unreachable or self._unreachable)
        reported = tuple(sorted(unreachable)) if ask and offers(self._driver, Health) else None
        sent, before = clock.utcnow(), clock.monotonic()
        beat = AgentHeartbeat(self._agent, self._epoch, serving, in_hand, ask, first, reported)
        reply = self._bus.call(calls.agent_beat, beat)
        self._unreachable = unreachable
        elapsed = clock.monotonic() - before
        if reply.time is not None and elapsed < _MAX_LATENCY:
            self._skew.record(sent + timedelta(seconds=elapsed / 2) - reply.time)
        return reply

    def reset_fingerprints(self) -> None:
        """Forget which host reports were sent, so that all are sent again after the conductor has lost them."""
        self._state.delete_fingerprints("report", list(self._fingerprints))
        self._fingerprints.clear()

    def set_muted(self, hosts: Collection[str]) -> frozenset[str]:
        """Stop reporting these hosts to the conductor, resume reporting all others, and return the resumed hosts."""
        with self._sending:
            before, self._muted = self._muted, frozenset(hosts)
            return before - self._muted

    def set_full(self, hosts: Collection[str]) -> frozenset[str]:
        """Set the hosts to report as having no free capacity; return the hosts that became full or ceased to be."""
        with self._sending:
            before, self._full = self._full, frozenset(hosts)
            return before ^ self._full

    def mark_changed(self, host: str) -> None:
        """Mark a host's usage as changed, so that it is reported with the next heartbeat."""
        with self._lock:
            self._changed.add(host)

    def report_changed(self) -> Iterator[ReportResult]:
        """Send resource reports for the hosts passed to `mark_changed`; yield the conductor's response per batch."""
        with self._lock:
            marked, self._changed = self._changed, set()
        try:
            yield from self.report(sorted(marked))
        except BaseException:
            with self._lock:
                self._changed |= marked
            raise

    def report(self, hosts: Sequence[str], *, always: bool = False) -> Iterator[ReportResult]:
        """Send the resource reports of these hosts to the conductor, and yield its response to each batch.

        always: also send reports that have not changed.
        """
        for start in range(0, len(hosts), BATCH_SIZE):
            with self._sending:  # a record must not overtake a newer one of the same host
                batch = self._build_batch(hosts[start : start + BATCH_SIZE], always=always)
                result = self._send(batch) if batch else None
            if result is not None:
                yield result

    def report_metrics(self, hosts: Sequence[str]) -> None:
        """Measure these hosts and send their metrics in one message. Does nothing without `compute_monitors`."""
        if self._monitor is None:
            return
        with self._sending:
            omitted = self._muted | self._unreachable
            metrics = self._monitor.measure(host for host in hosts if host not in omitted)
            if metrics.values:
                self._bus.call(calls.host_reports, HostReports(self._agent, self._epoch, SERVICE_VERSION, (), metrics))

    def _build_batch(self, hosts: Sequence[str], *, always: bool) -> list[tuple[HostReport, bytes]]:
        omitted = self._muted | {host for host in self._unreachable if host in self._fingerprints}
        hosts = [host for host in hosts if host not in omitted]
        usage, free_by_host = self._inventory.usage(hosts), self._claims.get_free_resources(hosts)
        batch = []
        for host in hosts:
            state, used, free = (
                self._inventory.state(host),
                usage.get(host, _EMPTY),
                free_by_host.get(host, NO_FREE_RESOURCES),
            )
            state = replace(state, full=True) if host in self._full else state
            if not always and self._computed.get(host) == (state, used, free, self._fingerprints.get(host)):
                continue
            identity, settings = self._inventory.identity(host), self._settings.for_host(host)
            record = inventory.build_host_report(identity, state, used, settings, free)
            # Without monitors the report must be sent again, because it removes the stored metrics.
            fingerprint = inventory.fingerprint_report(record) + (b"" if self._monitor is None else b"metrics")
            self._computed[host] = state, used, free, fingerprint
            if always or self._fingerprints.get(host) != fingerprint:
                batch.append((record, fingerprint))
        return batch

    def _send(self, batch: Iterable[tuple[HostReport, bytes]]) -> ReportResult:
        fingerprints = {record.host: fingerprint for record, fingerprint in batch}
        metrics = None if self._monitor is None else self._monitor.get_latest(fingerprints)
        message = HostReports(self._agent, self._epoch, SERVICE_VERSION, tuple(record for record, _ in batch), metrics)
        response = self._bus.call(calls.host_reports, message)
        accepted = {host: fingerprint for host, fingerprint in fingerprints.items() if host not in response.refused}
        self._refused = (self._refused - fingerprints.keys()) | set(response.refused)
        self._fingerprints.update(accepted)
        self._state.store_fingerprints("report", accepted)
        return ReportResult(frozenset(accepted), frozenset(response.disabled or ()), frozenset(response.refused))


_EMPTY = Usage()
