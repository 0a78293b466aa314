"""The agent's side of live migrations: commands, per-host queues, aborts, timeouts and progress reports.

No thread waits for a migration. The command's handler polls the migration, raises `CommandUnfinished`, and is called
again every second.

The queues are only in memory. After an agent restart, conductors resend their commands, and the driver has the
remaining state.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Final

import msgspec

from kilonova.agent.claims import Claims
from kilonova.agent.commands import Command, CommandUnfinished, Result
from kilonova.agent.settings import AgentSettings
from kilonova.bus import live_migration as live
from kilonova.bus.calls import Event, Events, deliver_events
from kilonova.bus.interface import Bus
from kilonova.bus.live_migration import Phase, Plan, Progress, Steering
from kilonova.core import clock
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import TryAgain, Unavailable
from kilonova.virt.driver import Driver, need, offers
from kilonova.virt.live_migration import Intervention, LiveMigration, MigrationAborted

_REPORT_INTERVAL: Final = 5.0
_SHORTEST_POLL_INTERVAL: Final = 0.1
"""Seconds. The interval grows with a migration's age, so that its end is noticed after a twentieth of its time."""
_ABANDON_TIMEOUT: Final = 120.0
"""Seconds without a poll after which a migration is dropped from its queue. Conductors resend commands sooner."""
_GIB: Final = 2**30


@dataclass(slots=True)
class _QueueEntry:
    """A live migration in its source host's queue, with monotonic timestamps and its last reported phase."""

    asked_at: float
    steering: Steering | None = None
    phase: Phase | None = None
    reported_at: float = 0.0


class LiveMigrations:
    """The thread-safe queues and command handlers of an agent's live migrations.

    resume: makes the agent poll its unfinished commands within so many seconds.
    """

    def __init__(self, bus: Bus, settings: AgentSettings, resume: Callable[[float], object]) -> None:
        self._bus, self._settings, self._resume = bus, settings, resume
        self._lock = threading.Lock()
        self._queues: dict[str, dict[str, _QueueEntry]] = {}  # by host and migration, in the order of arrival

    def list_commands(self) -> tuple[Command, ...]:
        """Return the handlers of the commands in `bus.live_migration`."""
        return (
            Command(live.guest_describe, _describe),
            Command(live.guest_offer, _offer, moves_usage=True),
            Command(live.guest_check, _check),
            Command(live.guest_migrate, self._migrate),
            Command(live.guest_land, _land),
            Command(live.guest_withdraw, _withdraw, moves_usage=True),
        )

    def steer(self, _ctx: Context, request: live.ControlLiveMigration) -> None:
        """Handle a request to abort or force-complete a live migration.

        A request for an unknown migration is dropped, because its sender repeats it.
        """
        with self._lock:
            entry = self._queues.get(request.host, {}).get(request.migration)
            if entry is not None and entry.steering != "abort":
                entry.steering = request.how
        self._resume(0)

    def _migrate(self, driver: Driver, _claims: Claims, request: live.Migrate) -> Result:
        """Poll a live migration, and return its final `Progress` once the guest has left the source host."""
        try:
            progress = self._poll(need(driver, LiveMigration), request)
        except TryAgain:
            raise
        except Exception:
            self._leave_queue(request)
            raise
        self._leave_queue(request)
        return dict(msgspec.to_builtins(progress))

    def _poll(self, driver: LiveMigration, request: live.Migrate) -> Progress:
        """Start or poll a migration, apply any abort or force-complete, and report its progress.

        Raises CommandUnfinished until the guest has left the source.
        """
        host, server, plan = request.ticket.host, request.ticket.server, request.plan
        begun = driver.outgoing(host)
        entry, may_start = self._enqueue(host, plan.migration, begun)
        entry.steering = entry.steering or request.steering
        if plan.migration not in begun and entry.steering == "abort":
            raise MigrationAborted
        if entry.steering is not None:
            driver.steer(host, server, plan.migration, self._choose_intervention(entry.steering))
        progress = driver.migrate(host, server, plan) if may_start or plan.migration in begun else Progress("queued")
        if progress.phase == "left":
            return progress
        if entry.steering is None and 0 < self._compute_timeout(plan) < progress.seconds:
            entry.steering = self._settings.live_migration_timeout_action
        self._report(request, entry, progress)
        if progress.phase != "queued":
            self._resume(max(_SHORTEST_POLL_INTERVAL, progress.seconds / 20))
        raise CommandUnfinished

    def _enqueue(self, host: str, migration: str, begun: Mapping[str, Phase]) -> tuple[_QueueEntry, bool]:
        """Add a live migration to its host's queue; return its entry, and whether the concurrency limit lets it run.

        begun: the phase of each migration that the driver has already started. After an agent restart, these go first.
        """
        now, limit = clock.monotonic(), self._settings.max_concurrent_live_migrations
        with self._lock:
            queue = self._queues.setdefault(host, {key: _QueueEntry(now) for key in begun if begun[key] != "left"})
            entry = queue.setdefault(migration, _QueueEntry(now))
            entry.asked_at = now
            for key in [key for key, other in queue.items() if now - other.asked_at > _ABANDON_TIMEOUT]:
                del queue[key]
            return entry, not limit or list(queue).index(migration) < limit

    def _leave_queue(self, request: live.Migrate) -> None:
        with self._lock:
            queue = self._queues.get(request.ticket.host, {})
            queue.pop(request.plan.migration, None)
        if queue:
            self._resume(0)

    def _choose_intervention(self, steering: Steering) -> Intervention:
        if steering == "abort":
            return "abort"
        return "post-copy" if self._settings.live_migration_permit_post_copy else "pause"

    def _compute_timeout(self, plan: Plan) -> float:
        """Return the completion timeout in seconds, or 0 for none. Memory and each disk count as at least 2 GiB."""
        size = sum(max(2.0, size_bytes / _GIB) for size_bytes in (plan.memory, *plan.disks))
        return self._settings.live_migration_completion_timeout * size

    def _report(self, request: live.Migrate, entry: _QueueEntry, progress: Progress) -> None:
        if progress.phase == entry.phase and clock.monotonic() - entry.reported_at < _REPORT_INTERVAL:
            return
        entry.phase, entry.reported_at = progress.phase, clock.monotonic()
        ticket, migration = request.ticket, request.plan.migration
        with suppress(Unavailable):  # the next report replaces it
            if progress.phase == "post-copy":
                event = Event(ticket.database, ticket.server, live.POST_COPY, migration)
                self._bus.cast(deliver_events, Events((event,)))
            self._bus.cast(live.migration_progress, live.ProgressReport(migration, progress))


def _describe(driver: Driver, _claims: Claims, request: live.Describe) -> Result:
    """Return the source's description of the guest, from which the destination prepares the migration."""
    return need(driver, LiveMigration).describe(request.ticket.host, request.ticket.server)


def _offer(driver: Driver, claims: Claims, request: live.PreLiveMigration) -> Result:
    """Claim resources on a live migration's destination host, and prepare that host to receive the guest.

    Returns `offer` (the driver's data for the source host), `numa_topology` and `pci_devices`.
    """
    with claims.claim(request.ticket.host, request.guest, request.limits, request.devices_from) as guest:
        offer = need(driver, LiveMigration).offer(request.ticket.host, request.migration, guest, request.description)
    return {"offer": offer, "numa_topology": guest.numa_topology, "pci_devices": list(guest.pci_devices)}


def _check(driver: Driver, _claims: Claims, request: live.Check) -> Result:
    """Check on the source host that the prepared destination can take the guest; return the migration `Plan`."""
    ticket = request.ticket
    plan = need(driver, LiveMigration).check(
        ticket.host, ticket.server, request.migration, request.offer, request.block
    )
    return dict(msgspec.to_builtins(plan))


def _land(driver: Driver, _claims: Claims, request: live.PostLiveMigrationAtDestination) -> Result:
    """Complete the migration on the destination, and return the guest's `power_state`."""
    guest = need(driver, LiveMigration).land(
        request.ticket.host, request.ticket.server, request.migration, request.handover
    )
    return {"power_state": guest.power_state}


def _withdraw(driver: Driver, _claims: Claims, request: live.CleanupLiveMigration) -> Result:
    """Clean up after a live migration on this host. The result's `withdrawn` is false if the guest runs here."""
    ticket = request.ticket
    if not offers(driver, LiveMigration):  # its offer has failed for the same reason
        return {"withdrawn": True}
    return {
        "withdrawn": need(driver, LiveMigration).withdraw(ticket.host, ticket.server, request.migration, request.disks)
    }
