"""Rules of the conformance suite about snapshots of guests. `conformance` lists them."""

from __future__ import annotations

from kilonova.bus.guest import Image
from kilonova.virt.conformance.harness import Bench, refused
from kilonova.virt.driver import GuestNotFound, GuestUnharmed, Quiescing, Snapshots, need


def a_snapshot_keeps_the_power_state_and_can_be_started(bench: Bench) -> None:
    """Each may be asked for twice."""
    assert bench.empty_image is not None
    spec, snapshots = bench.started(), need(bench.driver, Snapshots)
    for state in ("paused", "running", "suspended", "shutdown"):
        before, image = bench.lifecycle.power(bench.host, spec.uuid, state, 0), bench.empty_image()
        for _ in range(2):
            snapshots.snapshot(bench.host, spec.uuid, image)
        assert bench.lifecycle.guest(bench.host, spec.uuid) == before, f"the guest is no longer {state}"
    bench.clean(spec)
    bench.clean(bench.started(image=Image(image, {"instance_uuid": spec.uuid})))
    image = bench.empty_image()
    assert refused(lambda: snapshots.snapshot(bench.host, spec.uuid, image), GuestNotFound)


def only_a_running_guest_freezes_its_file_systems(bench: Bench) -> None:
    """Each may be asked for twice."""
    spec, quiescing = bench.started(), need(bench.driver, Quiescing)
    for on in (False, True, True, False, False):
        quiescing.quiesce(bench.host, spec.uuid, on)
    bench.lifecycle.power(bench.host, spec.uuid, "shutdown", 0)
    assert refused(lambda: quiescing.quiesce(bench.host, spec.uuid, True), GuestUnharmed)
    quiescing.quiesce(bench.host, spec.uuid, False)
    bench.clean(spec)
    assert refused(lambda: quiescing.quiesce(bench.host, spec.uuid, True), GuestNotFound)
