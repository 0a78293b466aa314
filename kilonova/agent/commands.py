"""The functions that carry out commands: one per command row of `bus.guest_commands`, each a few lines over the driver.

A function answers the result of the command's report, small and serialisable. It must not know tickets beyond host and
server, nor how reports travel.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final

import msgspec

from kilonova.agent.claims import Claims
from kilonova.bus import guest_commands
from kilonova.bus.call import Call
from kilonova.bus.calls import DISK_KEPT, ConsoleOutput, ConsoleText, Guest, GuestList, Guests
from kilonova.bus.guest import GuestSpec
from kilonova.core import context
from kilonova.core.errors import KilonovaError, TryAgain
from kilonova.virt.driver import (
    Console,
    CrashDumps,
    Devices,
    Driver,
    Growing,
    GuestAborted,
    GuestFailed,
    GuestNotFound,
    GuestState,
    GuestUnharmed,
    Inventory,
    Lifecycle,
    Moving,
    NotInDriver,
    Rescue,
    Shares,
    Snapshots,
    Swapping,
    VolumeSnapshots,
    need,
    offers,
    silent_hosts,
)

Result = dict[str, Any]


class Unfinished(TryAgain):
    """The hypervisor goes on with the command by itself. Its function is called again in a moment."""

    code, message = "command_unfinished", "The command is still running."


class DiskKept(KilonovaError):
    """The hypervisor could not remove the guest that was to get another root disk."""

    code, message = DISK_KEPT, "The guest still has its old disk: {reason}"


@dataclass(frozen=True, slots=True)
class Command:
    """A row and its function, which gets the driver, what guests have for themselves, and the request.

    build: it may take long, and counts against `max_concurrent_builds`. moves_usage: the host's usage must be reported
    afterwards. removes: it is done again when a command that it has passed ends later, which may have made a guest.
    upload: it counts against `max_concurrent_snapshots`.
    """

    row: Call[Any, Any]
    run: Callable[[Driver, Claims, Any], Result]
    build: bool = False
    moves_usage: bool = False
    removes: bool = False
    upload: bool = False


def spawn(driver: Driver, claims: Claims, asked: guest_commands.Spawn) -> Result:
    """`{power_state}` of the new guest, and `{numa_topology, pci_devices}` as far as it has something for itself."""
    host = asked.ticket.host
    if asked.replace and _exists(driver, host, asked.guest.uuid):
        need(driver, Lifecycle).remove(host, asked.guest.uuid, ())
    with (
        claims.memory.made(host, asked.guest),
        claims.made(host, asked.guest, asked.limits, asked.devices_from) as guest,
    ):
        _mount_shares(driver, host, guest)
        made = need(driver, Lifecycle).start(host, guest, paused=asked.paused)
    return _made(made, guest)


def _exists(driver: Driver, host: str, server: str) -> bool:
    try:
        need(driver, Lifecycle).guest(host, server)
    except GuestNotFound:
        return False
    return True


def _made(made: GuestState, guest: GuestSpec) -> Result:
    result = _state(made)
    if guest.numa_topology:
        result["numa_topology"] = guest.numa_topology
    if guest.pci_devices:
        result["pci_devices"] = list(guest.pci_devices)
    return result


def destroy(driver: Driver, _claims: Claims, asked: guest_commands.Destroy) -> Result:
    """Nothing."""
    need(driver, Lifecycle).remove(asked.ticket.host, asked.ticket.server, asked.disks)
    return {}


def power(driver: Driver, claims: Claims, asked: guest_commands.Power) -> Result:
    """`{power_state}` that the guest has now."""
    lifecycle, host, server = need(driver, Lifecycle), asked.ticket.host, asked.ticket.server
    if asked.if_there and not _exists(driver, host, server):
        return {}
    if asked.state == "reboot-hard":  # of a conductor of release 0.1.0
        lifecycle.power(host, server, "shutdown", 0)
        return _state(lifecycle.power(host, server, "running", asked.timeout))
    if asked.state == "running" and asked.guest is not None:
        lifecycle.guest(host, server)  # a guest that is lost must not come back with an empty disk
        with claims.made(host, asked.guest) as guest:
            _mount_shares(driver, host, guest)
            return _state(lifecycle.start(host, guest))
    reached = lifecycle.power(host, server, asked.state, asked.timeout)
    for share in asked.shares:
        need(driver, Shares).unmount(host, server, share)
    for disk in asked.disks:
        need(driver, Devices).detach(host, server, disk, asked.timeout)
    return _state(reached)


def reboot(driver: Driver, claims: Claims, asked: guest_commands.Reboot) -> Result:
    """`{power_state}`. The disks stay; all else of the guest is made anew."""
    lifecycle, host = need(driver, Lifecycle), asked.ticket.host
    with claims.made(host, asked.guest) as guest:
        lifecycle.remove(host, guest.uuid, asked.disks, keep="all")
        _mount_shares(driver, host, guest)
        return _state(lifecycle.start(host, _existing(guest)))


def _existing(guest: GuestSpec) -> GuestSpec:
    return msgspec.structs.replace(guest, existing=True)


def rebuild(driver: Driver, claims: Claims, asked: guest_commands.Rebuild) -> Result:
    """As `spawn`. A guest that was there keeps its CPUs and devices. Raises DiskKept."""
    lifecycle, host = need(driver, Lifecycle), asked.ticket.host
    with claims.made(host, asked.guest) as guest:
        try:
            with suppress(GuestNotFound):
                lifecycle.power(host, guest.uuid, "shutdown", asked.timeout)
            lifecycle.remove(host, guest.uuid, asked.disks, keep="ephemeral" if asked.keep_ephemeral else "nothing")
        except (GuestFailed, GuestAborted) as error:
            raise DiskKept(reason=error.text) from error
        try:
            made = lifecycle.start(host, guest, paused=asked.paused)
        except GuestUnharmed as error:  # it has lost its disk all the same
            raise GuestFailed(reason=error.text) from error
    return _made(made, guest)


def rescue(driver: Driver, claims: Claims, asked: guest_commands.Rescue) -> Result:
    """`{power_state}` of the rescue system."""
    with claims.made(asked.ticket.host, asked.guest) as guest:
        _mount_shares(driver, asked.ticket.host, guest)
        return _state(need(driver, Rescue).rescue(asked.ticket.host, guest, asked.image, asked.device, asked.bus))


def unrescue(driver: Driver, claims: Claims, asked: guest_commands.Unrescue) -> Result:
    """`{power_state}` of the guest."""
    with claims.made(asked.ticket.host, asked.guest) as guest:
        _mount_shares(driver, asked.ticket.host, guest)
        return _state(need(driver, Rescue).unrescue(asked.ticket.host, guest))


def snapshot(driver: Driver, _claims: Claims, asked: guest_commands.Snapshot) -> Result:
    """Nothing."""
    with context.preserved():  # `AgentSources.upload` finds the token in the thread's context
        (context.current() or context.Context()).with_token(asked.token).update_store()
        need(driver, Snapshots).snapshot(asked.ticket.host, asked.ticket.server, asked.image)
    return {}


def pack(driver: Driver, claims: Claims, asked: guest_commands.Pack) -> Result:
    """What the destination's driver needs to copy the guest."""
    moving = need(driver, Moving)
    power(driver, claims, asked.shutdown)
    return dict(moving.pack(asked.ticket.host, asked.ticket.server, asked.migration))


def unpack(driver: Driver, claims: Claims, asked: guest_commands.Unpack) -> Result:
    """As `spawn`. The copy gets CPUs and devices of its own, also on the host of its original."""
    moving, lifecycle, host = need(driver, Moving), need(driver, Lifecycle), asked.ticket.host
    moving.discard(host, asked.guest.uuid, asked.migration, "copy", asked.guest.disks)  # of a try that was interrupted
    with claims.made(host, asked.guest, asked.limits, asked.devices_from, beside=True) as guest:
        moving.unpack(host, guest, asked.migration, asked.packed)
        if asked.start:
            _mount_shares(driver, host, guest)
            lifecycle.start(host, guest, paused=True)
    return _made(lifecycle.guest(host, guest.uuid), guest)


def activate(driver: Driver, claims: Claims, asked: guest_commands.Activate) -> Result:
    """Nothing. Raises GuestNotFound."""
    lifecycle, host, server = need(driver, Lifecycle), asked.ticket.host, asked.ticket.server
    try:
        need(driver, Moving).activate(host, server, asked.migration, asked.version)
    except (GuestNotFound, NotInDriver):
        if not (asked.if_packed and _exists(driver, host, server)):
            raise
    if asked.guest is not None:
        with claims.made(host, asked.guest) as guest:
            _mount_shares(driver, host, guest)
            lifecycle.start(host, _existing(guest), paused=asked.paused)
    return {}


def discard(driver: Driver, _claims: Claims, asked: guest_commands.Discard) -> Result:
    """Nothing."""
    if offers(driver, Moving):  # else the host has no version
        need(driver, Moving).discard(
            asked.ticket.host, asked.ticket.server, asked.migration, asked.version, asked.disks
        )
    return {}


def crash_dump(driver: Driver, _claims: Claims, asked: guest_commands.CrashDump) -> Result:
    """Nothing."""
    need(driver, CrashDumps).crash_dump(asked.ticket.host, asked.ticket.server)
    return {}


def device(driver: Driver, _claims: Claims, asked: guest_commands.DeviceChange) -> Result:
    """Nothing."""
    devices, ticket = need(driver, Devices), asked.ticket
    changed = [one for one in (asked.disk, asked.vif) if one is not None]
    for one in changed:
        if asked.attach:
            devices.attach(ticket.host, ticket.server, one)
        else:
            devices.detach(ticket.host, ticket.server, one, asked.timeout)
    return {}


def grow_disk(driver: Driver, _claims: Claims, asked: guest_commands.GrowDisk) -> Result:
    """Nothing."""
    need(driver, Growing).grow(asked.ticket.host, asked.ticket.server, asked.disk)
    return {}


def swap_disk(driver: Driver, _claims: Claims, asked: guest_commands.SwapDisk) -> Result:
    """Nothing."""
    need(driver, Swapping).swap(asked.ticket.host, asked.ticket.server, asked.old, asked.new)
    return {}


def volume_snapshot(driver: Driver, _claims: Claims, asked: guest_commands.VolumeSnapshot) -> Result:
    """Nothing."""
    snapshots, ticket = need(driver, VolumeSnapshots), asked.ticket
    if asked.take is not None:
        snapshots.take_snapshot(ticket.host, ticket.server, asked.volume, asked.take)
    else:
        snapshots.merge_snapshot(ticket.host, ticket.server, asked.volume, asked.merge, asked.into)
    return {}


def unmount(driver: Driver, _claims: Claims, asked: guest_commands.Unmount) -> Result:
    """Nothing."""
    for share in asked.shares:
        need(driver, Shares).unmount(asked.ticket.host, asked.ticket.server, share)
    return {}


def _mount_shares(driver: Driver, host: str, guest: GuestSpec) -> None:
    for share in guest.shares:
        need(driver, Shares).mount(host, guest.uuid, share)


def _state(guest: GuestState) -> Result:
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
    Command(guest_commands.guest_device, device),
    Command(guest_commands.guest_grow_disk, grow_disk),
    Command(guest_commands.guest_swap_disk, swap_disk),
    Command(guest_commands.guest_volume_snapshot, volume_snapshot),
    Command(guest_commands.guest_unmount, unmount),
)


def check_complete(rows: Iterable[str], commands: Iterable[Command]) -> None:
    """Raise TypeError if a command in `bus.guest_commands` has no function in this table."""
    missing = sorted(set(rows) - {command.row.name for command in commands})
    if missing:
        raise TypeError(
            f"No agent can carry out {', '.join(missing)}: write a function in kilonova/agent/commands.py and add "
            f"Command(calls.<row>, <function>) to COMMANDS there."
        )


# -- calls that are answered at once ---------------------------------------------------------------------------------


def console_output(driver: Driver, asked: ConsoleOutput) -> ConsoleText:
    """Return the last lines of a guest's console. The text after the last line break counts as a line, as in Nova.

    Raises GuestNotFound, HostUnknown and NotInDriver.
    """
    text = need(driver, Console).console_output(asked.host, asked.server)
    if asked.length is None or asked.length < 0:
        return ConsoleText(text)
    return ConsoleText("\n".join(text.split("\n")[-asked.length :]) if asked.length else "")


def list_guests(driver: Driver, asked: GuestList, handled: Callable[[Collection[str]], dict[str, int]]) -> Guests:
    """Return the guests of those hosts that are served here.

    handled: those of some servers for which it has had commands.
    """
    known, lifecycle = set(need(driver, Inventory).hosts()) - silent_hosts(driver), need(driver, Lifecycle)
    hosts = tuple(host for host in asked.hosts if host in known)
    found = [(host, guest) for host in hosts for guest in lifecycle.guests(host)]
    ours = handled([guest.server for _, guest in found])
    guests = tuple(
        Guest(guest.server, host, guest.power_state, guest.server in ours, ours.get(guest.server, 0))
        for host, guest in found
    )
    return Guests(guests, hosts)
