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
from kilonova.virt.conformance.harness import Bench, Rule
from kilonova.virt.driver import (
    Console,
    CrashDumps,
    Device,
    Devices,
    Growing,
    GuestNotFound,
    GuestNotRunning,
    GuestState,
    GuestUnharmed,
    Health,
    HostUnknown,
    ImageCache,
    Insight,
    Inventory,
    Lifecycle,
    Moving,
    Passwords,
    Pinning,
    PowerTarget,
    Quiescing,
    RemoteConsoles,
    Rescue,
    Shares,
    Snapshots,
    Swapping,
    VolumeSnapshots,
    Watch,
    need,
    silent_hosts,
)
from kilonova.virt.live_migration import LiveMigration

_rules: list[Rule] = []


def _rule(protocol: Callable[..., Any], *needs: str) -> Callable[[Callable[[Bench], None]], Callable[[Bench], None]]:
    def add(run: Callable[[Bench], None]) -> Callable[[Bench], None]:
        _rules.append(Rule(run.__name__, protocol, needs, run))
        return run

    return add


def _refuses(error: type[Exception], call: Callable[[], object]) -> None:
    try:
        call()
    except error:
        return
    raise AssertionError(f"{error.__name__} was not raised")


# -- inventory -------------------------------------------------------------------------------------------------------


@_rule(Inventory)
def hosts_have_a_lasting_identity_and_a_size(bench: Bench) -> None:
    inventory = need(bench.driver, Inventory)
    assert bench.host in inventory.hosts()
    assert list(inventory.hosts()) == list(inventory.hosts())
    identity, state = inventory.identity(bench.host), inventory.state(bench.host)
    assert identity == inventory.identity(bench.host)
    assert identity.host == bench.host
    assert ids.is_uuid_like(identity.uuid)
    assert min(state.vcpus, state.memory_mb, state.local_gb) > 0


@_rule(Inventory)
def a_host_that_is_not_served_is_unknown(bench: Bench) -> None:
    inventory, lifecycle = need(bench.driver, Inventory), bench.lifecycle
    for call in (inventory.identity, inventory.state, inventory.connector, lifecycle.guests):
        _refuses(HostUnknown, lambda call=call: call("no-such-host"))  # type: ignore[misc]


@_rule(Inventory)
def a_connector_names_its_host(bench: Bench) -> None:
    assert need(bench.driver, Inventory).connector(bench.host)["host"] == bench.host


@_rule(Inventory)
def traits_are_standard_traits(bench: Bench) -> None:
    known = set(os_traits.get_traits())
    assert bench.driver.capabilities() <= {name for name in known if name.startswith("COMPUTE_")}
    assert set(need(bench.driver, Inventory).state(bench.host).traits) <= known


@_rule(Inventory)
def usage_counts_guests(bench: Bench) -> None:
    inventory = need(bench.driver, Inventory)

    def counted() -> tuple[int, int]:
        used = inventory.usage([bench.host]).get(bench.host)
        return (used.guests, used.vcpus) if used else (0, 0)

    guests, vcpus = counted()
    spec = bench.started()
    assert counted() == (guests + 1, vcpus + spec.vcpus)
    bench.clean(spec)
    assert counted() == (guests, vcpus)


# -- lifecycle -------------------------------------------------------------------------------------------------------


@_rule(Lifecycle)
def a_start_repeated_changes_nothing(bench: Bench) -> None:
    spec = bench.started()
    assert bench.lifecycle.start(bench.host, spec) == bench.lifecycle.guest(bench.host, spec.uuid)
    assert [guest.server for guest in bench.lifecycle.guests(bench.host)].count(spec.uuid) == 1
    bench.clean(spec)


@_rule(Lifecycle)
def a_guest_started_paused_waits_until_it_may_run(bench: Bench) -> None:
    spec = bench.guest()
    assert bench.lifecycle.start(bench.host, spec, paused=True).power_state == states.POWER_PAUSED
    assert bench.lifecycle.start(bench.host, spec, paused=True).power_state == states.POWER_PAUSED
    assert bench.lifecycle.power(bench.host, spec.uuid, "running", 60).power_state == states.RUNNING
    bench.clean(spec)


@_rule(Lifecycle)
def a_guest_reaches_every_power_state_twice(bench: Bench) -> None:
    spec = bench.started()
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
            assert bench.lifecycle.power(bench.host, spec.uuid, target, int(bench.patience)).power_state == number
        assert bench.lifecycle.guest(bench.host, spec.uuid).power_state == number
    bench.clean(spec)


@_rule(Lifecycle)
def a_guest_that_is_off_starts_from_its_spec_and_does_not_pause(bench: Bench) -> None:
    spec = bench.started()
    assert bench.lifecycle.power(bench.host, spec.uuid, "shutdown", 0).power_state == states.SHUTDOWN
    _refuses(GuestNotRunning, lambda: bench.lifecycle.power(bench.host, spec.uuid, "paused", 60))
    assert bench.lifecycle.guest(bench.host, spec.uuid).power_state == states.SHUTDOWN
    assert bench.lifecycle.start(bench.host, spec).power_state == states.RUNNING
    bench.clean(spec)


@_rule(Lifecycle)
def a_removed_guest_whose_disks_were_kept_starts_again(bench: Bench) -> None:
    spec = bench.started()
    for _ in range(2):
        bench.lifecycle.remove(bench.host, spec.uuid, spec.disks, keep="all")
    _refuses(GuestNotFound, lambda: bench.lifecycle.guest(bench.host, spec.uuid))
    assert bench.lifecycle.start(bench.host, spec).power_state == states.RUNNING
    bench.clean(spec)


@_rule(Lifecycle)
def a_guest_gets_a_new_root_disk_and_keeps_its_ephemeral_ones(bench: Bench) -> None:
    spec = bench.started()
    for _ in range(2):
        bench.lifecycle.remove(bench.host, spec.uuid, spec.disks, keep="ephemeral")
    assert bench.lifecycle.start(bench.host, spec).power_state == states.RUNNING
    bench.clean(spec)


@_rule(Lifecycle)
def removing_what_is_not_there_is_done(bench: Bench) -> None:
    spec = bench.started()
    for _ in range(2):
        bench.clean(spec)
    bench.lifecycle.remove(bench.host, ids.new_uuid(), ())


@_rule(Lifecycle)
def a_guest_that_is_not_there_is_not_found(bench: Bench) -> None:
    nobody = ids.new_uuid()
    _refuses(GuestNotFound, lambda: bench.lifecycle.guest(bench.host, nobody))
    _refuses(GuestNotFound, lambda: bench.lifecycle.power(bench.host, nobody, "running", 60))


@_rule(Lifecycle)
def a_removal_does_not_wait_for_a_start(bench: Bench) -> None:
    """The start may fail then. The agent repeats the removal when it has ended, and nothing is left."""
    spec, outcome = bench.guest(), list[object]()

    def start() -> None:
        try:
            outcome.append(bench.lifecycle.start(bench.host, spec))
        except Exception as error:
            outcome.append(error)

    starting = threads.start("conformance", start)
    bench.lifecycle.remove(bench.host, spec.uuid, spec.disks)
    starting.join(bench.patience)
    assert outcome, f"the start did not end within {bench.patience} seconds"
    bench.clean(spec)


@_rule(Lifecycle, "reopen")
def guests_outlive_their_agent(bench: Bench) -> None:
    spec = bench.started()
    assert bench.reopen is not None
    second = bench.reopen()
    assert need(second, Lifecycle).guest(bench.host, spec.uuid).power_state == states.RUNNING
    need(second, Lifecycle).remove(bench.host, spec.uuid, spec.disks)
    second.close()


@_rule(Pinning, "pinned")
def guests_hold_what_their_spec_names_until_they_are_removed(bench: Bench) -> None:
    spec, pinning = bench.pinned, need(bench.driver, Pinning)
    assert spec is not None
    bench.lifecycle.start(bench.host, spec)
    found = {held.server: held for held in pinning.held([bench.host])[bench.host]}[spec.uuid]
    assert (found.numa_topology, found.pci_devices) == (spec.numa_topology, spec.pci_devices)
    bench.clean(spec)
    assert spec.uuid not in {held.server for held in pinning.held([bench.host]).get(bench.host, ())}


# -- devices, rescue, console ----------------------------------------------------------------------------------------


@_rule(Devices, "disk")
def disks_are_attached_and_detached_once(bench: Bench) -> None:
    assert bench.disk is not None
    _attached_and_detached(bench, bench.disk)


@_rule(Growing, "disk")
def an_attached_disk_grows(bench: Bench) -> None:
    assert bench.disk is not None
    spec, larger = bench.started(), msgspec.structs.replace(bench.disk, size=(bench.disk.size or 1) + 1)
    _refuses(GuestUnharmed, lambda: need(bench.driver, Growing).grow(bench.host, spec.uuid, larger))
    need(bench.driver, Devices).attach(bench.host, spec.uuid, bench.disk)
    for state in ("running", "shutdown"):
        bench.lifecycle.power(bench.host, spec.uuid, state, 0)
        for _ in range(2):
            need(bench.driver, Growing).grow(bench.host, spec.uuid, larger)
    bench.clean(spec)
    _refuses(GuestNotFound, lambda: need(bench.driver, Growing).grow(bench.host, spec.uuid, larger))


@_rule(Swapping, "disk", "moved_disk")
def a_disk_is_replaced_by_another_one(bench: Bench) -> None:
    assert bench.disk is not None
    assert bench.moved_disk is not None
    old, new, spec = bench.disk, bench.moved_disk, bench.started()
    _refuses(GuestUnharmed, lambda: need(bench.driver, Swapping).swap(bench.host, spec.uuid, old, new))
    need(bench.driver, Devices).attach(bench.host, spec.uuid, old)
    for _ in range(2):
        need(bench.driver, Swapping).swap(bench.host, spec.uuid, old, new)
    bench.clean(spec)


@_rule(Devices, "vif")
def interfaces_are_attached_and_detached_once(bench: Bench) -> None:
    assert bench.vif is not None
    _attached_and_detached(bench, bench.vif)


def _attached_and_detached(bench: Bench, device: Device) -> None:
    spec, devices = bench.started(), need(bench.driver, Devices)
    for state in ("running", "shutdown"):
        bench.lifecycle.power(bench.host, spec.uuid, state, 0)
        for _ in range(2):
            devices.attach(bench.host, spec.uuid, device)
        for _ in range(2):
            devices.detach(bench.host, spec.uuid, device, int(bench.patience))
    bench.clean(spec)
    _refuses(GuestNotFound, lambda: devices.attach(bench.host, spec.uuid, device))
    _refuses(GuestNotFound, lambda: devices.detach(bench.host, spec.uuid, device, 1))


@_rule(Shares, "share")
def shares_are_mounted_before_the_start_and_unmounted_after_the_end(bench: Bench) -> None:
    spec, shares, share = bench.guest(), need(bench.driver, Shares), bench.share
    assert share is not None
    for _ in range(2):
        shares.mount(bench.host, spec.uuid, share)
    spec = msgspec.structs.replace(spec, shares=(share,))
    assert bench.lifecycle.start(bench.host, spec).power_state == states.RUNNING
    _refuses(GuestUnharmed, lambda: shares.unmount(bench.host, spec.uuid, share))
    bench.lifecycle.power(bench.host, spec.uuid, "shutdown", 0)
    for _ in range(2):
        shares.unmount(bench.host, spec.uuid, share)
    bench.clean(spec)
    shares.unmount(bench.host, spec.uuid, share)


@_rule(Rescue, "rescue_image")
def a_guest_is_rescued_and_comes_back(bench: Bench) -> None:
    spec, rescue, image = bench.started(), need(bench.driver, Rescue), bench.rescue_image
    assert image is not None
    for _ in range(2):
        assert rescue.rescue(bench.host, spec, image, None, None).power_state == states.RUNNING
    for _ in range(2):
        assert rescue.unrescue(bench.host, spec).power_state == states.RUNNING
    bench.lifecycle.power(bench.host, spec.uuid, "shutdown", 0)
    assert rescue.rescue(bench.host, spec, image, "disk", "virtio").power_state == states.RUNNING
    bench.clean(spec)
    _refuses(GuestNotFound, lambda: rescue.unrescue(bench.host, spec))


@_rule(VolumeSnapshots, "disk")
def snapshots_of_a_volume_are_taken_and_merged(bench: Bench) -> None:
    assert bench.disk is not None
    spec, snapshots, volume = bench.started(), need(bench.driver, VolumeSnapshots), str(bench.disk.volume_id)
    _refuses(GuestUnharmed, lambda: snapshots.take_snapshot(bench.host, spec.uuid, volume, "volume.1"))
    need(bench.driver, Devices).attach(bench.host, spec.uuid, bench.disk)
    for _ in range(2):
        snapshots.take_snapshot(bench.host, spec.uuid, volume, "volume.1")
    for _ in range(2):
        snapshots.merge_snapshot(bench.host, spec.uuid, volume, "volume.1", "volume")
    snapshots.merge_snapshot(bench.host, spec.uuid, volume, None, None)
    bench.clean(spec)
    _refuses(GuestNotFound, lambda: snapshots.take_snapshot(bench.host, spec.uuid, volume, "volume.1"))
    _refuses(GuestNotFound, lambda: snapshots.merge_snapshot(bench.host, spec.uuid, volume, None, None))


@_rule(ImageCache, "rescue_image")
def a_cached_image_stays_on_its_host(bench: Bench) -> None:
    assert bench.rescue_image is not None
    cache, image = need(bench.driver, ImageCache), bench.rescue_image.id
    for _ in range(2):
        cache.cache_image(bench.host, image)
        assert list(cache.cached_images(bench.host)).count(image) == 1


@_rule(Console)
def the_console_has_what_the_guest_wrote(bench: Bench) -> None:
    spec, console = bench.started(), need(bench.driver, Console)
    deadline = clock.monotonic() + bench.patience
    while not console.console_output(bench.host, spec.uuid) and clock.monotonic() < deadline:
        clock.sleep(0.1)
    assert console.console_output(bench.host, spec.uuid), f"nothing on the console within {bench.patience} seconds"
    bench.clean(spec)
    _refuses(GuestNotFound, lambda: console.console_output(bench.host, spec.uuid))


@_rule(Insight)
def diagnostics_describe_a_running_guest(bench: Bench) -> None:
    spec, insight = bench.started(), need(bench.driver, Insight)
    found = insight.diagnostics(bench.host, spec.uuid)
    assert found.power_state == states.RUNNING
    assert found.driver in ("libvirt", "ironic", "vmwareapi", "hyperv", "xenapi"), "clients refuse other names"
    assert (len(found.cpus), found.config_drive) == (spec.vcpus, spec.config_drive)
    assert {nic.mac_address for nic in found.nics} == {vif.mac for vif in spec.vifs}
    bench.clean(spec)
    _refuses(GuestNotFound, lambda: insight.diagnostics(bench.host, spec.uuid))


@_rule(Watch, "shut_down")
def a_guest_that_shuts_down_by_itself_is_told_of(bench: Bench) -> None:
    told, come = list[tuple[str, GuestState]](), threading.Event()

    def changed(host: str, guest: GuestState, reason: str) -> None:
        if reason:
            told.append((host, guest))
            come.set()

    need(bench.driver, Watch).watch(changed)
    spec = bench.started()
    assert bench.shut_down is not None
    bench.shut_down(spec.uuid)
    assert come.wait(bench.patience), f"nothing was told within {bench.patience} seconds"
    assert (told[0][0], told[0][1].server, told[0][1].power_state) == (bench.host, spec.uuid, states.SHUTDOWN)
    assert bench.lifecycle.guest(bench.host, spec.uuid).power_state == states.SHUTDOWN
    bench.clean(spec)


@_rule(Health)
def a_host_that_answers_is_not_silent(bench: Bench) -> None:
    bench.lifecycle.guests(bench.host)
    assert bench.host not in silent_hosts(bench.driver)


_rule(Snapshots, "empty_image")(snapshots.a_snapshot_keeps_the_power_state_and_can_be_started)
_rule(Quiescing)(snapshots.only_a_running_guest_freezes_its_file_systems)
_rule(Moving)(cold_migration.a_guest_goes_back_to_its_original)
_rule(Moving)(cold_migration.a_copy_outlives_its_original)
_rule(Passwords)(running_guests.only_a_running_guest_changes_its_password)
_rule(CrashDumps)(running_guests.only_a_running_guest_writes_a_crash_dump)
_rule(RemoteConsoles)(consoles.a_running_guest_has_a_console_that_listens)
_rule(LiveMigration, "peer")(live_migration.a_guest_keeps_its_power_state_over_a_live_migration)
_rule(LiveMigration, "peer")(live_migration.a_withdrawn_offer_leaves_nothing)
_rule(LiveMigration, "peer")(live_migration.after_an_abort_the_guest_runs_on_one_host)

RULES: Final = tuple(_rules)
