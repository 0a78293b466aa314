"""Driver conformance rules for live migration."""

from __future__ import annotations

from kilonova.bus.guest import GuestSpec
from kilonova.bus.live_migration import Plan, Progress
from kilonova.core import clock, ids, states
from kilonova.virt.conformance.harness import DriverHarness
from kilonova.virt.driver import Lifecycle, need
from kilonova.virt.live_migration import LiveMigration, MigrationAborted


class _PreparedMigration:
    """A live migration from the harness's host to its peer, prepared on the destination but not started."""

    def __init__(self, harness: DriverHarness, spec: GuestSpec) -> None:
        assert harness.peer is not None
        peer, self.peer_host = harness.peer
        self.harness, self.spec, self.id, self.peer_lifecycle = harness, spec, ids.new_uuid(), need(peer, Lifecycle)
        self.source, self.destination = need(harness.driver, LiveMigration), need(peer, LiveMigration)
        description = self.source.describe(harness.host, spec.uuid)
        self.destination.offer(self.peer_host, self.id, spec, description)
        offer = self.destination.offer(self.peer_host, self.id, spec, description)
        self.plan: Plan = self.source.check(harness.host, spec.uuid, self.id, offer, None)

    def wait_until_sent(self) -> Progress:
        deadline = clock.monotonic() + self.harness.patience
        while (progress := self.source.migrate(self.harness.host, self.spec.uuid, self.plan)).phase != "left":
            assert clock.monotonic() < deadline, f"the guest has not left within {self.harness.patience} seconds"
            clock.sleep(0.1)
        return progress

    def finish(self, power_state: int) -> None:
        host, server, disks = self.harness.host, self.spec.uuid, self.spec.disks
        handover = self.wait_until_sent().handover
        assert self.source.outgoing(host)[self.id] == "left"
        assert self.harness.lifecycle.guest(host, server).power_state != states.RUNNING, "it runs on both hosts"
        for _ in range(2):
            assert self.destination.land(self.peer_host, server, self.id, handover).power_state == power_state
            assert self.source.withdraw(host, server, self.id, disks)
        assert not self.destination.withdraw(self.peer_host, server, self.id, disks), (
            "a guest that has arrived is withdrawn"
        )
        assert server not in {guest.server for guest in self.harness.lifecycle.guests(host)}
        assert self.peer_lifecycle.guest(self.peer_host, server).power_state == power_state
        self.peer_lifecycle.remove(self.peer_host, server, disks)

    def roll_back(self) -> None:
        for _ in range(2):
            assert self.destination.withdraw(self.peer_host, self.spec.uuid, self.id, self.spec.disks)
        assert self.spec.uuid not in {guest.server for guest in self.peer_lifecycle.guests(self.peer_host)}
        assert self.harness.lifecycle.guest(self.harness.host, self.spec.uuid).power_state == states.RUNNING
        self.harness.clean(self.spec)


def a_guest_keeps_its_power_state_over_a_live_migration(harness: DriverHarness) -> None:
    """Check that a live migration preserves the guest's power state.

    A guest that was paused only to force completion must run afterwards.
    """
    move = _PreparedMigration(harness, harness.started())
    move.source.migrate(harness.host, move.spec.uuid, move.plan)
    move.source.steer(harness.host, move.spec.uuid, move.id, "pause")
    move.finish(states.RUNNING)
    paused = harness.started()
    harness.lifecycle.power(harness.host, paused.uuid, "paused", 0)
    _PreparedMigration(harness, paused).finish(states.POWER_PAUSED)


def a_withdrawn_offer_leaves_nothing(harness: DriverHarness) -> None:
    """Check that rolling back a prepared live migration leaves no guest on the destination.

    The rollback of a different migration must not affect the prepared guest.
    """
    move = _PreparedMigration(harness, harness.started())
    move.destination.withdraw(move.peer_host, move.spec.uuid, ids.new_uuid(), ())
    assert move.peer_lifecycle.guest(move.peer_host, move.spec.uuid).power_state != states.RUNNING
    move.roll_back()


def after_an_abort_the_guest_runs_on_one_host(harness: DriverHarness) -> None:
    """Check that the guest runs on exactly one host after an abort, even if the abort came too late."""
    move = _PreparedMigration(harness, harness.started())
    move.source.migrate(harness.host, move.spec.uuid, move.plan)
    move.source.steer(harness.host, move.spec.uuid, move.id, "abort")
    try:
        move.wait_until_sent()
    except MigrationAborted:
        assert move.id not in move.source.outgoing(harness.host)
        move.roll_back()
    else:
        move.finish(states.RUNNING)
