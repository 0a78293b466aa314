"""The commands that workflows send to agents to act on a guest: their messages and RPC methods.

Each needs a function in `agent.commands`. Messages may gain only optional fields, as in `bus.calls`.
"""

from __future__ import annotations

from typing import Any, Literal

import msgspec

from kilonova.bus.guest import Disk, GuestSpec, Image, Share, Version, Vif
from kilonova.bus.rpc_method import Call
from kilonova.bus.saved_records import Stamp

CLOSING = "closing"
"""The `CommandId.step` of a command that a workflow sends once, without waiting for its result."""


class CommandId(msgspec.Struct, frozen=True):
    """The identity of a command to an agent: the workflow, step and attempt that sent it, its server and host.

    An agent responds to a repeated id with the earlier result.

    epoch: rises when a conductor takes the workflow over; an agent rejects commands with an outdated epoch.
    overrides: the server's earlier workflows that this workflow has cancelled; the agent runs no more of their
        commands.
    user_token: the requester's token, if the agent may have to read keys as that user. The agent removes it on arrival.
    conductor: the id of the conductor that runs the workflow, and so needs the report; empty for any conductor.
    undoing: the attempt is being rolled back; the agent runs no more of the commands that were sent before that.
    stamp, record: the server's rows, for the host to keep (`bus.saved_records`). The agent's report omits both.
    """

    database: str
    workflow: str
    step: str
    attempt: int
    epoch: int
    server: str
    host: str
    overrides: tuple[str, ...] = ()
    user_token: str | None = None
    conductor: str = ""
    undoing: bool = False
    stamp: Stamp | None = None
    record: bytes = b""

    def __repr__(self) -> str:
        return f"CommandId({self.id!r}, epoch={self.epoch}, server={self.server!r}, host={self.host!r})"

    @property
    def id(self) -> str:
        """The command's id as a string: `workflow/step/attempt`."""
        return f"{self.workflow}/{self.step}/{self.attempt}"


class Spawn(msgspec.Struct, frozen=True):
    """A command to create and start a guest. With `paused` it stays paused until `Power(state="running")`.

    limits: the scheduler's limits, which the claim of NUMA cells must respect.
    devices_from: for each PCI request, the resource providers claimed in Placement, if any.
    replace: an existing guest of this server on the host is stale and is removed first.
    first: the server is new, so the host's options for new servers apply.
    on_shared_storage: for an evacuation, whether the host must or must not reach the old host's files; None for either.
    """

    ticket: CommandId
    guest: GuestSpec
    paused: bool = False
    limits: dict[str, float] = {}
    devices_from: dict[str, list[str]] = {}
    replace: bool = False
    first: bool = False
    on_shared_storage: bool | None = None


class Destroy(msgspec.Struct, frozen=True):
    """A command to stop a guest, disconnect its disks and delete its local disks. Idempotent."""

    ticket: CommandId
    disks: tuple[Disk, ...] = ()


class Power(msgspec.Struct, frozen=True):
    """A command to bring a guest to a power state.

    timeout: seconds allowed for a clean shutdown. Unless it is 0, the host's `shutdown_timeout` replaces it for the
        state "shutdown".
    guest: for the state "running", the spec from which a stopped guest is started.
    shares, disks: for the state "shutdown", the shares to unmount and the disks to disconnect once the guest is off.
    if_there: succeed even if the guest does not exist.
    reverted: the resize or cold migration whose original this guest is, and whose revert cannot be undone any more.

    Release 0.1.0 omits `guest`, and sends the state "reboot-hard" instead of `Reboot`.
    """

    ticket: CommandId
    state: Literal["running", "paused", "shutdown", "suspended", "reboot-soft", "reboot-hard"]
    timeout: int = 60
    guest: GuestSpec | None = None
    shares: tuple[Share, ...] = ()
    disks: tuple[Disk, ...] = ()
    if_there: bool = False
    reverted: str = ""


class Reboot(msgspec.Struct, frozen=True):
    """A command to hard-reboot a guest: power it off, and start it with the volumes and ports given in `guest`.

    disks: the disks as they are connected before the reboot.
    """

    ticket: CommandId
    guest: GuestSpec
    disks: tuple[Disk, ...] = ()


class Rebuild(msgspec.Struct, frozen=True, omit_defaults=True):
    """A command to restart a guest with a new root disk, and with the volumes and ports given in `guest`.

    disks: the disks as they are connected before the rebuild.
    keep_ephemeral: preserve the contents of ephemeral disks and swap.
    paused: leave the guest paused after it starts.
    timeout: seconds allowed for a clean shutdown, as in `Power`.
    """

    ticket: CommandId
    guest: GuestSpec
    disks: tuple[Disk, ...] = ()
    keep_ephemeral: bool = False
    paused: bool = False
    timeout: int = 60


class Rescue(msgspec.Struct, frozen=True):
    """A command to boot a guest from a rescue image, with the guest's root disk attached as an additional disk.

    guest: the full spec; its admin_password is for the rescue system.
    device: the image's hw_rescue_device ("disk", "cdrom" or "floppy").
    bus: the image's hw_rescue_bus ("virtio", "usb" …).

    If `device` and `bus` are None, the rescue image becomes the first disk, and the root disk comes after it.
    """

    ticket: CommandId
    guest: GuestSpec
    image: Image
    device: str | None = None
    bus: str | None = None


class Unrescue(msgspec.Struct, frozen=True):
    """A command to end a rescue and boot the guest from its own disks again."""

    ticket: CommandId
    guest: GuestSpec


class UploadSnapshot(msgspec.Struct, frozen=True):
    """A command to upload a guest's root disk to the image service. image: the id of an image without data yet.

    token: the user's token, so that their project's limits apply to the upload. Without it, the agent's service user
    uploads.
    """

    ticket: CommandId
    image: str
    token: str | None = None

    def __repr__(self) -> str:
        return f"UploadSnapshot({self.ticket!r}, {self.image!r})"


class MigrateDiskAndPowerOff(msgspec.Struct, frozen=True):
    """A command to the source host of a cold migration: shut the guest down, and keep it for a revert.

    Its result is the input of `FinishMigration`.
    """

    ticket: CommandId
    migration: str
    shutdown: Power


class FinishMigration(msgspec.Struct, frozen=True):
    """A command to create a cold-migrated guest's copy on the destination host.

    packed: the source host's data for copying the guest, as returned by `MigrateDiskAndPowerOff`.
    start: start the copy paused; otherwise it stays off.
    limits: the scheduler's limits for the NUMA claim.
    devices_from: the resource providers claimed for each PCI request.
    """

    ticket: CommandId
    migration: str
    guest: GuestSpec
    packed: dict[str, Any]
    start: bool = True
    limits: dict[str, float] = {}
    devices_from: dict[str, list[str]] = {}


class ActivateGuestVersion(msgspec.Struct, frozen=True):
    """A command to choose which guest of a cold migration is active on this host: the original or the copy.

    guest: the spec from which to start the chosen guest; None to not start it.
    if_packed: also succeed if the guest exists but the migration has not touched it yet.
    """

    ticket: CommandId
    migration: str
    version: Version
    guest: GuestSpec | None = None
    paused: bool = False
    if_packed: bool = False


class DiscardGuestVersion(msgspec.Struct, frozen=True):
    """A command to delete one of a cold migration's two guests, the original or the copy. Idempotent.

    A guest that runs, or to which the server has returned, is not deleted. The result then has `in_use`.

    disks: the disks that may still be connected to that guest.
    """

    ticket: CommandId
    migration: str
    version: Version
    disks: tuple[Disk, ...] = ()


class CrashDump(msgspec.Struct, frozen=True):
    """A command to make a guest's kernel write a crash dump."""

    ticket: CommandId


class DeviceChange(msgspec.Struct, frozen=True, omit_defaults=True):
    """A command to attach or detach one disk or network interface of a running or stopped guest.

    timeout: seconds allowed for the guest to release the device.
    """

    ticket: CommandId
    disk: Disk | None = None
    attach: bool = True
    vif: Vif | None = None
    timeout: int = 160


class GrowDisk(msgspec.Struct, frozen=True):
    """A command to notify a guest of the new size of an attached disk."""

    ticket: CommandId
    disk: Disk


class SwapDisk(msgspec.Struct, frozen=True):
    """A command to copy a guest's disk to a new disk, which then replaces it."""

    ticket: CommandId
    old: Disk
    new: Disk


class VolumeSnapshot(msgspec.Struct, frozen=True, omit_defaults=True):
    """A command to create or merge a snapshot of a file-based volume (see `virt.driver.VolumeSnapshots`).

    take: the new file that the guest writes to after the snapshot; None for a merge.
    merge: the file to commit into its backing file `into`. With None, the files above `into` are pulled into the active
        file instead.
    into: the backing file; None pulls in all backing files.

    When creating a snapshot, `merge` and `into` are both None.
    """

    ticket: CommandId
    volume: str
    take: str | None = None
    merge: str | None = None
    into: str | None = None


class Unmount(msgspec.Struct, frozen=True):
    """A command to unmount the shares of a stopped guest. Idempotent."""

    ticket: CommandId
    shares: tuple[Share, ...]


# -- RPC methods -------------------------------------------------------------------------------------------------

guest_spawn: Call[Spawn, None] = Call("guest_spawn", "agent", Spawn)
guest_destroy: Call[Destroy, None] = Call("guest_destroy", "agent", Destroy, urgent=True)
guest_power: Call[Power, None] = Call("guest_power", "agent", Power)
guest_reboot: Call[Reboot, None] = Call("guest_reboot", "agent", Reboot, urgent=True)
guest_rebuild: Call[Rebuild, None] = Call("guest_rebuild", "agent", Rebuild)
guest_rescue: Call[Rescue, None] = Call("guest_rescue", "agent", Rescue)
guest_unrescue: Call[Unrescue, None] = Call("guest_unrescue", "agent", Unrescue)
guest_snapshot: Call[UploadSnapshot, None] = Call("guest_snapshot", "agent", UploadSnapshot)
guest_pack: Call[MigrateDiskAndPowerOff, None] = Call("guest_pack", "agent", MigrateDiskAndPowerOff)
guest_unpack: Call[FinishMigration, None] = Call("guest_unpack", "agent", FinishMigration)
guest_activate: Call[ActivateGuestVersion, None] = Call("guest_activate", "agent", ActivateGuestVersion)
guest_discard: Call[DiscardGuestVersion, None] = Call("guest_discard", "agent", DiscardGuestVersion)
guest_crash_dump: Call[CrashDump, None] = Call("guest_crash_dump", "agent", CrashDump)
# The wire name is that of release 0.1.0, which attached only disks.
guest_device: Call[DeviceChange, None] = Call("guest_disk", "agent", DeviceChange)
guest_grow_disk: Call[GrowDisk, None] = Call("guest_grow_disk", "agent", GrowDisk)
guest_swap_disk: Call[SwapDisk, None] = Call("guest_swap_disk", "agent", SwapDisk)
guest_volume_snapshot: Call[VolumeSnapshot, None] = Call("guest_volume_snapshot", "agent", VolumeSnapshot)
guest_unmount: Call[Unmount, None] = Call("guest_unmount", "agent", Unmount)
