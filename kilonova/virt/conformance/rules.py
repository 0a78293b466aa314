"""The conformance rules for inventory, lifecycle and devices, and the list of all rules."""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import Any, Final

import msgspec
import os_traits

from kilonova.core import clock, ids, states
from kilonova.core.concurrency import threads
from kilonova.virt.conformance import cold_migration, consoles, live_migration, running_guests, snapshots
from kilonova.virt.conformance.harness import DriverHarness, Rule
from kilonova.virt.cpu_statistics import CpuStatistics
from kilonova.virt.driver import (
    ColdMigration,
    Console,
    CrashDumps,
    Device,
    Devices,
    GuestDiagnostics,
    GuestNotFound,
    GuestNotRunning,
    GuestState,
    GuestUnharmed,
    Health,
    HostUnknown,
    ImageCache,
    Inventory,
    Lifecycle,
    Passwords,
    Pinning,
    PowerTarget,
    Quiescing,
    RemoteConsoles,
    Rescue,
    Shares,
    Snapshots,
    VolumeExtend,
    VolumeSnapshots,
    VolumeSwap,
    Watch,
    need,
    silent_hosts,
)
from kilonova.virt.live_migration import LiveMigration

_rules: list[Rule] = []


def _rule(
    protocol: Callable[..., Any], *needs: str
) -> Callable[[Callable[[DriverHarness], None]], Callable[[DriverHarness], None]]:
    def add(run: Callable[[DriverHarness], None]) -> Callable[[DriverHarness], None]:
        _rules.append(Rule(run.__name__, protocol, needs, run))
        return run

    return add


def _assert_raises(error: type[Exception], call: Callable[[], object]) -> None:
    try:
        call()
    except error:
        return
    raise AssertionError(f"{error.__name__} was not raised")


# -- inventory -------------------------------------------------------------------------------------------------------


@_rule(Inventory)
def hosts_have_a_lasting_identity_and_a_size(harness: DriverHarness) -> None:
    inventory = need(harness.driver, Inventory)
    assert harness.host in inventory.hosts()
    assert list(inventory.hosts()) == list(inventory.hosts())
    identity, state = inventory.identity(harness.host), inventory.state(harness.host)
    assert identity == inventory.identity(harness.host)
    assert identity.host == harness.host
    assert ids.is_uuid_like(identity.uuid)
    assert min(state.vcpus, state.memory_mb, state.local_gb) > 0


@_rule(Inventory)
def a_host_that_is_not_served_is_unknown(harness: DriverHarness) -> None:
    inventory, lifecycle = need(harness.driver, Inventory), harness.lifecycle
    for call in (inventory.identity, inventory.state, inventory.connector, lifecycle.guests):
        _assert_raises(HostUnknown, lambda call=call: call("no-such-host"))  # type: ignore[misc]


@_rule(Inventory)
def a_connector_names_its_host(harness: DriverHarness) -> None:
    assert need(harness.driver, Inventory).connector(harness.host)["host"] == harness.host


@_rule(Inventory)
def traits_are_standard_traits(harness: DriverHarness) -> None:
    known = set(os_traits.get_traits())
    assert harness.driver.capabilities() <= {name for name in known if name.startswith("COMPUTE_")}
    assert set(need(harness.driver, Inventory).state(harness.host).traits) <= known


@_rule(Inventory)
def usage_counts_guests(harness: DriverHarness) -> None:
    inventory = need(harness.driver, Inventory)

    def get_usage() -> tuple[int, int]:
        used = inventory.usage([harness.host]).get(harness.host)
        return (used.guests, used.vcpus) if used else (0, 0)

    guests, vcpus = get_usage()
    spec = harness.started()
    assert get_usage() == (guests + 1, vcpus + spec.vcpus)
    harness.clean(spec)
    assert get_usage() == (guests, vcpus)


# -- lifecycle -------------------------------------------------------------------------------------------------------


@_rule(Lifecycle)
def a_start_repeated_changes_nothing(harness: DriverHarness) -> None:
    spec = harness.started()
    assert harness.lifecycle.start(harness.host, spec) == harness.lifecycle.guest(harness.host, spec.uuid)
    assert [guest.server for guest in harness.lifecycle.guests(harness.host)].count(spec.uuid) == 1
    harness.clean(spec)


@_rule(Lifecycle)
def a_guest_started_paused_waits_until_it_may_run(harness: DriverHarness) -> None:
    spec = harness.guest()
    assert harness.lifecycle.start(harness.host, spec, paused=True).power_state == states.POWER_PAUSED
    assert harness.lifecycle.start(harness.host, spec, paused=True).power_state == states.POWER_PAUSED
    assert harness.lifecycle.power(harness.host, spec.uuid, "running", 60).power_state == states.RUNNING
    harness.clean(spec)


@_rule(Lifecycle)
def a_guest_reaches_every_power_state_twice(harness: DriverHarness) -> None:
    spec = harness.started()
    targets: tuple[tuple[PowerTarget, int], ...] = (
        ("paused", states.POWER_PAUSED),
        ("running", states.RUNNING),
        ("suspended", states.POWER_SUSPENDED),
        ("running", states.RUNNING),
        ("reboot-soft", states.RUNNING),
        ("shutdown", states.SHUTDOWN),
        ("running", states.RUNNING),
    )
    for target, number in targets:
        for _ in range(2):
            assert harness.lifecycle.power(harness.host, spec.uuid, target, int(harness.patience)).power_state == number
        assert harness.lifecycle.guest(harness.host, spec.uuid).power_state == number
    harness.clean(spec)


@_rule(Lifecycle)
def a_guest_that_is_off_starts_from_its_spec_and_does_not_pause(harness: DriverHarness) -> None:
    spec = harness.started()
    assert harness.lifecycle.power(harness.host, spec.uuid, "shutdown", 0).power_state == states.SHUTDOWN
    _assert_raises(GuestNotRunning, lambda: harness.lifecycle.power(harness.host, spec.uuid, "paused", 60))
    assert harness.lifecycle.guest(harness.host, spec.uuid).power_state == states.SHUTDOWN
    assert harness.lifecycle.start(harness.host, spec).power_state == states.RUNNING
    harness.clean(spec)


@_rule(Lifecycle)
def a_removed_guest_whose_disks_were_kept_starts_again(harness: DriverHarness) -> None:
    spec = harness.started()
    for _ in range(2):
        harness.lifecycle.remove(harness.host, spec.uuid, spec.disks, keep="all")
    _assert_raises(GuestNotFound, lambda: harness.lifecycle.guest(harness.host, spec.uuid))
    assert harness.lifecycle.start(harness.host, spec).power_state == states.RUNNING
    harness.clean(spec)


@_rule(Lifecycle)
def a_guest_gets_a_new_root_disk_and_keeps_its_ephemeral_ones(harness: DriverHarness) -> None:
    spec = harness.started()
    for _ in range(2):
        harness.lifecycle.remove(harness.host, spec.uuid, spec.disks, keep="ephemeral")
    assert harness.lifecycle.start(harness.host, spec).power_state == states.RUNNING
    harness.clean(spec)


@_rule(Lifecycle)
def removing_what_is_not_there_is_done(harness: DriverHarness) -> None:
    spec = harness.started()
    for _ in range(2):
        harness.clean(spec)
    harness.lifecycle.remove(harness.host, ids.new_uuid(), ())


@_rule(Lifecycle)
def a_guest_that_is_not_there_is_not_found(harness: DriverHarness) -> None:
    unknown_server = ids.new_uuid()
    _assert_raises(GuestNotFound, lambda: harness.lifecycle.guest(harness.host, unknown_server))
    _assert_raises(GuestNotFound, lambda: harness.lifecycle.power(harness.host, unknown_server, "running", 60))


@_rule(Lifecycle)
def a_removal_does_not_wait_for_a_start(harness: DriverHarness) -> None:
    """Check that the driver's `remove` does not block on a concurrent `start` of the same guest.

    The start may fail. A second `remove` after the start has ended, as the compute agent sends it, must leave nothing
    of the guest behind.
    """
    spec, outcome = harness.guest(), list[object]()

    def start() -> None:
        try:
            outcome.append(harness.lifecycle.start(harness.host, spec))
        except Exception as error:
            outcome.append(error)

    starting = threads.start("conformance", start)
    harness.lifecycle.remove(harness.host, spec.uuid, spec.disks)
    starting.join(harness.patience)
    assert outcome, f"the start did not end within {harness.patience} seconds"
    harness.clean(spec)


@_rule(Lifecycle, "reopen")
def guests_outlive_their_agent(harness: DriverHarness) -> None:
    spec = harness.started()
    assert harness.reopen is not None
    second = harness.reopen()
    assert need(second, Lifecycle).guest(harness.host, spec.uuid).power_state == states.RUNNING
    need(second, Lifecycle).remove(harness.host, spec.uuid, spec.disks)
    second.close()


@_rule(Pinning, "pinned")
def guests_hold_what_their_spec_names_until_they_are_removed(harness: DriverHarness) -> None:
    spec, pinning = harness.pinned, need(harness.driver, Pinning)
    assert spec is not None
    harness.lifecycle.start(harness.host, spec)
    result = {held.server: held for held in pinning.held([harness.host])[harness.host]}[spec.uuid]
    assert (result.numa_topology, result.pci_devices) == (spec.numa_topology, spec.pci_devices)
    harness.clean(spec)
    assert spec.uuid not in {held.server for held in pinning.held([harness.host]).get(harness.host, ())}


# -- devices, rescue, console ----------------------------------------------------------------------------------------


@_rule(Devices, "disk")
def disks_are_attached_and_detached_once(harness: DriverHarness) -> None:
    assert harness.disk is not None
    _check_attach_and_detach(harness, harness.disk)


@_rule(VolumeExtend, "disk")
def an_attached_disk_grows(harness: DriverHarness) -> None:
    assert harness.disk is not None
    spec, larger = harness.started(), msgspec.structs.replace(harness.disk, size=(harness.disk.size or 1) + 1)
    _assert_raises(GuestUnharmed, lambda: need(harness.driver, VolumeExtend).grow(harness.host, spec.uuid, larger))
    need(harness.driver, Devices).attach(harness.host, spec.uuid, harness.disk)
    for state in ("running", "shutdown"):
        harness.lifecycle.power(harness.host, spec.uuid, state, 0)
        for _ in range(2):
            need(harness.driver, VolumeExtend).grow(harness.host, spec.uuid, larger)
    harness.clean(spec)
    _assert_raises(GuestNotFound, lambda: need(harness.driver, VolumeExtend).grow(harness.host, spec.uuid, larger))


@_rule(VolumeSwap, "disk", "moved_disk")
def a_disk_is_replaced_by_another_one(harness: DriverHarness) -> None:
    assert harness.disk is not None
    assert harness.moved_disk is not None
    old, new, spec = harness.disk, harness.moved_disk, harness.started()
    _assert_raises(GuestUnharmed, lambda: need(harness.driver, VolumeSwap).swap(harness.host, spec.uuid, old, new))
    need(harness.driver, Devices).attach(harness.host, spec.uuid, old)
    for _ in range(2):
        need(harness.driver, VolumeSwap).swap(harness.host, spec.uuid, old, new)
    harness.clean(spec)


@_rule(Devices, "vif")
def interfaces_are_attached_and_detached_once(harness: DriverHarness) -> None:
    assert harness.vif is not None
    _check_attach_and_detach(harness, harness.vif)


def _check_attach_and_detach(harness: DriverHarness, device: Device) -> None:
    spec, devices = harness.started(), need(harness.driver, Devices)
    for state in ("running", "shutdown"):
        harness.lifecycle.power(harness.host, spec.uuid, state, 0)
        for _ in range(2):
            devices.attach(harness.host, spec.uuid, device)
        for _ in range(2):
            devices.detach(harness.host, spec.uuid, device, int(harness.patience))
    harness.clean(spec)
    _assert_raises(GuestNotFound, lambda: devices.attach(harness.host, spec.uuid, device))
    _assert_raises(GuestNotFound, lambda: devices.detach(harness.host, spec.uuid, device, 1))


@_rule(Shares, "share")
def shares_are_mounted_before_the_start_and_unmounted_after_the_end(harness: DriverHarness) -> None:
    spec, shares, share = harness.guest(), need(harness.driver, Shares), harness.share
    assert share is not None
    for _ in range(2):
        shares.mount(harness.host, spec.uuid, share)
    spec = msgspec.structs.replace(spec, shares=(share,))
    assert harness.lifecycle.start(harness.host, spec).power_state == states.RUNNING
    _assert_raises(GuestUnharmed, lambda: shares.unmount(harness.host, spec.uuid, share))
    harness.lifecycle.power(harness.host, spec.uuid, "shutdown", 0)
    for _ in range(2):
        shares.unmount(harness.host, spec.uuid, share)
    harness.clean(spec)
    shares.unmount(harness.host, spec.uuid, share)


@_rule(Rescue, "rescue_image")
def a_guest_is_rescued_and_comes_back(harness: DriverHarness) -> None:
    spec, rescue, image = harness.started(), need(harness.driver, Rescue), harness.rescue_image
    assert image is not None
    for _ in range(2):
        assert rescue.rescue(harness.host, spec, image, None, None).power_state == states.RUNNING
    for _ in range(2):
        assert rescue.unrescue(harness.host, spec).power_state == states.RUNNING
    harness.lifecycle.power(harness.host, spec.uuid, "shutdown", 0)
    assert rescue.rescue(harness.host, spec, image, "disk", "virtio").power_state == states.RUNNING
    harness.clean(spec)
    _assert_raises(GuestNotFound, lambda: rescue.unrescue(harness.host, spec))


@_rule(VolumeSnapshots, "disk")
def snapshots_of_a_volume_are_taken_and_merged(harness: DriverHarness) -> None:
    assert harness.disk is not None
    spec, snapshots, volume = harness.started(), need(harness.driver, VolumeSnapshots), str(harness.disk.volume_id)
    _assert_raises(GuestUnharmed, lambda: snapshots.take_snapshot(harness.host, spec.uuid, volume, "volume.1"))
    need(harness.driver, Devices).attach(harness.host, spec.uuid, harness.disk)
    for _ in range(2):
        snapshots.take_snapshot(harness.host, spec.uuid, volume, "volume.1")
    for _ in range(2):
        snapshots.merge_snapshot(harness.host, spec.uuid, volume, "volume.1", "volume")
    snapshots.merge_snapshot(harness.host, spec.uuid, volume, None, None)
    harness.clean(spec)
    _assert_raises(GuestNotFound, lambda: snapshots.take_snapshot(harness.host, spec.uuid, volume, "volume.1"))
    _assert_raises(GuestNotFound, lambda: snapshots.merge_snapshot(harness.host, spec.uuid, volume, None, None))


@_rule(ImageCache, "rescue_image")
def a_cached_image_stays_on_its_host(harness: DriverHarness) -> None:
    assert harness.rescue_image is not None
    cache, image = need(harness.driver, ImageCache), harness.rescue_image.id
    for _ in range(2):
        cache.cache_image(harness.host, image)
        assert list(cache.cached_images(harness.host)).count(image) == 1


@_rule(Console)
def the_console_has_what_the_guest_wrote(harness: DriverHarness) -> None:
    spec, console = harness.started(), need(harness.driver, Console)
    deadline = clock.monotonic() + harness.patience
    while not console.console_output(harness.host, spec.uuid) and clock.monotonic() < deadline:
        clock.sleep(0.1)
    assert console.console_output(harness.host, spec.uuid), f"nothing on the console within {harness.patience} seconds"
    harness.clean(spec)
    _assert_raises(GuestNotFound, lambda: console.console_output(harness.host, spec.uuid))


@_rule(GuestDiagnostics)
def diagnostics_describe_a_running_guest(harness: DriverHarness) -> None:
    spec, source = harness.started(), need(harness.driver, GuestDiagnostics)
    result = source.diagnostics(harness.host, spec.uuid)
    assert result.power_state == states.RUNNING
    assert result.driver in ("libvirt", "ironic", "vmwareapi", "hyperv", "xenapi"), "clients refuse other names"
    assert (len(result.cpus), result.config_drive) == (spec.vcpus, spec.config_drive)
    assert {nic.mac_address for nic in result.nics} == {vif.mac for vif in spec.vifs}
    harness.clean(spec)
    _assert_raises(GuestNotFound, lambda: source.diagnostics(harness.host, spec.uuid))


@_rule(Watch, "shut_down")
def a_guest_that_shuts_down_by_itself_is_told_of(harness: DriverHarness) -> None:
    events, received = list[tuple[str, GuestState]](), threading.Event()

    def changed(host: str, guest: GuestState, reason: str) -> None:
        if reason:
            events.append((host, guest))
            received.set()

    need(harness.driver, Watch).watch(changed)
    spec = harness.started()
    assert harness.shut_down is not None
    harness.shut_down(spec.uuid)
    assert received.wait(harness.patience), f"nothing was told within {harness.patience} seconds"
    assert (events[0][0], events[0][1].server, events[0][1].power_state) == (harness.host, spec.uuid, states.SHUTDOWN)
    assert harness.lifecycle.guest(harness.host, spec.uuid).power_state == states.SHUTDOWN
    harness.clean(spec)


@_rule(Health)
def a_host_that_answers_is_not_silent(harness: DriverHarness) -> None:
    harness.lifecycle.guests(harness.host)
    assert harness.host not in silent_hosts(harness.driver)


@_rule(CpuStatistics)
def cpu_times_grow(harness: DriverHarness) -> None:
    statistics = need(harness.driver, CpuStatistics)
    before = statistics.cpu_times([harness.host])[harness.host]
    clock.sleep(0.05)  # several ticks of a kernel's clock
    after = statistics.cpu_times([harness.host])[harness.host]
    grown = (after.user - before.user, after.kernel - before.kernel, after.idle - before.idle)
    assert min(grown) >= 0, "CPU times do not start again at each call"
    assert sum(grown) + after.iowait - before.iowait >= 10**7, "CPU times are in nanoseconds"
    assert 0 <= after.frequency < 100_000, "the frequency is in MHz"
    _assert_raises(HostUnknown, lambda: statistics.cpu_times(["no-such-host"]))


_rule(Snapshots, "empty_image")(snapshots.a_snapshot_keeps_the_power_state_and_can_be_started)
_rule(Quiescing)(snapshots.only_a_running_guest_freezes_its_file_systems)
_rule(ColdMigration)(cold_migration.a_guest_goes_back_to_its_original)
_rule(ColdMigration)(cold_migration.a_copy_outlives_its_original)
_rule(Passwords)(running_guests.only_a_running_guest_changes_its_password)
_rule(CrashDumps)(running_guests.only_a_running_guest_writes_a_crash_dump)
_rule(RemoteConsoles)(consoles.a_running_guest_has_a_console_that_listens)
_rule(LiveMigration, "peer")(live_migration.a_guest_keeps_its_power_state_over_a_live_migration)
_rule(LiveMigration, "peer")(live_migration.a_withdrawn_offer_leaves_nothing)
_rule(LiveMigration, "peer")(live_migration.after_an_abort_the_guest_runs_on_one_host)

RULES: Final = tuple(_rules)
