"""The agent's handlers for the commands in `bus.guest_commands`, each a thin layer over the driver.

A handler returns a small, serializable result, which the dispatcher sends to the conductor. It must act only on the
host and server that the command names, and must not know how results are sent.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from typing import Any, Final

import msgspec

from kilonova.agent import guest_checks, guest_versions
from kilonova.agent.claims import Claims
from kilonova.agent.power_state_sync import get_reported_state
from kilonova.bus import guest_commands
from kilonova.bus.calls import (
    DISK_KEPT,
    INTERFACES_UNSUPPORTED,
    ConsoleText,
    GetConsoleOutput,
    Guest,
    Guests,
    ListGuests,
)
from kilonova.bus.guest import GuestSpec
from kilonova.bus.rpc_method import Call
from kilonova.core import context
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError, TryAgain, Unsupported
from kilonova.virt.driver import (
    ColdMigration,
    Console,
    CrashDumps,
    Devices,
    Driver,
    GuestAborted,
    GuestFailed,
    GuestNotFound,
    GuestState,
    GuestUnharmed,
    HypervisorUnreachable,
    Inventory,
    Keep,
    Lifecycle,
    NotInDriver,
    Rescue,
    Shares,
    Snapshots,
    VolumeExtend,
    VolumeSnapshots,
    VolumeSwap,
    need,
    offers,
)
from kilonova.virt.guest_specs import Choices, StoredSpecs
from kilonova.virt.shared_storage import check_shared_storage

Result = dict[str, Any]


class CommandUnfinished(TryAgain):
    """The command is still running in the hypervisor. The agent calls its handler again shortly."""

    code, message = "command_unfinished", "The command is still running."


class DiskRemovalFailed(KilonovaError):
    """A rebuild failed to remove the old guest, which therefore still has its root disk."""

    code, message = DISK_KEPT, "The guest still has its old disk: {reason}"


class InterfacesUnsupported(Unsupported):
    """The driver cannot attach interfaces. The API request that waits for the command tells this from a failure."""

    code, message = INTERFACES_UNSUPPORTED, "The {driver} driver cannot attach network interfaces."


@dataclass(frozen=True, slots=True)
class Command:
    """A command that the agent can run: its RPC method, its handler and flags for the dispatcher.

    The handler takes the driver, the claims and the request.

    build: the command may take long, and counts against `max_concurrent_builds`.
    upload: the command counts against `max_concurrent_snapshots`.
    moves_usage: the command changes the host's resource usage, which must be reported.
    removes: the command deletes a guest. If an earlier command finishes later, it may have created the guest, so the
        deletion is repeated.
    """

    row: Call[Any, Any]
    run: Callable[[Driver, Claims, Any], Result]
    build: bool = False
    moves_usage: bool = False
    removes: bool = False
    upload: bool = False


def spawn(driver: Driver, claims: Claims, request: guest_commands.Spawn) -> Result:
    """Create and start a guest. Return `power_state`, and `numa_topology` and `pci_devices` if it has any.

    The result has the host's `choices`, and `config_drive` if the host has added one. Raises InvalidSharedStorage.
    """
    host = request.ticket.host
    if request.on_shared_storage is not None:
        check_shared_storage(driver, host, request.guest.uuid, expected=request.on_shared_storage)
    requested = guest_checks.prepare_new(driver, claims.settings, request.guest) if request.first else request.guest
    if request.replace and _exists(driver, host, request.guest.uuid):
        keep: Keep = "pool" if request.guest.kept_pool else "nothing"
        need(driver, Lifecycle).remove(host, request.guest.uuid, (), keep=keep)
    with (
        claims.memory.claim(host, requested),
        claims.claim(host, requested, request.limits, request.devices_from) as guest,
    ):
        _mount_shares(driver, host, guest)
        started = need(driver, Lifecycle).start(host, guest, paused=request.paused)
    added = {"config_drive": True} if guest.config_drive != request.guest.config_drive else {}
    return _build_spawn_result(driver, host, started, guest) | added


def _exists(driver: Driver, host: str, server: str) -> bool:
    try:
        need(driver, Lifecycle).guest(host, server)
    except GuestNotFound:
        return False
    return True


def _get_choices(driver: Driver, host: str, server: str) -> dict[str, str]:
    with suppress(GuestNotFound):
        return dict(need(driver, Choices).choices(host, server)) if offers(driver, Choices) else {}
    return {}


def _list_devices(driver: Driver, host: str, server: str) -> tuple[tuple[str, ...] | None, tuple[str, ...] | None]:
    """Return the ids of a guest's volumes and those of its ports; None if the driver does not tell."""
    with suppress(GuestNotFound):
        if offers(driver, StoredSpecs):
            spec = need(driver, StoredSpecs).spec(host, server)
            return tuple(disk.volume_id for disk in spec.disks if disk.volume_id), tuple(vif.id for vif in spec.vifs)
    return None, None


def _build_spawn_result(driver: Driver, host: str, started: GuestState, guest: GuestSpec) -> Result:
    result = _build_state_result(started)
    if choices := _get_choices(driver, host, guest.uuid):
        result["choices"] = choices
    if guest.numa_topology:
        result["numa_topology"] = guest.numa_topology
    if guest.pci_devices:
        result["pci_devices"] = list(guest.pci_devices)
    return result


def destroy(driver: Driver, _claims: Claims, request: guest_commands.Destroy) -> Result:
    """Remove a guest and its local disks."""
    need(driver, Lifecycle).remove(request.ticket.host, request.ticket.server, request.disks)
    return {}


def power(driver: Driver, claims: Claims, request: guest_commands.Power) -> Result:
    """Change a guest's power state, and return the resulting `power_state`."""
    lifecycle, host, server = need(driver, Lifecycle), request.ticket.host, request.ticket.server
    if request.if_there and not _exists(driver, host, server):
        return {}
    if request.reverted:
        guest_versions.keep_original(driver, host, server, request.reverted)
    if request.state == "reboot-hard":  # sent by conductors of release 0.1.0
        lifecycle.power(host, server, "shutdown", 0)
        return _build_state_result(lifecycle.power(host, server, "running", request.timeout))
    if request.state == "running" and request.guest is not None:
        lifecycle.guest(host, server)  # a guest that is lost must not come back with an empty disk
        with claims.claim(host, request.guest) as guest:
            _mount_shares(driver, host, guest)
            return _build_state_result(lifecycle.start(host, guest))
    if request.state in ("running", "reboot-soft"):
        claims.check_devices(host, server)
    timeout = request.timeout
    if request.state == "shutdown" and timeout:
        timeout = guest_checks.get_shutdown_timeout(driver, claims.settings, host, server)
    reached = lifecycle.power(host, server, request.state, timeout)
    for share in request.shares:
        need(driver, Shares).unmount(host, server, share)
    for disk in request.disks:
        need(driver, Devices).detach(host, server, disk, request.timeout)
    return _build_state_result(reached)


def reboot(driver: Driver, claims: Claims, request: guest_commands.Reboot) -> Result:
    """Hard-reboot a guest by recreating it with its existing disks, and return its `power_state`."""
    lifecycle, host = need(driver, Lifecycle), request.ticket.host
    with claims.claim(host, request.guest) as guest:
        lifecycle.remove(host, guest.uuid, request.disks, keep="all")
        _mount_shares(driver, host, guest)
        return _build_state_result(lifecycle.start(host, _mark_existing(guest)))


def _mark_existing(guest: GuestSpec) -> GuestSpec:
    return msgspec.structs.replace(guest, existing=True)


def rebuild(driver: Driver, claims: Claims, request: guest_commands.Rebuild) -> Result:
    """Recreate a guest with a new root disk, and return the same fields as `spawn`.

    An existing guest keeps its CPUs and devices. Raises DiskRemovalFailed if the new guest is refused, or the old one
    cannot be removed.
    """
    lifecycle, host = need(driver, Lifecycle), request.ticket.host
    with claims.claim(host, request.guest) as guest:
        try:
            guest_checks.check_rebuild(driver, host, guest)
            with suppress(GuestNotFound):
                timeout = request.timeout and guest_checks.get_shutdown_timeout(
                    driver, claims.settings, host, guest.uuid
                )
                lifecycle.power(host, guest.uuid, "shutdown", timeout)
            lifecycle.remove(host, guest.uuid, request.disks, keep="ephemeral" if request.keep_ephemeral else "nothing")
        except (GuestFailed, GuestAborted) as error:
            raise DiskRemovalFailed(reason=error.text) from error
        try:
            started = lifecycle.start(host, guest, paused=request.paused)
        except GuestUnharmed as error:  # it has lost its disk all the same
            raise GuestFailed(reason=error.text) from error
    return _build_spawn_result(driver, host, started, guest)


def rescue(driver: Driver, claims: Claims, request: guest_commands.Rescue) -> Result:
    """Boot a guest from a rescue image, and return its `power_state`."""
    with claims.claim(request.ticket.host, request.guest) as guest:
        _mount_shares(driver, request.ticket.host, guest)
        return _build_state_result(
            need(driver, Rescue).rescue(request.ticket.host, guest, request.image, request.device, request.bus)
        )


def unrescue(driver: Driver, claims: Claims, request: guest_commands.Unrescue) -> Result:
    """Boot a rescued guest from its own disks, and return its `power_state`."""
    with claims.claim(request.ticket.host, request.guest) as guest:
        _mount_shares(driver, request.ticket.host, guest)
        return _build_state_result(need(driver, Rescue).unrescue(request.ticket.host, guest))


def snapshot(driver: Driver, _claims: Claims, request: guest_commands.UploadSnapshot) -> Result:
    """Upload a guest's root disk to an image, with the requesting user's token."""
    with context.preserved():  # `AgentSources.upload` finds the token in the thread's context
        (context.current() or context.Context()).with_token(request.token).update_store()
        need(driver, Snapshots).snapshot(request.ticket.host, request.ticket.server, request.image)
    return {}


def pack(driver: Driver, claims: Claims, request: guest_commands.MigrateDiskAndPowerOff) -> Result:
    """Shut a guest down for a resize, and return the data that the destination needs to copy it."""
    migrator = need(driver, ColdMigration)
    power(driver, claims, request.shutdown)
    return dict(migrator.pack(request.ticket.host, request.ticket.server, request.migration))


def unpack(driver: Driver, claims: Claims, request: guest_commands.FinishMigration) -> Result:
    """Create the resized copy of a guest on the destination, and return the same fields as `spawn`.

    The copy claims its own CPUs and devices, even on the same host as the original. Raises GuestAborted.
    """
    migrator, lifecycle, host = need(driver, ColdMigration), need(driver, Lifecycle), request.ticket.host
    if guest_versions.is_in_use(driver, host, request.guest.uuid, request.migration, "copy"):
        raise GuestAborted(reason="The resize has been carried out already. The database may have been restored.")
    migrator.discard(
        host, request.guest.uuid, request.migration, "copy", request.guest.disks
    )  # from an interrupted attempt
    with claims.claim(host, request.guest, request.limits, request.devices_from, beside=True) as guest:
        migrator.unpack(host, guest, request.migration, request.packed)
        if request.start:
            _mount_shares(driver, host, guest)
            lifecycle.start(host, guest, paused=True)
    return _build_spawn_result(driver, host, lifecycle.guest(host, guest.uuid), guest)


def activate(driver: Driver, claims: Claims, request: guest_commands.ActivateGuestVersion) -> Result:
    """Make either the original or the resized copy of a guest the active one, and optionally start it.

    Raises GuestNotFound.
    """
    lifecycle, host, server = need(driver, Lifecycle), request.ticket.host, request.ticket.server
    try:
        need(driver, ColdMigration).activate(host, server, request.migration, request.version)
    except (GuestNotFound, NotInDriver):
        if not (request.if_packed and _exists(driver, host, server)):
            raise
    if request.if_packed and request.version == "original":  # the resize is undone
        guest_versions.keep_original(driver, host, server, request.migration)
    if request.guest is not None:
        with claims.claim(host, request.guest) as guest:
            _mount_shares(driver, host, guest)
            lifecycle.start(host, _mark_existing(guest), paused=request.paused)
    return {}


def discard(driver: Driver, _claims: Claims, request: guest_commands.DiscardGuestVersion) -> Result:
    """Delete the original guest or its resized copy, whichever the request names, at the end of a resize."""
    host, server = request.ticket.host, request.ticket.server
    if guest_versions.is_in_use(driver, host, server, request.migration, request.version):
        return {"in_use": True}
    if offers(driver, ColdMigration):  # else the host has no version
        need(driver, ColdMigration).discard(host, server, request.migration, request.version, request.disks)
    return {}


def crash_dump(driver: Driver, _claims: Claims, request: guest_commands.CrashDump) -> Result:
    """Trigger a crash dump in a guest."""
    need(driver, CrashDumps).crash_dump(request.ticket.host, request.ticket.server)
    return {}


def change_device(driver: Driver, claims: Claims, request: guest_commands.DeviceChange) -> Result:
    """Attach a volume or interface to a guest, or detach it."""
    if request.attach and request.vif is not None and not offers(driver, Devices):
        raise InterfacesUnsupported(driver=driver.name)
    devices, ticket = need(driver, Devices), request.ticket
    changed = [item for item in (request.disk, request.vif) if item is not None]
    if request.attach and request.disk is not None:
        guest_checks.check_attach(driver, claims.settings, ticket.host, ticket.server, request.disk)
    for item in changed:
        if request.attach:
            with claims.claim_port(ticket.host, ticket.server, request.vif):
                devices.attach(ticket.host, ticket.server, item)
        else:
            devices.detach(ticket.host, ticket.server, item, request.timeout)
    return {}


def grow_disk(driver: Driver, _claims: Claims, request: guest_commands.GrowDisk) -> Result:
    """Notify a guest that an attached volume was extended."""
    need(driver, VolumeExtend).grow(request.ticket.host, request.ticket.server, request.disk)
    return {}


def swap_disk(driver: Driver, _claims: Claims, request: guest_commands.SwapDisk) -> Result:
    """Replace an attached volume with another, copying its data."""
    need(driver, VolumeSwap).swap(request.ticket.host, request.ticket.server, request.old, request.new)
    return {}


def volume_snapshot(driver: Driver, _claims: Claims, request: guest_commands.VolumeSnapshot) -> Result:
    """Create or delete an assisted snapshot of an attached volume."""
    snapshots, ticket = need(driver, VolumeSnapshots), request.ticket
    if request.take is not None:
        snapshots.take_snapshot(ticket.host, ticket.server, request.volume, request.take)
    else:
        snapshots.merge_snapshot(ticket.host, ticket.server, request.volume, request.merge, request.into)
    return {}


def unmount(driver: Driver, _claims: Claims, request: guest_commands.Unmount) -> Result:
    """Unmount a guest's shares from its host."""
    for share in request.shares:
        need(driver, Shares).unmount(request.ticket.host, request.ticket.server, share)
    return {}


def _mount_shares(driver: Driver, host: str, guest: GuestSpec) -> None:
    for share in guest.shares:
        need(driver, Shares).mount(host, guest.uuid, share)


def _build_state_result(guest: GuestState) -> Result:
    return {"power_state": guest.power_state}


COMMANDS: Final = (
    Command(guest_commands.guest_spawn, spawn, build=True, moves_usage=True),
    Command(guest_commands.guest_destroy, destroy, moves_usage=True, removes=True),
    Command(guest_commands.guest_power, power),
    Command(guest_commands.guest_reboot, reboot),
    Command(guest_commands.guest_rebuild, rebuild, build=True, moves_usage=True),
    Command(guest_commands.guest_rescue, rescue),
    Command(guest_commands.guest_unrescue, unrescue),
    Command(guest_commands.guest_snapshot, snapshot, upload=True),
    Command(guest_commands.guest_pack, pack),
    Command(guest_commands.guest_unpack, unpack, build=True, moves_usage=True),
    Command(guest_commands.guest_activate, activate),
    Command(guest_commands.guest_discard, discard, moves_usage=True),
    Command(guest_commands.guest_crash_dump, crash_dump),
    Command(guest_commands.guest_device, change_device, moves_usage=True),
    Command(guest_commands.guest_grow_disk, grow_disk),
    Command(guest_commands.guest_swap_disk, swap_disk),
    Command(guest_commands.guest_volume_snapshot, volume_snapshot),
    Command(guest_commands.guest_unmount, unmount),
)


def check_complete(rows: Iterable[str], commands: Iterable[Command]) -> None:
    """Raise TypeError if one of the declared RPC commands (`rows`) has no handler in `commands`."""
    missing = sorted(set(rows) - {command.row.name for command in commands})
    if missing:
        raise TypeError(
            f"No agent can carry out {', '.join(missing)}: write a function in kilonova/agent/commands.py and add "
            f"Command(guest_commands.<row>, <function>) to COMMANDS there."
        )


# -- synchronous calls -----------------------------------------------------------------------------------------------


def get_console_output(driver: Driver, request: GetConsoleOutput) -> ConsoleText:
    """Return the last lines of a guest's console. The text after the last line break counts as a line, as in Nova.

    Raises GuestNotFound, HostUnknown and NotInDriver.
    """
    text = need(driver, Console).console_output(request.host, request.server)
    if request.length is None or request.length < 0:
        return ConsoleText(text)
    return ConsoleText("\n".join(text.split("\n")[-request.length :]) if request.length else "")


def list_guests(
    driver: Driver,
    request: ListGuests,
    handled: Callable[[Collection[str]], dict[str, int]],
    faulty: Collection[str] = (),
) -> Guests:
    """List the guests on the requested hosts, skipping hosts that this agent does not serve or cannot reach.

    handled: a function that maps servers to the sequence number of the last workflow that sent a command for each.
    faulty: the hosts that are known to have a fault.
    """
    reachable, lifecycle = set(need(driver, Inventory).hosts()).difference(faulty), need(driver, Lifecycle)
    by_host = {}
    for host in filter(reachable.__contains__, request.hosts):
        with suppress(HypervisorUnreachable):
            by_host[host] = _find_guest(lifecycle, host, request.volumes_of) if request.only else lifecycle.guests(host)
    listed = [(host, guest) for host, guests in by_host.items() for guest in guests]
    last_workflows = handled([guest.server for _, guest in listed])
    guests = tuple(
        Guest(
            guest.server,
            host,
            get_reported_state(guest),
            guest.server in last_workflows,
            last_workflows.get(guest.server, 0),
            _get_choices(driver, host, guest.server) if request.choices else {},
            *(_list_devices(driver, host, guest.server) if guest.server == request.volumes_of else (None, None)),
        )
        for host, guest in listed
    )
    guests = tuple(guest_versions.describe(driver, one) if one.server == request.resize_of else one for one in guests)
    return Guests(guests, tuple(by_host))


def _find_guest(lifecycle: Lifecycle, host: str, server: str) -> Sequence[GuestState]:
    """Return a server's guest as `Lifecycle.guests` lists it, which includes one that has only its files."""
    try:
        return [lifecycle.guest(host, server)]
    except GuestNotFound:
        return [guest for guest in lifecycle.guests(host) if guest.server == server]
