"""What the two hosts of a live migration tell each other, and what each notes for itself.

A note is a file in the guest's directory, because libvirt does not change the metadata of a domain while it migrates.
"""

from __future__ import annotations

from datetime import datetime
from pathlib import Path
from typing import Final

import msgspec

from kilonova.bus.live_migration import Phase
from kilonova.disk_images import files
from kilonova.virt.driver import HypervisorSilent
from kilonova.virt.libvirt.host.binding import Domain, libvirt
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.migration.transfer import Origin
from kilonova.virt.live_migration import Intervention

_BOOT_ID: Final = Path("/proc/sys/kernel/random/boot_id")
_PAUSED_AFTER_ARRIVAL: Final = ("USER", "IOERROR", "WATCHDOG", "POSTCOPY_FAILED")


class LocalDisk(msgspec.Struct, frozen=True):
    """A writable disk in the directory of a guest. target: such as vda. size: in bytes. image: its backing image."""

    name: str
    target: str
    size: int
    image: str | None


class Description(msgspec.Struct, frozen=True):
    """The guest as it runs on the source. cpu: the XML of its CPU, if that has a model."""

    origin: Origin
    disks: tuple[LocalDisk, ...]
    virt_type: str
    machine: str
    cpu: str | None


class Destination(msgspec.Struct, frozen=True):
    """The offer. kernel: see `kernel_id`. shared: whether it sees the source's disks. copied: those that it lacks.

    domain: the XML that it would give to a new guest, with its taps, volumes, consoles and CPUs.
    """

    host: str
    uri: str
    address: str
    kernel: str
    directory: str
    shared: bool
    copied: tuple[LocalDisk, ...]
    domain: str


class Incoming(msgspec.Struct, frozen=True, tag="incoming"):
    """The destination's note."""

    migration: str
    landed: bool = False


class Outgoing(msgspec.Struct, frozen=True, tag="outgoing"):
    """The source's note. ran: the guest was not paused at the beginning.

    shared_with: the destination, if it is to own the same directory.
    trouble_since: when it became unclear which host has the guest, or when post-copy was interrupted.
    """

    migration: str
    begun: datetime
    ran: bool
    shared_with: str | None
    phase: Phase = "pre-copy"
    intervention: Intervention | None = None
    trouble_since: datetime | None = None


Note = Incoming | Outgoing
_decode = msgspec.json.Decoder(Note).decode


def read_note(path: Path, migration: str | None = None) -> Note | None:
    """Return the note in a file, unless it is about another migration."""
    try:
        note: Note = _decode(path.read_bytes())
    except FileNotFoundError:
        return None
    except OSError as error:  # a failure would be taken for the end of the migration
        raise HypervisorSilent from error
    return note if migration in (None, note.migration) else None


def note_path(host: Hypervisor, server: str) -> Path:
    """Return the file of a host's note."""
    return host.directory(server).migration_note(host.name)


def write_note(host: Hypervisor, server: str, note: Note) -> None:
    """Replace the host's note."""
    with files.created(note_path(host, server)) as partial:
        partial.write_bytes(msgspec.json.encode(note))


def is_under_way(host: Hypervisor, server: str) -> bool:
    """Return whether the host sends the guest or waits for it."""
    note = read_note(note_path(host, server))
    return not note.landed if isinstance(note, Incoming) else note is not None


def kernel_id() -> str:
    """Return the same text for all hosts on one machine.

    They share a page cache, so any file is safe for them to share.
    """
    return _BOOT_ID.read_text().strip()


def has_arrived(domain: Domain) -> bool:
    """Whether the domain on the destination has certainly taken over, so that the one on the source may be deleted."""
    state, reason = domain.state()
    if state == libvirt.VIR_DOMAIN_PAUSED:
        return reason in {getattr(libvirt, f"VIR_DOMAIN_PAUSED_{name}") for name in _PAUSED_AFTER_ARRIVAL}
    return bool(state == libvirt.VIR_DOMAIN_RUNNING)


def in_post_copy(domain: Domain) -> bool:
    """Return whether the guest runs on the destination, which still lacks a part of its memory.

    For the domain of either.
    """
    return post_copy_interrupted(domain) or domain.state() in (
        [libvirt.VIR_DOMAIN_PAUSED, libvirt.VIR_DOMAIN_PAUSED_POSTCOPY],
        [libvirt.VIR_DOMAIN_RUNNING, libvirt.VIR_DOMAIN_RUNNING_POSTCOPY],
    )


def post_copy_interrupted(domain: Domain) -> bool:
    """Return whether the two hosts have lost their connection during post-copy."""
    return domain.state() in (
        [libvirt.VIR_DOMAIN_PAUSED, libvirt.VIR_DOMAIN_PAUSED_POSTCOPY_FAILED],
        [libvirt.VIR_DOMAIN_RUNNING, getattr(libvirt, "VIR_DOMAIN_RUNNING_POSTCOPY_FAILED", None)],  # since 8.5
    )
