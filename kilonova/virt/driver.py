"""The protocols of hypervisor drivers. A driver implements those that its hypervisor can do.

Callers reach a protocol only through `need`, so that an operation whose protocol is missing answers Unsupported (501).
Drivers know guests and hosts; they must not know workflows, databases, the API, or each other.
`docs/extend/drivers.md` explains how to write one, `virt/conformance/rules.py` tests it.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Literal, Protocol, TypeVar, runtime_checkable

from kilonova.bus.calls import GUEST_NOT_FOUND, SHARE_FAILED
from kilonova.bus.consoles import ConsoleAddress, ConsoleKind
from kilonova.bus.diagnostics import Diagnostics
from kilonova.bus.guest import Disk, GuestSpec, Image, Share, Version, Vif
from kilonova.core.errors import Conflict, Invalid, KilonovaError, NotFound, TryAgain, Unsupported
from kilonova.core.image_data import ImageData as ImageData
from kilonova.virt.host import Held, HostIdentity, HostState, Usage

T = TypeVar("T")

PowerTarget = Literal["running", "paused", "suspended", "shutdown", "reboot-soft"]
Device = Disk | Vif
Keep = Literal["nothing", "root", "ephemeral", "all"]
"""Disks on the host itself that stay when a guest is removed: none, the root disk, ephemeral disks and swap, or all."""


class HostUnknown(NotFound):
    code, message = "host_unknown", "Host {host} is not served here."


class GuestNotFound(NotFound):
    code, message = GUEST_NOT_FOUND, "The hypervisor has no guest {server}."


class HypervisorSilent(TryAgain):
    """The hypervisor has died or hangs. Any call may raise it, and may have been carried out all the same."""

    code, message = "hypervisor_silent", "The hypervisor of the host does not answer."


class GuestFailed(KilonovaError):
    """The hypervisor could not do it; another host may."""

    code, message = "guest_failed", "The hypervisor failed: {reason}"


class GuestAborted(KilonovaError):
    """The hypervisor could not do it, and no other host will."""

    code, message = "guest_aborted", "The hypervisor gave up: {reason}"


class GuestUnharmed(Conflict):
    """The hypervisor did not do it, and the guest is as it was before: its server keeps its state."""

    code, message = "guest_unharmed", "The hypervisor refused, and the guest is as it was: {reason}"


class GuestNotRunning(GuestUnharmed):
    code, message = "guest_not_running", "Guest {server} is not running, so it cannot become {state}."


class ConsoleUnavailable(Invalid):
    """The host does not offer consoles of this type, or its operator has switched them off."""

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
    """A guest as the hypervisor sees it; power_state is a number of `core.states`."""

    server: str
    name: str
    power_state: int


Changed = Callable[[str, GuestState, str], None]
"""`changed(host, guest, reason)`: the reason as a few words for people, as "shut down by the guest"."""


class Sources(Protocol):
    """What a driver may ask for while it makes a guest or a snapshot. The agent provides it."""

    def image(self, image: str) -> ImageData:
        """Read an image of the image service. ImageNotFound, ImageNotActive, Unavailable."""
        ...

    def upload(self, image: str, data: ImageData) -> None:
        """Store bytes and their formats in an image's record; one that has its bytes is done, and none are read.

        ImageNotFound, ImageConflict, QuotaExceeded, Unavailable.
        """
        ...

    def config_drive(self, guest: GuestSpec) -> Mapping[str, bytes]:
        """Return the files of the guest's config drive by their paths, for a volume with the label `config-2`.

        Unavailable.
        """
        ...


class Driver(Protocol):
    """What every driver has."""

    name: str
    quick: bool
    """Whether every command ends within about a millisecond, so that it may run on the thread that brings it."""

    def capabilities(self) -> frozenset[str]:
        """Standard COMPUTE_* traits of what the driver can do; the same for all its hosts."""
        ...

    def close(self) -> None:
        """Let go of files and connections; guests stay as they are."""
        ...


@runtime_checkable
class Inventory(Protocol):
    """Which hosts there are and what they have. All but `hosts` raise HostUnknown."""

    def hosts(self) -> Sequence[str]:
        """Names of the hosts served, in a stable order."""
        ...

    def identity(self, host: str) -> HostIdentity:
        """Who the host is; the same at every call."""
        ...

    def state(self, host: str) -> HostState:
        """Sizes, devices and traits as they are now."""
        ...

    def connector(self, host: str) -> Mapping[str, Any]:
        """How the host reaches volumes, in the volume service's words: host, ip, initiator, nqn, multipath …"""
        ...

    def usage(self, hosts: Iterable[str]) -> Mapping[str, Usage]:
        """What the guests of these hosts hold; a host without guests may be left out."""
        ...


@runtime_checkable
class Health(Protocol):
    """Hypervisors that can die or hang while their agent runs. Their hosts are disabled for that time."""

    def silent_hosts(self) -> Collection[str]:
        """Return the hosts whose hypervisor does not answer.

        Does not wait. `Inventory` gives its last answers for them.
        """
        ...


@runtime_checkable
class Lifecycle(Protocol):
    """Guests come, change power state, and go. Every command done already is done: repeating it changes nothing.

    `remove` may come while another call for the same guest is running in another thread; that one may then fail.
    """

    def start(self, host: str, guest: GuestSpec, *, paused: bool = False) -> GuestState:
        """Make what is missing of the guest, its disks and connections, and start it, paused on request.

        A guest that is there and not off is done. One that is off, or whose disks were kept by `remove`, is started
        with the devices of this spec and the content of its disks. Its shares are mounted already (`Shares`).
        The root disk of one that is `existing` is never made anew. GuestFailed, GuestAborted: nothing new is left then.
        """
        ...

    def remove(self, host: str, server: str, disks: Sequence[Disk], *, keep: Keep = "nothing") -> None:
        """Stop the guest without asking it, disconnect its volumes, unmount its shares, and delete its local disks.

        disks: those of its spec, also when the guest itself is gone already; none for a guest whose server nobody knows
        any more. A guest that is not there is done.
        """
        ...

    def power(self, host: str, server: str, state: PowerTarget, timeout: int) -> GuestState:
        """Bring the guest to the state; from off, "running" starts it as it last was.

        timeout: seconds for a clean shutdown, after which the guest is stopped; 0 stops it at once. GuestNotFound;
        GuestNotRunning where a guest that is off should pause or suspend; GuestUnharmed.
        """
        ...

    def guest(self, host: str, server: str) -> GuestState:
        """Return the guest as it is. GuestNotFound."""
        ...

    def guests(self, host: str) -> Sequence[GuestState]:
        """All guests of a host, those that nobody asked for included; in NOSTATE if only their files are left."""
        ...


@runtime_checkable
class Watch(Protocol):
    """Guests that change by themselves: they shut down, crash, or are paused by a full disk."""

    def watch(self, changed: Changed) -> None:
        """Call `changed` from now on, from any thread, for each change that no call of these protocols has made."""
        ...


@runtime_checkable
class Pinning(Protocol):
    """Guests get the host CPUs, memory pages and devices that their spec names, and the driver remembers which.

    `start` has written it down when it returns, `remove` has forgotten it.
    """

    def held(self, hosts: Iterable[str]) -> Mapping[str, Sequence[Held]]:
        """What the guests of these hosts have for themselves; guests without, and hosts without such, are left out."""
        ...


@runtime_checkable
class Devices(Protocol):
    """Disks and interfaces of a guest that runs or is off. A volume is known by its id, an interface by its port's."""

    def attach(self, host: str, server: str, device: Device) -> None:
        """Connect the device and give it to the guest; attached already is done. GuestNotFound, GuestUnharmed."""
        ...

    def detach(self, host: str, server: str, device: Device, timeout: int) -> None:
        """Take the device from the guest and disconnect it; not attached is done.

        Returns when the guest has let go of it; GuestUnharmed when it has not after `timeout` seconds. GuestNotFound.
        """
        ...


@runtime_checkable
class Growing(Protocol):
    """Disks that become larger while guests use them. The driver has the capability COMPUTE_VOLUME_EXTEND."""

    def grow(self, host: str, server: str, disk: Disk) -> None:
        """Tell a guest the size that an attached disk has now; one that is off learns it when it starts.

        GuestNotFound; GuestUnharmed for a disk that it does not have.
        """
        ...


@runtime_checkable
class Swapping(Protocol):
    """The data of a disk move to another one while the guest uses it."""

    def swap(self, host: str, server: str, old: Disk, new: Disk) -> None:
        """Copy all data, and have the guest use the new disk from then on. Done already is done.

        GuestNotFound; GuestUnharmed when the guest has kept the old disk.
        """
        ...


@runtime_checkable
class Snapshots(Protocol):
    """Root disks on the host itself, copied into images from which guests can be started."""

    def snapshot(self, host: str, server: str, image: str) -> None:
        """Give the root disk as it is now to `Sources.upload`. The guest has the same power state afterwards.

        GuestNotFound, GuestUnharmed, GuestFailed, and what `upload` raises.
        """
        ...


@runtime_checkable
class Quiescing(Protocol):
    """Guests that flush and freeze their file systems, so that snapshots of their volumes are consistent."""

    def quiesce(self, host: str, server: str, on: bool) -> None:
        """Freeze them, or thaw them; done already is done, and a guest that is off is thawed.

        GuestNotFound; GuestUnharmed when the guest cannot freeze them, for instance because it does not run.
        """
        ...


@runtime_checkable
class VolumeSnapshots(Protocol):
    """Snapshots of volumes that are files, as on NFS, which only the hypervisor can take while a guest has them open.

    A snapshot freezes the file that the guest writes to, and begins another one on top of it. All files of a volume are
    in one folder, and are named without it.
    """

    def take_snapshot(self, host: str, server: str, volume: str, file: str) -> None:
        """Have the guest write to this new file; one that does so already is done. GuestNotFound, GuestUnharmed."""
        ...

    def merge_snapshot(self, host: str, server: str, volume: str, file: str | None, into: str | None) -> None:
        """Merge a file with the one below it; merged already is done. GuestNotFound, GuestUnharmed.

        `file` goes into the file `into` below it, to which the guest writes then if it wrote to `file`. If `file` is
        None, what is above `into` goes into the file that the guest writes to, for None all of the files below that.
        """
        ...


@runtime_checkable
class Shares(Protocol):
    """Shares of the shared file system service: the host mounts them, guests find them through virtiofs.

    Hosts that can do it have the traits COMPUTE_STORAGE_VIRTIO_FS and COMPUTE_MEM_BACKING_FILE. Several guests of a
    host may have the same share.
    """

    def mount(self, host: str, server: str, share: Share) -> None:
        """Mount a share for a guest that is to be started; mounted already is done. ShareFailed."""
        ...

    def unmount(self, host: str, server: str, share: Share) -> None:
        """Unmount a share that the guest had; it stays mounted for other guests. Not mounted is done.

        ShareFailed; GuestUnharmed while the guest is not off.
        """
        ...


@runtime_checkable
class ImageCache(Protocol):
    """Images that a host keeps, so that later guests start from them without a download."""

    def cache_image(self, host: str, image: str) -> None:
        """Load the image unless the host has it. ImageNotFound, ImageNotActive, Unavailable, GuestFailed."""
        ...

    def cached_images(self, host: str) -> Collection[str]:
        """Return the ids of the images that the host has."""
        ...


@runtime_checkable
class Rescue(Protocol):
    """A guest is started from another image, so that its user can repair its own root disk."""

    def rescue(self, host: str, guest: GuestSpec, with_image: Image, device: str | None, bus: str | None) -> GuestState:
        """Stop the guest and start it from the image, its own root disk attached as well. Done already is done.

        device and bus: as in `bus.guest_commands.Rescue`. GuestFailed, GuestUnharmed.
        """
        ...

    def unrescue(self, host: str, guest: GuestSpec) -> GuestState:
        """Stop the rescue system and start the guest from its own disks; one that is not in rescue is left as it is.

        GuestFailed, GuestNotFound.
        """
        ...


@runtime_checkable
class Moving(Protocol):
    """Resize and cold migration. The guest has two versions until one is discarded: its original, and a copy.

    Both may be on one host. Then all other calls concern the current one. The other is off, and `Pinning` lists what
    it holds under any other id. `remove` deletes both, unless it keeps the disks.
    """

    def pack(self, host: str, server: str, migration: str) -> Mapping[str, Any]:
        """Make a guest that is off the original. Returns what `unpack` needs to fetch it, as JSON. GuestNotFound."""
        ...

    def unpack(self, host: str, guest: GuestSpec, migration: str, packed: Mapping[str, Any]) -> None:
        """Create the copy with the sizes of this spec, off and current. It replaces a leftover guest. GuestFailed."""
        ...

    def activate(self, host: str, server: str, migration: str, version: Version) -> None:
        """Make a version the current one; current already is done. GuestNotFound if the host does not have it."""
        ...

    def discard(self, host: str, server: str, migration: str, version: Version, disks: Sequence[Disk]) -> None:
        """Delete a version as `remove` does, and no other guest; the other one is current then. Not there is done."""
        ...


@runtime_checkable
class Passwords(Protocol):
    """Guests whose administrator's password can be changed from outside, mostly through an agent in the guest."""

    def set_password(self, host: str, server: str, password: str) -> None:
        """Change it, and return when the guest has done so. GuestNotFound, GuestUnharmed."""
        ...


@runtime_checkable
class CrashDumps(Protocol):
    """Guests whose kernel can be told to write a crash dump, mostly by a non-maskable interrupt."""

    def crash_dump(self, host: str, server: str) -> None:
        """Tell the guest, and do not wait for what it does then. GuestNotFound, GuestUnharmed."""
        ...


@runtime_checkable
class Console(Protocol):
    """What a guest wrote on its serial console."""

    def console_output(self, host: str, server: str) -> str:
        """Return all of it. GuestNotFound."""
        ...


@runtime_checkable
class RemoteConsoles(Protocol):
    """Consoles that users open: VNC, SPICE, serial and WebMKS. Users reach them through the console proxy."""

    def console_address(self, host: str, server: str, kind: ConsoleKind) -> ConsoleAddress:
        """Where the guest's console listens now, for as long as the guest runs.

        ConsoleUnavailable if its guests have no console of this kind; GuestNotFound; GuestOff.
        """
        ...


@runtime_checkable
class Insight(Protocol):
    """Counters of running guests."""

    def diagnostics(self, host: str, server: str) -> Diagnostics:
        """What the hypervisor measures of the guest. GuestNotFound."""
        ...


def need(driver: Driver, protocol: Callable[..., T]) -> T:
    """Return the driver as one of the protocols of this file. NotInDriver when it does not implement it."""
    if _implements(type(driver), protocol):
        return driver  # type: ignore[return-value]  # just checked; a protocol class is no type[T] to mypy
    raise NotInDriver(driver=driver.name, protocol=getattr(protocol, "__name__", "that").lower())


def offers(driver: Driver, protocol: Callable[..., object]) -> bool:
    """Return whether the driver implements a protocol, for what can be done without."""
    return _implements(type(driver), protocol)


def silent_hosts(driver: Driver) -> frozenset[str]:
    """Return the hosts whose hypervisor does not answer; none for a driver without `Health`."""
    return frozenset(need(driver, Health).silent_hosts() if offers(driver, Health) else ())


@lru_cache(maxsize=64)
def _implements(driver: type, protocol: Any) -> bool:
    return issubclass(driver, protocol)
