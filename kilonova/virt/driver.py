"""The protocols of hypervisor drivers. A driver implements those that its hypervisor supports.

Callers get a protocol only through `need`, so an operation whose protocol is missing raises Unsupported (501). Drivers
know guests and hosts; they must not depend on workflows, databases, the API, or each other.
`docs/contributing/drivers.md` explains how to write a driver, and `virt/conformance/rules.py` tests it.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from functools import lru_cache
from typing import Any, Literal, Protocol, TypeVar, runtime_checkable

from kilonova.bus.calls import GUEST_NOT_FOUND, SHARE_FAILED
from kilonova.bus.consoles import ConsoleAddress, ConsoleKind
from kilonova.bus.diagnostics import Diagnostics
from kilonova.bus.guest import Disk, GuestSpec, Image, Share, Version, Vif
from kilonova.core import aliases
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Conflict, Invalid, KilonovaError, NotFound, TryAgain, Unsupported
from kilonova.core.image_data import ImageData as ImageData
from kilonova.virt.host import DedicatedResources, HostIdentity, HostState, Usage

T = TypeVar("T")

PowerTarget = Literal["running", "paused", "suspended", "shutdown", "reboot-soft"]
Device = Disk | Vif
Keep = Literal["nothing", "root", "ephemeral", "all", "pool"]
"""Which local disks stay when a guest is removed. "ephemeral" includes swap; "pool" means those in `disk_pool`."""


class HostUnknown(NotFound):
    code, message = "host_unknown", "Host {host} is not served here."


class GuestNotFound(NotFound):
    code, message = GUEST_NOT_FOUND, "The hypervisor has no guest {server}."


class HypervisorUnreachable(TryAgain):
    """The hypervisor is down or hangs. Any driver call may raise this, and may still have taken effect."""

    code, message = "hypervisor_silent", "The hypervisor of the host does not answer."


class GuestFailed(KilonovaError):
    """The hypervisor failed to carry out the operation; it may succeed on another host."""

    code, message = "guest_failed", "The hypervisor failed: {reason}"


class GuestAborted(KilonovaError):
    """The hypervisor failed to carry out the operation, and it would fail on every other host too."""

    code, message = "guest_aborted", "The hypervisor gave up: {reason}"


class GuestUnharmed(Conflict):
    """The operation failed without changing the guest, so the server keeps its state instead of going to ERROR."""

    code, message = "guest_unharmed", "The hypervisor refused, and the guest is as it was: {reason}"


class GuestNotRunning(GuestUnharmed):
    code, message = "guest_not_running", "Guest {server} is not running, so it cannot become {state}."


class ConsoleUnavailable(Invalid):
    """The host does not support this console type, or the operator has disabled it."""

    code, message = "console_unavailable", "Unavailable console type {type}."


class GuestOff(Conflict):
    code, message = "guest_off", "The guest of instance {server} is off, so its console cannot be opened."


class ShareFailed(KilonovaError):
    """The host could not mount or unmount a share."""

    code, message = SHARE_FAILED, "Share {share} cannot be {done} on host {host}: {reason}"


class NotInDriver(Unsupported):
    code, message = "not_in_driver", "The {driver} driver does not offer {protocol}."


@dataclass(frozen=True, slots=True)
class GuestState:
    """A guest as the hypervisor reports it. power_state: one of `core.states`. died: it is off after a crash."""

    server: str
    name: str
    power_state: int
    died: bool = False


Changed = Callable[[str, GuestState, str], None]
"""Callback `changed(host, guest, reason)`. The reason is human-readable, such as "shut down by the guest"."""


class Sources(Protocol):
    """The callbacks that the compute agent gives a driver: image download and upload, config drive contents."""

    def image(self, image: str) -> ImageData:
        """Download an image from the image service. Raises ImageNotFound, ImageNotActive or Unavailable."""
        ...

    def upload(self, image: str, data: ImageData) -> None:
        """Upload disk data to an existing Glance image. Does not read `data` if the image already has data.

        Raises ImageNotFound, ImageConflict, QuotaExceeded or Unavailable.
        """
        ...

    def config_drive(self, guest: GuestSpec) -> Mapping[str, bytes]:
        """Return the files of the guest's config drive by path, for a file system labelled `config-2`.

        Raises Unavailable if they cannot be fetched.
        """
        ...


class Driver(Protocol):
    """The base protocol that every hypervisor driver implements."""

    name: str
    quick: bool
    """Whether every command ends within about a millisecond, so that it may run on the receiving thread."""

    def capabilities(self) -> frozenset[str]:
        """Return the standard COMPUTE_* traits of the driver, which are the same for all its hosts."""
        ...

    def close(self) -> None:
        """Close the driver's files and connections. Guests are not affected."""
        ...


@runtime_checkable
class Inventory(Protocol):
    """Driver protocol that lists hosts and their resources. All methods but `hosts` raise HostUnknown."""

    def hosts(self) -> Sequence[str]:
        """Return the names of the driver's hosts, in a stable order."""
        ...

    def identity(self, host: str) -> HostIdentity:
        """Return the host's name, UUID and hypervisor details, which are the same at every call."""
        ...

    def state(self, host: str) -> HostState:
        """Return the host's current capacity, devices and traits."""
        ...

    def connector(self, host: str) -> Mapping[str, Any]:
        """Return the host's volume connector in Cinder's format: host, ip, initiator, nqn, multipath and so on."""
        ...

    def usage(self, hosts: Iterable[str]) -> Mapping[str, Usage]:
        """Return the resources that guests use on each host. Hosts without guests may be omitted."""
        ...


@runtime_checkable
class Health(Protocol):
    """Driver protocol that reports unreachable hypervisors. Their hosts are disabled until they recover."""

    def silent_hosts(self) -> Collection[str]:
        """Return the hosts whose hypervisor is unreachable, without blocking.

        For these hosts, `Inventory` returns its last known values.
        """
        ...


@runtime_checkable
class Lifecycle(Protocol):
    """Driver protocol to create and remove guests and change their power state. All methods are idempotent.

    `remove` may run concurrently with another call for the same guest; that call may then fail.
    """

    def start(self, host: str, guest: GuestSpec, *, paused: bool = False) -> GuestState:
        """Create the guest and any missing disks and connections, and start it, optionally paused.

        Does nothing if the guest exists and is not shut off. A guest that is shut off, or whose disks `remove`
        preserved, starts with the devices of this spec and its existing disks. Its shares are already mounted
        (`Shares`). If the spec has `existing` set, the root disk is never recreated. Raises GuestFailed or
        GuestAborted, after removing all that this call created.
        """
        ...

    def remove(self, host: str, server: str, disks: Sequence[Disk], *, keep: Keep = "nothing") -> None:
        """Force the guest off, disconnect its volumes, unmount its shares, and delete its local disks.

        disks: the disks of its spec, even if the guest is already gone; empty if its server is unknown. Succeeds if the
        guest does not exist.
        """
        ...

    def power(self, host: str, server: str, state: PowerTarget, timeout: int) -> GuestState:
        """Change the guest's power state. "running" starts a stopped guest with its last configuration.

        timeout: seconds to wait for a clean shutdown before forcing the guest off; 0 forces it off at once. Raises
        GuestNotFound, GuestUnharmed, or GuestNotRunning on a request to pause or suspend a stopped guest.
        """
        ...

    def guest(self, host: str, server: str) -> GuestState:
        """Return the guest's current state. Raises GuestNotFound."""
        ...

    def guests(self, host: str) -> Sequence[GuestState]:
        """List all guests of a host, including orphans. A guest of which only files remain is in NOSTATE."""
        ...


@runtime_checkable
class Watch(Protocol):
    """Driver protocol for unrequested power state changes, such as a shutdown from inside or a crash."""

    def watch(self, changed: Changed) -> None:
        """Register a callback for power state changes that no driver call caused. It may run on any thread."""
        ...


@runtime_checkable
class Pinning(Protocol):
    """Driver protocol that tracks the host CPUs, memory pages and PCI devices dedicated to each guest.

    The guest's spec names them. The driver has recorded them when `start` returns, and released them when `remove`
    returns.
    """

    def held(self, hosts: Iterable[str]) -> Mapping[str, Sequence[DedicatedResources]]:
        """Return the dedicated resources of each guest, by host. Omits guests and hosts that have none."""
        ...


@runtime_checkable
class Devices(Protocol):
    """Driver protocol to attach and detach volumes and interfaces of a running or stopped guest.

    A volume is identified by its id, an interface by its port id.
    """

    def attach(self, host: str, server: str, device: Device) -> None:
        """Connect the device to the host and attach it to the guest.

        Idempotent. Raises GuestNotFound or GuestUnharmed.
        """
        ...

    def detach(self, host: str, server: str, device: Device, timeout: int) -> None:
        """Detach the device from the guest and disconnect it from the host. Idempotent.

        Returns once the guest has released the device. Raises GuestUnharmed if it has not within `timeout` seconds, and
        GuestNotFound.
        """
        ...


@runtime_checkable
class VolumeExtend(Protocol):
    """Driver protocol to extend attached volumes. The driver also reports the trait COMPUTE_VOLUME_EXTEND."""

    def grow(self, host: str, server: str, disk: Disk) -> None:
        """Notify the guest of an attached volume's new size. A stopped guest sees it at its next start.

        Raises GuestNotFound, or GuestUnharmed if the volume is not attached.
        """
        ...


@runtime_checkable
class VolumeSwap(Protocol):
    """Driver protocol to replace an attached volume with another while the guest runs."""

    def swap(self, host: str, server: str, old: Disk, new: Disk) -> None:
        """Copy all data from the old volume to the new one, and switch the guest over. Idempotent.

        Raises GuestNotFound, or GuestUnharmed if the guest still uses the old volume.
        """
        ...


@runtime_checkable
class Snapshots(Protocol):
    """Driver protocol to copy a guest's local root disk into a bootable image."""

    def snapshot(self, host: str, server: str, image: str) -> None:
        """Upload the current root disk through `Sources.upload`, preserving the guest's power state.

        Raises GuestNotFound, GuestUnharmed, GuestFailed, and the errors of `upload`.
        """
        ...


@runtime_checkable
class Quiescing(Protocol):
    """Driver protocol to flush and freeze a guest's file systems, for consistent volume snapshots."""

    def quiesce(self, host: str, server: str, on: bool) -> None:
        """Freeze the guest's file systems if `on`, else thaw them. Idempotent.

        A stopped guest counts as thawed. Raises GuestNotFound, or GuestUnharmed if the guest cannot freeze them, for
        example because it is not running.
        """
        ...


@runtime_checkable
class VolumeSnapshots(Protocol):
    """Driver protocol for assisted snapshots of file-backed volumes, such as those on NFS.

    Only the hypervisor can snapshot such a volume while a guest has it open. A snapshot makes the active file read-only
    and adds a new overlay file on top. All files of a volume are in one directory, and their names have no path.
    """

    def take_snapshot(self, host: str, server: str, volume: str, file: str) -> None:
        """Redirect the guest's writes on a volume to the new overlay `file`.

        Idempotent. Raises GuestNotFound or GuestUnharmed.
        """
        ...

    def merge_snapshot(self, host: str, server: str, volume: str, file: str | None, into: str | None) -> None:
        """Delete a volume snapshot by merging files of the volume's backing chain.

        `file` is committed into its backing file `into`, which becomes the active file if `file` was. If `file` is
        None, the files above `into` are pulled into the active file; if `into` is None too, all backing files are.
        Idempotent. Raises GuestNotFound or GuestUnharmed.
        """
        ...


@runtime_checkable
class Shares(Protocol):
    """Driver protocol for Manila shares, which the host mounts and exposes to guests through virtiofs.

    Supporting hosts have the traits COMPUTE_STORAGE_VIRTIO_FS and COMPUTE_MEM_BACKING_FILE. Several guests of a host
    may have the same share.
    """

    def mount(self, host: str, server: str, share: Share) -> None:
        """Mount a share on the host for a guest that is about to start. Idempotent. Raises ShareFailed."""
        ...

    def unmount(self, host: str, server: str, share: Share) -> None:
        """Unmount a guest's Manila share from the host, unless other guests still use the share. Idempotent.

        Raises ShareFailed, or GuestUnharmed if the guest is not shut off.
        """
        ...


@runtime_checkable
class ImageCache(Protocol):
    """Driver protocol for a host's image cache, from which guests start without a download."""

    def cache_image(self, host: str, image: str) -> None:
        """Download the image into the host's cache, unless it is cached already.

        Raises ImageNotFound, ImageNotActive, Unavailable or GuestFailed.
        """
        ...

    def cached_images(self, host: str) -> Collection[str]:
        """Return the ids of the images in the host's cache."""
        ...


@runtime_checkable
class Rescue(Protocol):
    """Driver protocol to boot a guest from a rescue image, so that its user can repair the root disk."""

    def rescue(self, host: str, guest: GuestSpec, with_image: Image, device: str | None, bus: str | None) -> GuestState:
        """Stop the guest and boot it from the rescue image, with its own root disk attached too.

        device, bus: as in `bus.guest_commands.Rescue`. Idempotent. Raises GuestFailed or GuestUnharmed.
        """
        ...

    def unrescue(self, host: str, guest: GuestSpec) -> GuestState:
        """Stop the rescue system and boot the guest from its own disks. Does nothing if it is not in rescue.

        Raises GuestFailed or GuestNotFound.
        """
        ...


@runtime_checkable
class ColdMigration(Protocol):
    """Driver protocol for resize and cold migration.

    Until one is discarded, the guest has two versions: the original and a resized copy. If both are on one host, all
    other driver calls act on the current version. The other version is shut off, and `Pinning` lists its resources
    under an id other than the server's. `remove` deletes both versions, unless it preserves the disks.
    """

    def pack(self, host: str, server: str, migration: str) -> Mapping[str, Any]:
        """Mark a stopped guest as a migration's source; return JSON data for `unpack`. Raises GuestNotFound."""
        ...

    def unpack(self, host: str, guest: GuestSpec, migration: str, packed: Mapping[str, Any]) -> None:
        """Create the resized copy of a guest on the destination, shut off; later calls act on this copy.

        Replaces a stale guest of the same server. Raises GuestFailed.
        """
        ...

    def activate(self, host: str, server: str, migration: str, version: Version) -> None:
        """Make the original or the resized copy (`version`) the guest that later driver calls act on. Idempotent.

        Raises GuestNotFound if the host does not have that version.
        """
        ...

    def discard(self, host: str, server: str, migration: str, version: Version, disks: Sequence[Disk]) -> None:
        """Delete the original or the copy (`version`) of a resized guest; later driver calls act on the remaining one.

        Deletes no other guest. Succeeds if the version does not exist.
        """
        ...


@runtime_checkable
class Passwords(Protocol):
    """Driver protocol to set a guest's admin password, usually through a guest agent."""

    def set_password(self, host: str, server: str, password: str) -> None:
        """Set the admin password and wait until the guest has applied it. Raises GuestNotFound or GuestUnharmed."""
        ...


@runtime_checkable
class CrashDumps(Protocol):
    """Driver protocol to trigger a kernel crash dump, usually with a non-maskable interrupt."""

    def crash_dump(self, host: str, server: str) -> None:
        """Trigger a crash dump in the guest without waiting for it. Raises GuestNotFound or GuestUnharmed."""
        ...


@runtime_checkable
class Console(Protocol):
    """Driver protocol to read a guest's serial console log."""

    def console_output(self, host: str, server: str) -> str:
        """Return the guest's whole console log. Raises GuestNotFound."""
        ...


@runtime_checkable
class RemoteConsoles(Protocol):
    """Driver protocol for VNC, SPICE, serial and WebMKS consoles, which users reach through the console proxy."""

    def console_address(self, host: str, server: str, kind: ConsoleKind) -> ConsoleAddress:
        """Return the address on which the guest's console listens. It is valid while the guest runs.

        Raises ConsoleUnavailable if the host does not support this console type, GuestNotFound or GuestOff.
        """
        ...


@runtime_checkable
class GuestDiagnostics(Protocol):
    """Driver protocol for the CPU, memory, disk and network statistics of running guests."""

    def diagnostics(self, host: str, server: str) -> Diagnostics:
        """Return the hypervisor's statistics for the guest. Raises GuestNotFound."""
        ...


def need(driver: Driver, protocol: Callable[..., T]) -> T:
    """Return the driver typed as the given protocol. Raises NotInDriver if it does not implement the protocol."""
    if _implements(type(driver), protocol):
        return driver  # type: ignore[return-value]  # just checked; a protocol class is no type[T] to mypy
    raise NotInDriver(driver=driver.name, protocol=getattr(protocol, "__name__", "that").lower())


def offers(driver: Driver, protocol: Callable[..., object]) -> bool:
    """Return whether the driver implements a protocol. Use it for optional features."""
    return _implements(type(driver), protocol)


def silent_hosts(driver: Driver) -> frozenset[str]:
    """Return the hosts whose hypervisor is unreachable; empty if the driver does not implement `Health`."""
    return frozenset(need(driver, Health).silent_hosts() if offers(driver, Health) else ())


@lru_cache(maxsize=64)
def _implements(driver: type, protocol: Any) -> bool:
    return issubclass(driver, protocol)


aliases.install(globals())
