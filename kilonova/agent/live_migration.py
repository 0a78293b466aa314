"""The agent's part in live migrations: their commands, each host's queue, steering, the time limit, progress reports.

No thread waits for a migration. Its command looks at it and raises `Unfinished`, and is then called again every second.
The queues are in memory only: after a restart conductors repeat commands and steering, and the driver knows the rest.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

import msgspec

from kilonova.agent.claims import Claims
from kilonova.agent.commands import Command, Result, Unfinished
from kilonova.agent.settings import AgentSettings
from kilonova.bus import live_migration as live
from kilonova.bus.bus import Bus
from kilonova.bus.calls import Event, Events, deliver_events
from kilonova.bus.live_migration import Phase, Plan, Progress, Steering
from kilonova.core import clock
from kilonova.core.context import Context
from kilonova.core.errors import TryAgain, Unavailable
from kilonova.virt.driver import Driver, need, offers
from kilonova.virt.live_migration import Intervention, LiveMigration, MigrationAborted

_REPORT_EACH_S: Final = 5.0
_ABANDONED_S: Final = 120.0
"""A migration loses its place when no command has asked for it for so long. Conductors repeat theirs sooner."""
_GIB: Final = 2**30


@dataclass(slots=True)
class _Place:
    """A migration in its host's queue. Monotonic times; phase: the one that was reported last."""

    asked_at: float
    steering: Steering | None = None
    phase: Phase | None = None
    reported_at: float = 0.0


class LiveMigrations:
    """Safe from any thread. resume: has unfinished commands called again at once."""

    def __init__(self, bus: Bus, settings: AgentSettings, resume: Callable[[], object]) -> None:
        self._bus, self._settings, self._resume = bus, settings, resume
        self._lock = threading.Lock()
        self._queues: dict[str, dict[str, _Place]] = {}  # by host and migration, in the order of arrival

    def commands(self) -> tuple[Command, ...]:
        """Return the commands of `bus.live_migration`."""
        return (
            Command(live.guest_describe, _describe),
            Command(live.guest_offer, _offer, moves_usage=True),
            Command(live.guest_check, _check),
            Command(live.guest_migrate, self._migrate),
            Command(live.guest_land, _land),
            Command(live.guest_withdraw, _withdraw, moves_usage=True),
        )

    def steer(self, _ctx: Context, asked: live.Steer) -> None:
        """The handler of `steer_migration`. Its sender repeats it, so one for an unknown migration is dropped."""
        with self._lock:
            place = self._queues.get(asked.host, {}).get(asked.migration)
            if place is not None and place.steering != "abort":
                place.steering = asked.how
        self._resume()

    def _migrate(self, driver: Driver, _claims: Claims, asked: live.Migrate) -> Result:
        """Return the last `Progress`."""
        try:
            progress = self._look(need(driver, LiveMigration), asked)
        except TryAgain:
            raise
        except Exception:
            self._leave_queue(asked)
            raise
        self._leave_queue(asked)
        return dict(msgspec.to_builtins(progress))

    def _look(self, driver: LiveMigration, asked: live.Migrate) -> Progress:
        """Begin, steer and report a migration. Raises Unfinished until the guest has left."""
        host, server, plan = asked.ticket.host, asked.ticket.server, asked.plan
        begun = driver.outgoing(host)
        place, its_turn = self._place(host, plan.migration, begun)
        place.steering = place.steering or asked.steering
        if plan.migration not in begun and place.steering == "abort":
            raise MigrationAborted
        if place.steering is not None:
            driver.steer(host, server, plan.migration, self._intervention(place.steering))
        progress = driver.migrate(host, server, plan) if its_turn or plan.migration in begun else Progress("queued")
        if progress.phase == "left":
            return progress
        if place.steering is None and 0 < self._time_limit(plan) < progress.seconds:
            place.steering = self._settings.live_migration_timeout_action
        self._report(asked, place, progress)
        raise Unfinished

    def _place(self, host: str, migration: str, begun: Mapping[str, Phase]) -> tuple[_Place, bool]:
        """Return the migration's place, and whether it may begin. Those from before a restart come first."""
        now, limit = clock.monotonic(), self._settings.max_concurrent_live_migrations
        with self._lock:
            queue = self._queues.setdefault(host, {key: _Place(now) for key in begun if begun[key] != "left"})
            place = queue.setdefault(migration, _Place(now))
            place.asked_at = now
            for key in [key for key, other in queue.items() if now - other.asked_at > _ABANDONED_S]:
                del queue[key]
            return place, not limit or list(queue).index(migration) < limit

    def _leave_queue(self, asked: live.Migrate) -> None:
        with self._lock:
            queue = self._queues.get(asked.ticket.host, {})
            queue.pop(asked.plan.migration, None)
        if queue:
            self._resume()

    def _intervention(self, steering: Steering) -> Intervention:
        if steering == "abort":
            return "abort"
        return "post-copy" if self._settings.live_migration_permit_post_copy else "pause"

    def _time_limit(self, plan: Plan) -> float:
        """Seconds, 0 for none. The memory and each disk count as at least 2 GiB."""
        size = sum(max(2.0, one / _GIB) for one in (plan.memory, *plan.disks))
        return self._settings.live_migration_completion_timeout * size

    def _report(self, asked: live.Migrate, place: _Place, progress: Progress) -> None:
        if progress.phase == place.phase and clock.monotonic() - place.reported_at < _REPORT_EACH_S:
            return
        place.phase, place.reported_at = progress.phase, clock.monotonic()
        ticket, migration = asked.ticket, asked.plan.migration
        with suppress(Unavailable):  # the next report replaces it
            if progress.phase == "post-copy":
                event = Event(ticket.database, ticket.server, live.POST_COPY, migration)
                self._bus.cast(deliver_events, Events((event,)))
            self._bus.cast(live.migration_progress, live.ProgressReport(migration, progress))


def _describe(driver: Driver, _claims: Claims, asked: live.Describe) -> Result:
    """What the destination's driver needs for its offer."""
    return need(driver, LiveMigration).describe(asked.ticket.host, asked.ticket.server)


def _offer(driver: Driver, claims: Claims, asked: live.Offer) -> Result:
    """`{offer}`, and `{numa_topology, pci_devices}`, which the guest gets for itself on this host."""
    with claims.made(asked.ticket.host, asked.guest, asked.limits, asked.devices_from) as guest:
        offer = need(driver, LiveMigration).offer(asked.ticket.host, asked.migration, guest, asked.description)
    return {"offer": offer, "numa_topology": guest.numa_topology, "pci_devices": list(guest.pci_devices)}


def _check(driver: Driver, _claims: Claims, asked: live.Check) -> Result:
    """Return the `Plan`."""
    ticket = asked.ticket
    plan = need(driver, LiveMigration).check(ticket.host, ticket.server, asked.migration, asked.offer, asked.block)
    return dict(msgspec.to_builtins(plan))


def _land(driver: Driver, _claims: Claims, asked: live.Land) -> Result:
    """`{power_state}`."""
    guest = need(driver, LiveMigration).land(asked.ticket.host, asked.ticket.server, asked.migration, asked.handover)
    return {"power_state": guest.power_state}


def _withdraw(driver: Driver, _claims: Claims, asked: live.Withdraw) -> Result:
    """`{withdrawn}`: false if the guest is on this host."""
    ticket = asked.ticket
    if not offers(driver, LiveMigration):  # its offer has failed for the same reason
        return {"withdrawn": True}
    return {"withdrawn": need(driver, LiveMigration).withdraw(ticket.host, ticket.server, asked.migration, asked.disks)}
