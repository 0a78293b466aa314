"""Driver conformance rules for live migration."""

from __future__ import annotations

from kilonova.bus.guest import GuestSpec
from kilonova.bus.live_migration import Plan, Progress
from kilonova.core import clock, ids, states
from kilonova.virt.conformance.harness import Bench
from kilonova.virt.driver import Lifecycle, need
from kilonova.virt.live_migration import LiveMigration, MigrationAborted


class _Move:
    """A live migration from the harness's host to its peer, prepared on the destination but not started."""

    def __init__(self, harness: Bench, spec: GuestSpec) -> None:
        assert harness.peer is not None
        peer, self.to = harness.peer
        self.bench, self.spec, self.id, self.there = harness, spec, ids.new_uuid(), need(peer, Lifecycle)
        self.source, self.destination = need(harness.driver, LiveMigration), need(peer, LiveMigration)
        description = self.source.describe(harness.host, spec.uuid)
        self.destination.offer(self.to, self.id, spec, description)
        offer = self.destination.offer(self.to, self.id, spec, description)
        self.plan: Plan = self.source.check(harness.host, spec.uuid, self.id, offer, None)

    def sent(self) -> Progress:
        deadline = clock.monotonic() + self.bench.patience
        while (progress := self.source.migrate(self.bench.host, self.spec.uuid, self.plan)).phase != "left":
            assert clock.monotonic() < deadline, f"the guest has not left within {self.bench.patience} seconds"
            clock.sleep(0.1)
        return progress

    def finish(self, power_state: int) -> None:
        host, server, disks = self.bench.host, self.spec.uuid, self.spec.disks
        handover = self.sent().handover
        assert self.source.outgoing(host)[self.id] == "left"
        assert self.bench.lifecycle.guest(host, server).power_state != states.RUNNING, "it runs on both hosts"
        for _ in range(2):
            assert self.destination.land(self.to, server, self.id, handover).power_state == power_state
            assert self.source.withdraw(host, server, self.id, disks)
        assert not self.destination.withdraw(self.to, server, self.id, disks), "a guest that has arrived is withdrawn"
        assert server not in {guest.server for guest in self.bench.lifecycle.guests(host)}
        assert self.there.guest(self.to, server).power_state == power_state
        self.there.remove(self.to, server, disks)

    def roll_back(self) -> None:
        for _ in range(2):
            assert self.destination.withdraw(self.to, self.spec.uuid, self.id, self.spec.disks)
        assert self.spec.uuid not in {guest.server for guest in self.there.guests(self.to)}
        assert self.bench.lifecycle.guest(self.bench.host, self.spec.uuid).power_state == states.RUNNING
        self.bench.clean(self.spec)


def a_guest_keeps_its_power_state_over_a_live_migration(harness: Bench) -> None:
    """Check that a live migration preserves the guest's power state.

    A guest that was paused only to force completion must run afterwards.
    """
    move = _Move(harness, harness.started())
    move.source.migrate(harness.host, move.spec.uuid, move.plan)
    move.source.steer(harness.host, move.spec.uuid, move.id, "pause")
    move.finish(states.RUNNING)
    paused = harness.started()
    harness.lifecycle.power(harness.host, paused.uuid, "paused", 0)
    _Move(harness, paused).finish(states.POWER_PAUSED)


def a_withdrawn_offer_leaves_nothing(harness: Bench) -> None:
    """Check that rolling back a prepared live migration leaves no guest on the destination.

    The rollback of a different migration must not affect the prepared guest.
    """
    move = _Move(harness, harness.started())
    move.destination.withdraw(move.to, move.spec.uuid, ids.new_uuid(), ())
    assert move.there.guest(move.to, move.spec.uuid).power_state != states.RUNNING
    move.roll_back()


def after_an_abort_the_guest_runs_on_one_host(harness: Bench) -> None:
    """Check that the guest runs on exactly one host after an abort, even if the abort came too late."""
    move = _Move(harness, harness.started())
    move.source.migrate(harness.host, move.spec.uuid, move.plan)
    move.source.steer(harness.host, move.spec.uuid, move.id, "abort")
    try:
        move.sent()
    except MigrationAborted:
        assert move.id not in move.source.outgoing(harness.host)
        move.roll_back()
    else:
        move.finish(states.RUNNING)
