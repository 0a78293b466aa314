"""The commands of workflows to agents that concern a guest: their messages and rows of the table of calls.

Each needs a function in `agent.commands`. Messages grow by optional fields only, as in `bus.calls`.
"""

from __future__ import annotations

from typing import Any, Literal

import msgspec

from kilonova.bus.call import Call
from kilonova.bus.guest import Disk, GuestSpec, Image, Share, Version, Vif


class Ticket(msgspec.Struct, frozen=True):
    """Which step of which workflow wants a command done. The command's id is (workflow, step, attempt).

    An agent refuses an epoch older than the newest it has seen for the workflow, and answers a repeated id from
    what it did. overrides: workflows of the server that this one has ended; the agent carries out no more of theirs.
    """

    database: str
    workflow: str
    step: str
    attempt: int
    epoch: int
    server: str
    host: str
    overrides: tuple[str, ...] = ()

    @property
    def id(self) -> str:
        """The command's id."""
        return f"{self.workflow}/{self.step}/{self.attempt}"


class Spawn(msgspec.Struct, frozen=True):
    """Make a guest and start it; `paused` leaves it paused until `Power(state="running")`.

    limits: of the selection, which a claim of NUMA cells keeps to. devices_from: per request for PCI devices the
    providers that were claimed in Placement, where they were. replace: a guest of the server that is on the host
    already is a leftover, and is removed first.
    """

    ticket: Ticket
    guest: GuestSpec
    paused: bool = False
    limits: dict[str, float] = {}
    devices_from: dict[str, list[str]] = {}
    replace: bool = False


class Destroy(msgspec.Struct, frozen=True):
    """Stop a guest, disconnect its disks, and remove those on the host itself; done already is done."""

    ticket: Ticket
    disks: tuple[Disk, ...] = ()


class Power(msgspec.Struct, frozen=True):
    """Bring a guest to a power state. timeout: seconds that a guest has for a clean shutdown.

    guest: with "running", a guest that is off is started from this. Release 0.1.0 sends none, and "reboot-hard" in the
    place of `Reboot`. shares, disks: with "shutdown", those that are unmounted and disconnected when the guest is off.
    if_there: a guest that does not exist is no error.
    """

    ticket: Ticket
    state: Literal["running", "paused", "shutdown", "suspended", "reboot-soft", "reboot-hard"]
    timeout: int = 60
    guest: GuestSpec | None = None
    shares: tuple[Share, ...] = ()
    disks: tuple[Disk, ...] = ()
    if_there: bool = False


class Reboot(msgspec.Struct, frozen=True):
    """Hard reboot: stop the guest without asking it, and start it anew with the connections of this spec.

    disks: as they are connected until then.
    """

    ticket: Ticket
    guest: GuestSpec
    disks: tuple[Disk, ...] = ()


class Rebuild(msgspec.Struct, frozen=True, omit_defaults=True):
    """Shut a guest down, and start it with a new root disk and the connections of this spec.

    disks: as they are connected until then. keep_ephemeral: ephemeral disks and swap keep their content. paused: as in
    `Spawn`. timeout: seconds that the guest has for a clean shutdown.
    """

    ticket: Ticket
    guest: GuestSpec
    disks: tuple[Disk, ...] = ()
    keep_ephemeral: bool = False
    paused: bool = False
    timeout: int = 60


class Rescue(msgspec.Struct, frozen=True):
    """Start a guest from another image, with its own root disk as a further disk.

    guest: the whole spec; its admin_password is the rescue system's. device ("disk", "cdrom" or "floppy") and bus
    ("virtio", "usb" …): how the image is attached, as its properties hw_rescue_device and hw_rescue_bus say; with both
    None the image takes the place of the root disk, which comes behind it.
    """

    ticket: Ticket
    guest: GuestSpec
    image: Image
    device: str | None = None
    bus: str | None = None


class Unrescue(msgspec.Struct, frozen=True):
    """End a rescue: start the guest from its own disks again."""

    ticket: Ticket
    guest: GuestSpec


class Snapshot(msgspec.Struct, frozen=True):
    """Upload a guest's root disk. image: the id of a record of the image service that has no data yet.

    token: of the user, whose project's limits apply to the upload. Without one the agent's service user uploads.
    """

    ticket: Ticket
    image: str
    token: str | None = None

    def __repr__(self) -> str:
        return f"Snapshot({self.ticket!r}, {self.image!r})"


class Pack(msgspec.Struct, frozen=True):
    """Shut a guest down, and make it the original of a migration. The result is what `Unpack` needs."""

    ticket: Ticket
    migration: str
    shutdown: Power


class Unpack(msgspec.Struct, frozen=True):
    """Create the copy of a packed guest. start: paused; else it is off. limits, devices_from: as in `Spawn`."""

    ticket: Ticket
    migration: str
    guest: GuestSpec
    packed: dict[str, Any]
    start: bool = True
    limits: dict[str, float] = {}
    devices_from: dict[str, list[str]] = {}


class Activate(msgspec.Struct, frozen=True):
    """Make one version the guest of its server on this host, and start it from `guest`, if that is given.

    if_packed: a guest that the migration has not reached is taken as it is.
    """

    ticket: Ticket
    migration: str
    version: Version
    guest: GuestSpec | None = None
    paused: bool = False
    if_packed: bool = False


class Discard(msgspec.Struct, frozen=True):
    """Delete one version of a guest; done already is done. disks: those that it may still have connected."""

    ticket: Ticket
    migration: str
    version: Version
    disks: tuple[Disk, ...] = ()


class CrashDump(msgspec.Struct, frozen=True):
    """Have a guest's kernel write a crash dump."""

    ticket: Ticket


class DeviceChange(msgspec.Struct, frozen=True, omit_defaults=True):
    """Attach or detach one disk or one interface of a guest that runs or is off.

    timeout: seconds that the guest has to let go of it.
    """

    ticket: Ticket
    disk: Disk | None = None
    attach: bool = True
    vif: Vif | None = None
    timeout: int = 160


class GrowDisk(msgspec.Struct, frozen=True):
    """Tell a guest the new size of a disk that it has."""

    ticket: Ticket
    disk: Disk


class SwapDisk(msgspec.Struct, frozen=True):
    """Copy the data of a guest's disk to another one, which takes its place."""

    ticket: Ticket
    old: Disk
    new: Disk


class VolumeSnapshot(msgspec.Struct, frozen=True, omit_defaults=True):
    """Take a snapshot of a volume that is a file of a guest, or merge one (see `virt.driver.VolumeSnapshots`).

    take: the file that the guest writes to from then on. merge, into: the files to merge; both are None to take one.
    """

    ticket: Ticket
    volume: str
    take: str | None = None
    merge: str | None = None
    into: str | None = None


class Unmount(msgspec.Struct, frozen=True):
    """Unmount shares of a guest that is off; not mounted is done."""

    ticket: Ticket
    shares: tuple[Share, ...]


# -- rows --------------------------------------------------------------------------------------------------------

guest_spawn: Call[Spawn, None] = Call("guest_spawn", "agent", Spawn)
guest_destroy: Call[Destroy, None] = Call("guest_destroy", "agent", Destroy, urgent=True)
guest_power: Call[Power, None] = Call("guest_power", "agent", Power)
guest_reboot: Call[Reboot, None] = Call("guest_reboot", "agent", Reboot, urgent=True)
guest_rebuild: Call[Rebuild, None] = Call("guest_rebuild", "agent", Rebuild)
guest_rescue: Call[Rescue, None] = Call("guest_rescue", "agent", Rescue)
guest_unrescue: Call[Unrescue, None] = Call("guest_unrescue", "agent", Unrescue)
guest_snapshot: Call[Snapshot, None] = Call("guest_snapshot", "agent", Snapshot)
guest_pack: Call[Pack, None] = Call("guest_pack", "agent", Pack)
guest_unpack: Call[Unpack, None] = Call("guest_unpack", "agent", Unpack)
guest_activate: Call[Activate, None] = Call("guest_activate", "agent", Activate)
guest_discard: Call[Discard, None] = Call("guest_discard", "agent", Discard)
guest_crash_dump: Call[CrashDump, None] = Call("guest_crash_dump", "agent", CrashDump)
# On the wire it has the name of release 0.1.0, which attached disks only.
guest_device: Call[DeviceChange, None] = Call("guest_disk", "agent", DeviceChange)
guest_grow_disk: Call[GrowDisk, None] = Call("guest_grow_disk", "agent", GrowDisk)
guest_swap_disk: Call[SwapDisk, None] = Call("guest_swap_disk", "agent", SwapDisk)
guest_volume_snapshot: Call[VolumeSnapshot, None] = Call("guest_volume_snapshot", "agent", VolumeSnapshot)
guest_unmount: Call[Unmount, None] = Call("guest_unmount", "agent", Unmount)
