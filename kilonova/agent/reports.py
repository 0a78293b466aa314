"""Tells the conductor about hosts: all at the first start, later only those whose record has changed.

At most 500 hosts a message, one beat an agent process. What was told and taken is remembered over restarts as a
fingerprint per host. It must not know placement; see `tracker`.
"""

from __future__ import annotations

import threading
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import timedelta

from kilonova.agent import inventory
from kilonova.agent.claims import NOTHING, Claims, Left
from kilonova.agent.settings import AgentSettings
from kilonova.agent.state import AgentState
from kilonova.bus import calls
from kilonova.bus.bus import Bus
from kilonova.bus.calls import AgentBeat, BeatReply, HostReport, HostReports
from kilonova.core import clock
from kilonova.core.clock_skew import ClockSkew
from kilonova.core.liveness import SERVICE_VERSION
from kilonova.virt.driver import Driver, Health, Inventory, need, offers, silent_hosts
from kilonova.virt.host import HostState, Usage

BATCH = 500
_PROMPT = 1.0  # seconds: an answer that took longer says too little about the time


@dataclass(frozen=True, slots=True)
class Told:
    """What a batch of reports brought back: the hosts taken, and those of them whose service is disabled."""

    hosts: frozenset[str]
    disabled: frozenset[str]
    refused: frozenset[str]


class Reporter:
    """The agent's voice towards the conductor. Raises what `Bus.call` raises; nothing is lost then, only late."""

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
        self._unanswering = frozenset[str]()  # hosts whose hypervisor was silent at the last beat
        self._sending = threading.Lock()
        self._prints = state.prints("report")
        self._computed: dict[str, tuple[HostState, Usage, Left, bytes]] = {}  # what a fingerprint depends on, and it
        self._lock = threading.Lock()
        self._changed: set[str] = set()
        self._refused: set[str] = set()
        self._silent = self._full = frozenset[str]()
        self._skew = ClockSkew("this host", "the control plane's")

    def beat(self, in_hand: tuple[str, ...], *, ask: bool, first: bool) -> BeatReply:
        """Say that the process is alive; `ask` for the disabled hosts, `first` whether ours are on record."""
        serving = len(self._inventory.hosts()) - len(self._refused)
        silent = silent_hosts(self._driver)
        ask = ask or bool(silent or self._unanswering)
        told = tuple(sorted(silent)) if ask and offers(self._driver, Health) else None
        sent, before = clock.utcnow(), clock.monotonic()
        beat = AgentBeat(self._agent, self._epoch, serving, in_hand, ask, first, told)
        reply = self._bus.call(calls.agent_beat, beat)
        self._unanswering = silent
        took = clock.monotonic() - before
        if reply.time is not None and took < _PROMPT:
            self._skew.seen(sent + timedelta(seconds=took / 2) - reply.time)
        return reply

    def forget(self) -> None:
        """The conductor knows nothing of our hosts: `tell` is to tell all of them again."""
        self._state.forget_prints("report", list(self._prints))
        self._prints.clear()

    def set_silent(self, hosts: Collection[str]) -> frozenset[str]:
        """Leave exactly these hosts out of all further reports. Returns those that are no longer left out."""
        with self._sending:
            before, self._silent = self._silent, frozenset(hosts)
            return before - self._silent

    def set_full(self, hosts: Collection[str]) -> frozenset[str]:
        """Report exactly these hosts as full from now on. Returns those for which that is a change."""
        with self._sending:
            before, self._full = self._full, frozenset(hosts)
            return before ^ self._full

    def mark(self, host: str) -> None:
        """The host's usage has changed: report it with the next beat."""
        with self._lock:
            self._changed.add(host)

    def tell_marked(self) -> Iterator[Told]:
        """Report the hosts marked since the last time."""
        with self._lock:
            marked, self._changed = self._changed, set()
        try:
            yield from self.tell(sorted(marked))
        except BaseException:
            with self._lock:
                self._changed |= marked
            raise

    def tell(self, hosts: Sequence[str], *, always: bool = False) -> Iterator[Told]:
        """Report those of the hosts whose record changed, or all of them; one answer for each batch."""
        for start in range(0, len(hosts), BATCH):
            with self._sending:  # a record must not overtake a newer one of the same host
                batch = self._records(hosts[start : start + BATCH], always=always)
                told = self._send(batch) if batch else None
            if told is not None:
                yield told

    def _records(self, hosts: Sequence[str], *, always: bool) -> list[tuple[HostReport, bytes]]:
        left_out = self._silent | {host for host in self._unanswering if host in self._prints}
        hosts = [host for host in hosts if host not in left_out]
        usage, left = self._inventory.usage(hosts), self._claims.left(hosts)
        batch = []
        for host in hosts:
            state, used, free = self._inventory.state(host), usage.get(host, _EMPTY), left.get(host, NOTHING)
            state = replace(state, full=True) if host in self._full else state
            if not always and self._computed.get(host) == (state, used, free, self._prints.get(host)):
                continue
            record = inventory.host_report(self._inventory.identity(host), state, used, self._settings, free)
            mark = inventory.report_print(record)
            self._computed[host] = state, used, free, mark
            if always or self._prints.get(host) != mark:
                batch.append((record, mark))
        return batch

    def _send(self, batch: Iterable[tuple[HostReport, bytes]]) -> Told:
        marks = {record.host: mark for record, mark in batch}
        message = HostReports(self._agent, self._epoch, SERVICE_VERSION, tuple(record for record, _ in batch))
        answer = self._bus.call(calls.host_reports, message)
        taken = {host: mark for host, mark in marks.items() if host not in answer.refused}
        self._refused = (self._refused - marks.keys()) | set(answer.refused)
        self._prints.update(taken)
        self._state.keep_prints("report", taken)
        return Told(frozenset(taken), frozenset(answer.disabled or ()), frozenset(answer.refused))


_EMPTY = Usage()
