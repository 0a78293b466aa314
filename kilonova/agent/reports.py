"""Sends the resource reports of an agent's hosts to the conductor.

All hosts are reported at the first start, and later only changed hosts: a hash of each host's last accepted report is
stored across restarts. A message has at most 500 hosts, except one with metrics, which covers all.
Placement is updated by `resource_tracker`, not here.
"""

from __future__ import annotations

import threading
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace

from kilonova.agent import inventory
from kilonova.agent.claims import NO_FREE_RESOURCES, Claims, FreeResources
from kilonova.agent.cpu_monitor import CpuMonitor
from kilonova.agent.health import HostHealth
from kilonova.agent.persistent_state import AgentState
from kilonova.agent.settings import AgentSettings
from kilonova.bus import calls
from kilonova.bus.interface import Bus
from kilonova.bus.resource_reports import HostReport, HostReports
from kilonova.core import host_faults
from kilonova.core.data_classes import dataclass
from kilonova.core.liveness import SERVICE_VERSION
from kilonova.virt.driver import Driver, Inventory, need
from kilonova.virt.host import HostState, Usage

BATCH_SIZE = 500


@dataclass(frozen=True, slots=True)
class ReportResult:
    """The conductor's response to a batch of host reports: the accepted, disabled and refused hosts."""

    hosts: frozenset[str]
    disabled: frozenset[str]
    refused: frozenset[str]


class Reporter:
    """Sends an agent's host reports to the conductor.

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
        health: HostHealth,
    ) -> None:
        self._agent, self._epoch, self._bus, self._state, self._settings = agent, epoch, bus, state, settings
        self._inventory, self._claims = need(driver, Inventory), claims
        self._health = health
        self._monitor = CpuMonitor(driver) if settings.compute_monitors else None
        self._sending = threading.Lock()
        self._fingerprints = state.get_fingerprints("report")
        self._computed: dict[str, tuple[HostState, Usage, FreeResources, bytes]] = {}  # inputs and their fingerprint
        self._lock = threading.Lock()
        self._changed: set[str] = set()
        self._muted = self._full = frozenset[str]()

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
                with self._health.watch():
                    batch = self._build_batch(hosts[start : start + BATCH_SIZE], always=always)
                result = self._send(batch) if batch else None
            if result is not None:
                yield result

    def report_metrics(self, hosts: Sequence[str]) -> None:
        """Measure these hosts and send their metrics in one message. Does nothing without `compute_monitors`."""
        if self._monitor is None:
            return
        with self._sending:
            omitted = self._muted | self._list_hung_hosts()
            metrics = self._monitor.measure(host for host in hosts if host not in omitted)
            if metrics.values:
                self._bus.call(calls.host_reports, HostReports(self._agent, self._epoch, SERVICE_VERSION, (), metrics))

    def _list_hung_hosts(self) -> set[str]:
        return self._health.list_silent(despite=(host_faults.BLOCKED,))

    def _build_batch(self, hosts: Sequence[str], *, always: bool) -> list[tuple[HostReport, bytes]]:
        postponed = {host for host in self._list_hung_hosts().intersection(hosts) if host in self._fingerprints}
        with self._lock:
            self._changed |= postponed
        hosts = [host for host in hosts if host not in self._muted and host not in postponed]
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
        self._fingerprints.update(accepted)
        self._state.store_fingerprints("report", accepted)
        return ReportResult(frozenset(accepted), frozenset(response.disabled or ()), frozenset(response.refused))


_EMPTY = Usage()
