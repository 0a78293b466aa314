"""Driver conformance rules for guest snapshots and quiescing."""

from __future__ import annotations

from kilonova.bus.guest import Image
from kilonova.virt.conformance.harness import DriverHarness, raises
from kilonova.virt.driver import GuestNotFound, GuestUnharmed, Quiescing, Snapshots, need


def a_snapshot_keeps_the_power_state_and_can_be_started(harness: DriverHarness) -> None:
    """Check that a snapshot can be repeated, preserves the power state, and yields a bootable image."""
    assert harness.empty_image is not None
    spec, snapshots = harness.started(), need(harness.driver, Snapshots)
    for state in ("paused", "running", "suspended", "shutdown"):
        before, image = harness.lifecycle.power(harness.host, spec.uuid, state, 0), harness.empty_image()
        for _ in range(2):
            snapshots.snapshot(harness.host, spec.uuid, image)
        assert harness.lifecycle.guest(harness.host, spec.uuid) == before, f"the guest is no longer {state}"
    harness.clean(spec)
    harness.clean(harness.started(image=Image(image, {"instance_uuid": spec.uuid})))
    image = harness.empty_image()
    assert raises(lambda: snapshots.snapshot(harness.host, spec.uuid, image), GuestNotFound)


def only_a_running_guest_freezes_its_file_systems(harness: DriverHarness) -> None:
    """Check that quiescing is idempotent, and that a stopped guest cannot be quiesced."""
    spec, quiescing = harness.started(), need(harness.driver, Quiescing)
    for on in (False, True, True, False, False):
        quiescing.quiesce(harness.host, spec.uuid, on)
    harness.lifecycle.power(harness.host, spec.uuid, "shutdown", 0)
    assert raises(lambda: quiescing.quiesce(harness.host, spec.uuid, True), GuestUnharmed)
    quiescing.quiesce(harness.host, spec.uuid, False)
    harness.clean(spec)
    assert raises(lambda: quiescing.quiesce(harness.host, spec.uuid, True), GuestNotFound)
