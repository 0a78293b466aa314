"""The data that the two hosts of a live migration exchange, and the state file that each host writes.

The state file is in the guest's directory, because libvirt does not allow metadata changes while a domain migrates.
"""

from __future__ import annotations

from datetime import datetime
from pathlib import Path
from typing import Final

import msgspec

from kilonova.bus.live_migration import Phase
from kilonova.disk_images import files
from kilonova.virt.driver import HypervisorUnreachable
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import Domain, libvirt
from kilonova.virt.libvirt.migration.file_transfer import Origin
from kilonova.virt.live_migration import Intervention

_BOOT_ID: Final = Path("/proc/sys/kernel/random/boot_id")
_PAUSED_AFTER_ARRIVAL: Final = ("USER", "IOERROR", "WATCHDOG", "POSTCOPY_FAILED")


class LocalDisk(msgspec.Struct, frozen=True):
    """A writable disk in a guest's directory.

    target: its device name, such as vda.
    size: in bytes.
    image: the name of its backing file in the image cache.
    """

    name: str
    target: str
    size: int
    image: str | None


class Description(msgspec.Struct, frozen=True):
    """The details of a guest that the source host of a live migration sends to the destination.

    cpu: the guest's <cpu> XML element, if the element names a CPU model. Else `host_cpu`, for destinations of
        earlier releases, which read only this field.
    name: the name of its domain. Earlier releases do not send it, and cannot rename a domain that they migrate.
    host_cpu: with host-passthrough, the CPU that the source gives to guests. Earlier releases do not send it.
    """

    origin: Origin
    disks: tuple[LocalDisk, ...]
    virt_type: str
    machine: str
    cpu: str | None
    name: str | None = None
    host_cpu: str | None = None


class Destination(msgspec.Struct, frozen=True):
    """The data that the destination host of a live migration sends to the source, such as its address.

    kernel: the destination's kernel boot id, which shows whether both hosts are on one machine.
    shared: whether the destination can see the source's disks.
    copied: the disks that must be copied.
    domain: the guest's domain XML with the destination's tap devices, volumes, consoles and CPUs.
    without_direct_io: those of `directory` and the volumes' files that lack O_DIRECT. Earlier releases send none.
    """

    host: str
    uri: str
    address: str
    kernel: str
    directory: str
    shared: bool
    copied: tuple[LocalDisk, ...]
    domain: str
    without_direct_io: tuple[str, ...] = ()


class IncomingState(msgspec.Struct, frozen=True, tag="incoming"):
    """The state of a live migration on its destination host."""

    migration: str
    landed: bool = False


class OutgoingState(msgspec.Struct, frozen=True, tag="outgoing"):
    """The state of a live migration on its source host.

    ran: whether the guest was running, not paused, at the start.
    shared_with: the destination host, if it takes over the guest's directory on shared storage.
    destination: the destination host, which takes over the guest's disks in Ceph.
    trouble_since: when it became unclear which host has the guest, or when post-copy was interrupted.
    """

    migration: str
    begun: datetime
    ran: bool
    shared_with: str | None
    phase: Phase = "pre-copy"
    intervention: Intervention | None = None
    trouble_since: datetime | None = None
    destination: str | None = None


MigrationState = IncomingState | OutgoingState
_decode = msgspec.json.Decoder(MigrationState).decode


def read_state(path: Path, migration: str | None = None) -> MigrationState | None:
    """Read a migration state file. Return None if it is missing or belongs to another migration."""
    try:
        note: MigrationState = _decode(path.read_bytes())
    except FileNotFoundError:
        return None
    except OSError as error:  # other errors would be mistaken for the end of the migration
        raise HypervisorUnreachable from error
    return note if migration in (None, note.migration) else None


def get_state_path(host: Hypervisor, server: str) -> Path:
    """Return the path of the host's migration state file for a guest."""
    return host.get_directory(server).get_migration_state_path(host.name)


def write_state(host: Hypervisor, server: str, note: MigrationState) -> None:
    """Atomically replace the host's migration state file for a guest."""
    with files.create_atomically(get_state_path(host, server)) as partial:
        partial.write_bytes(msgspec.json.encode(note))


def is_in_progress(host: Hypervisor, server: str) -> bool:
    """Return whether the host is the source or destination of an unfinished live migration of the guest."""
    note = read_state(get_state_path(host, server))
    return not note.landed if isinstance(note, IncomingState) else note is not None


def get_kernel_id() -> str:
    """Return the kernel's boot id, which is equal for all hosts on one machine.

    Such hosts share a page cache, so they can safely share any file.
    """
    return _BOOT_ID.read_text().strip()


def has_arrived(domain: Domain) -> bool:
    """Return whether the destination's domain has certainly taken over, so the source's may be deleted."""
    state, reason = domain.state()
    if state == libvirt.VIR_DOMAIN_PAUSED:
        return reason in {getattr(libvirt, f"VIR_DOMAIN_PAUSED_{name}") for name in _PAUSED_AFTER_ARRIVAL}
    return bool(state == libvirt.VIR_DOMAIN_RUNNING)


def is_in_post_copy(domain: Domain) -> bool:
    """Return whether a migration is in its post-copy phase, given the source's or destination's domain."""
    return is_post_copy_interrupted(domain) or domain.state() in (
        [libvirt.VIR_DOMAIN_PAUSED, libvirt.VIR_DOMAIN_PAUSED_POSTCOPY],
        [libvirt.VIR_DOMAIN_RUNNING, libvirt.VIR_DOMAIN_RUNNING_POSTCOPY],
    )


def is_post_copy_interrupted(domain: Domain) -> bool:
    """Return whether the two hosts have lost their connection during post-copy."""
    return domain.state() in (
        [libvirt.VIR_DOMAIN_PAUSED, libvirt.VIR_DOMAIN_PAUSED_POSTCOPY_FAILED],
        [libvirt.VIR_DOMAIN_RUNNING, getattr(libvirt, "VIR_DOMAIN_RUNNING_POSTCOPY_FAILED", None)],  # since 8.5
    )
