"""Live migration between simulated hosts. Progress is computed from elapsed time and a configured speed.

The two hosts share no state, so they may be in different processes. A simulated guest's "memory" is its start time and
console lines. The destination receives it when the migration completes (`land`), and only then runs the guest.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable
from datetime import datetime
from typing import Final, Literal

import msgspec
from msgspec.structs import replace

from kilonova.bus.guest import GuestSpec
from kilonova.bus.live_migration import Amounts, DriverData, Phase, Plan, Progress
from kilonova.core import clock, states
from kilonova.core.errors import KilonovaError
from kilonova.virt.driver import GuestFailed, GuestNotFound
from kilonova.virt.live_migration import CannotMigrate, Intervention, MigrationAborted
from kilonova.virt.simulated.settings import MigrationLink
from kilonova.virt.simulated.store import Guest, GuestStore

_MIB: Final = 2**20
_MAX_BYTES: Final = 2**63 - 1  # the most that the columns of a migration hold
_ON: Final = (states.RUNNING, states.POWER_PAUSED)


class _Handover(msgspec.Struct, frozen=True):
    """The state of a simulated guest that is handed over to the destination. The defaults mean a lost guest."""

    boots: int = 0
    power_state: int = states.CRASHED
    started_at: str = ""
    console: tuple[str, ...] = ()


class _IncomingState(msgspec.Struct, frozen=True, tag="incoming"):
    """The destination's record of a migration."""

    migration: str
    landed: bool = False


class _OutgoingState(msgspec.Struct, frozen=True, tag="outgoing"):
    """The source host's record of a simulated live migration.

    begun: when the migration started.
    seconds: for how long the transfer has been simulated.
    amounts: the transfer progress after that time.
    memory: the simulated guest's state when the migration started.
    """

    migration: str
    begun: datetime
    amounts: Amounts
    memory: _Handover
    seconds: float = 0.0
    mode: Literal["pre-copy", "left"] | Intervention = "pre-copy"

    @property
    def phase(self) -> Phase:
        return "left" if self.mode == "left" else "post-copy" if self.mode == "post-copy" else "pre-copy"


_decode = msgspec.json.Decoder(_IncomingState | _OutgoingState).decode


class SimulatedMigrations:
    """The simulated driver's implementation of `LiveMigration`, on top of a guest store.

    fault: called as `fault(command, host)`; raises if an injected fault is due.
    """

    def __init__(self, store: GuestStore, link: MigrationLink, fault: Callable[[str, str], None]) -> None:
        self._store, self._link, self._fault = store, link, fault

    def offer(self, host: str, migration: str, guest: GuestSpec) -> DriverData:
        """Create a placeholder guest in NOSTATE on the destination, replacing any stale guest of the server."""
        known = self._store.get(host, guest.uuid)
        if known is not None and known.power_state in _ON:
            raise CannotMigrate(reason="the destination already runs a guest of this server")
        self._write_record(host, guest.uuid, _IncomingState(migration))
        self._store.put(Guest(host, guest, states.NOSTATE, 0, clock.utcnow().isoformat()))
        return {"storage": self._link.shared_storage}

    def check(self, guest: Guest, migration: str, offer: DriverData, block: bool | None) -> Plan:
        """Return the migration plan, or raise CannotMigrate. Hosts share disks if their storage names are equal."""
        shared = bool(self._link.shared_storage) and offer.get("storage") == self._link.shared_storage
        disks = () if shared else _get_local_disk_sizes(guest.spec)
        if guest.power_state not in _ON:
            raise CannotMigrate(reason="the guest is not running")
        if block and shared:
            raise CannotMigrate(reason="block migration cannot be used with shared storage")
        if block is False and disks:
            raise CannotMigrate(reason="the hosts do not share their storage, so local disks need block migration")
        return Plan(migration, guest.spec.memory_mb * _MIB, disks)

    def migrate(self, guest: Guest, plan: Plan) -> Progress:
        """Start the migration or advance it to the current time, and return its progress.

        The injected fault `transfer` simulates a lost network connection.
        """
        host, server = guest.host, guest.spec.uuid
        job = self._read_record(host, server, plan.migration)
        if not isinstance(job, _OutgoingState):
            amounts = Amounts(plan.memory, 0, plan.memory, sum(plan.disks), 0, sum(plan.disks))
            console = tuple(self._store.list_console_lines(host, server))
            memory = _Handover(guest.boots, guest.power_state, guest.started_at, console)
            job = _OutgoingState(plan.migration, clock.utcnow(), amounts, memory)
        if job.mode != "left":
            job = self._advance(guest, job)
            self._write_record(host, server, job)
        if job.mode != "left":
            return Progress(job.phase, job.amounts, job.seconds)
        self._set_power(guest, states.SHUTDOWN)
        return Progress("left", job.amounts, job.seconds, msgspec.to_builtins(job.memory))

    def _advance(self, guest: Guest, job: _OutgoingState) -> _OutgoingState:
        failure = self._find_failure(guest, job)
        if failure is not None and job.mode == "post-copy":
            return replace(job, mode="left", memory=_Handover(guest.boots))
        if failure is not None:
            if guest.power_state == states.POWER_PAUSED:
                self._set_power(guest, job.memory.power_state)
            self._store.set_migration(guest.host, guest.spec.uuid, None)
            raise failure
        seconds = max(job.seconds, clock.age(job.begun))
        amounts = _compute_progress(
            job.amounts, seconds - job.seconds, self._link, running=guest.power_state == states.RUNNING
        )
        return replace(job, amounts=amounts, seconds=seconds, mode=job.mode if amounts.memory_remaining else "left")

    def _find_failure(self, guest: Guest, job: _OutgoingState) -> KilonovaError | None:
        if job.mode == "abort":
            return MigrationAborted()
        if guest.power_state not in _ON or guest.boots != job.memory.boots:
            return GuestFailed(reason="the guest has stopped during its migration")
        try:
            self._fault("transfer", guest.host)
        except KilonovaError:
            return GuestFailed(reason="the connection to the destination is lost")
        return None

    def outgoing(self, host: str) -> dict[str, Phase]:
        """Return the phase of each outgoing migration of the host, by migration id."""
        records = map(_decode, self._store.get_migrations(host).values())
        return {job.migration: job.phase for job in records if isinstance(job, _OutgoingState)}

    def steer(self, guest: Guest, migration: str, how: Intervention) -> None:
        """Abort a migration, switch it to post-copy, or pause its guest. Post-copy also pauses the source guest."""
        job = self._read_record(guest.host, guest.spec.uuid, migration)
        if isinstance(job, _OutgoingState) and job.mode in ("pre-copy", "pause"):
            if how != "abort" and guest.power_state == states.RUNNING:
                self._set_power(guest, states.POWER_PAUSED)
            self._write_record(guest.host, guest.spec.uuid, replace(job, mode=how))

    def land(self, guest: Guest, migration: str, handover: DriverData) -> Guest:
        """Complete a migration by applying the handed-over state to the destination's placeholder guest."""
        host, server = guest.host, guest.spec.uuid
        record = self._read_record(host, server, migration)
        if not isinstance(record, _IncomingState):
            raise GuestNotFound(server=server)
        if not record.landed:
            memory = msgspec.convert(handover, _Handover)
            guest = Guest(host, guest.spec, memory.power_state, memory.boots, memory.started_at or guest.started_at)
            self._store.put(guest)
            for line in memory.console:
                self._store.append_console_line(host, server, line)
            self._write_record(host, server, _IncomingState(migration, landed=True))
        return guest

    def withdraw(self, host: str, server: str, migration: str) -> bool:
        """Clean up after a live migration by removing its stopped guest from a host.

        Returns False if the guest has arrived on this host or is still being sent. A guest that does not belong to this
        migration is left alone.
        """
        record = self._read_record(host, server, migration)
        if record is None:
            return True
        if record.landed if isinstance(record, _IncomingState) else record.mode != "left":
            return False
        guest = self._store.get(host, server)
        if guest is None or guest.power_state not in _ON:
            self._store.remove(host, server, keep_disks=False)
        return True

    def _set_power(self, guest: Guest, power_state: int) -> None:
        self._store.update(dataclasses.replace(guest, power_state=power_state))

    def _read_record(self, host: str, server: str, migration: str) -> _IncomingState | _OutgoingState | None:
        stored = self._store.get_migrations(host).get(server)
        record = None if stored is None else _decode(stored)
        return record if record is not None and record.migration == migration else None

    def _write_record(self, host: str, server: str, record: _IncomingState | _OutgoingState) -> None:
        self._store.set_migration(host, server, msgspec.json.encode(record))


def _get_local_disk_sizes(spec: GuestSpec) -> tuple[int, ...]:
    """Return the sizes of a guest's local disks in bytes."""
    on_volume = any(disk.source == "volume" and disk.boot_index == 0 for disk in spec.disks)
    sizes = (0 if on_volume else max(1, spec.root_gb) * 1024, spec.ephemeral_gb * 1024, spec.swap_mb)
    return tuple(size * _MIB for size in sizes if size)


def _compute_progress(before: Amounts, seconds: float, link: MigrationLink, *, running: bool) -> Amounts:
    """Return the migration's progress after `seconds` more.

    Disks are copied first. A running guest dirties part of the copied memory again.
    """
    sent = int(seconds * link.speed * _MIB) if link.speed else before.disk_remaining + before.memory_remaining
    disk = min(sent, before.disk_remaining)
    clean = max(0.0, 1 - link.dirty_rate / link.speed) if running and link.speed else 1.0
    gained = min(before.memory_remaining, int((sent - disk) * clean))
    copied = int(gained / clean) if clean else sent - disk
    return replace(
        before,
        disk_processed=before.disk_processed + disk,
        disk_remaining=before.disk_remaining - disk,
        memory_processed=min(before.memory_processed + copied, _MAX_BYTES),
        memory_remaining=before.memory_remaining - gained,
    )
