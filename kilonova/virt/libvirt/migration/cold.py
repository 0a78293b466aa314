"""Resize and cold migration of libvirt guests (`virt.driver.ColdMigration`).

During a resize a guest has two versions, the original and the resized copy. Each has a directory with its disks, UEFI
variables and TPM state. If both are in one `instances_path` (one host, or shared storage), the inactive version's
directory is renamed to `SERVER.MIGRATION.VERSION`.

A directory is filled or deleted only while it has such a name, so killing the agent never leaves the active version
incomplete. Disks in Ceph are not copied: `ceph.versions` keeps the inactive version as snapshots.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any

from kilonova.bus.guest import Disk, GuestSpec, Role, Version, format_mark
from kilonova.disk_images import files, qemu_img
from kilonova.virt.driver import GuestFailed, GuestNotFound
from kilonova.virt.libvirt.guest import domains, lifecycle, nova_definitions, tpm_encryption
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import libvirt
from kilonova.virt.libvirt.migration import file_transfer, tpm
from kilonova.virt.libvirt.migration.file_transfer import Origin
from kilonova.virt.libvirt.network import interfaces
from kilonova.virt.libvirt.privileged import as_root
from kilonova.virt.libvirt.storage import disk_backends, image_cache, shares
from kilonova.virt.libvirt.storage.ceph import cluster, ownership, versions
from kilonova.virt.libvirt.storage.disks import require_existing
from kilonova.virt.libvirt.storage.guest_files import BLANK_DISKS, GuestDirectory


def pack(host: Hypervisor, server: str, migration: str) -> Mapping[str, Any]:
    """Stop a guest and mark it as a cold migration's source. Return the data the destination needs to fetch it."""
    domain = domains.get(host, server)
    if _find(host, server, migration, "original") is None:
        domains.stop(domain)
        nova_definitions.convert(host, domain)
        _flatten_blank_disks(host.get_directory(server))
        interfaces.unplug_guest(host, server, domains.read_record(domain).spec.vifs)
        for earlier in host.list_inactive_versions(server):
            earlier.delete()
        tpm.save(host, server)
        ownership.record_clients(host, host.get_directory(server), running=False)
        host.get_directory(server).set_version(format_mark(migration, "original"))
    host.get_directory(server).packed_marker.touch()
    origin = Origin.for_guest(host, server)
    return file_transfer.encode(origin, origin)


def unpack(host: Hypervisor, guest: GuestSpec, migration: str, packed: Mapping[str, Any]) -> None:
    """Copy a migrating guest's disks from the source to this host, and define the resized guest as the active one.

    packed: the data that `pack` returned on the source. After a failure, `discard` deletes the partial copy.
    """
    origin, server = file_transfer.decode(packed, Origin), guest.uuid
    if origin.host != host.name:
        disk_backends.require_supported(host, origin.backend)
    discard(host, server, migration, "copy", guest.disks)
    if origin.host != host.name:
        lifecycle.remove(host, server, (), keep="pool")  # leftovers from when the guest was last on this host
    current, copy = (
        host.get_directory(server),
        _get_inactive_directory(host, server, format_mark(migration, "copy")),
    )
    if current.path.exists() and current.version != format_mark(migration, "original"):
        raise GuestFailed(reason="the destination has other disks of this server than those that are to be copied")
    copy.claim(host.name)
    copy.set_version(format_mark(migration, "copy"))
    copy.set_backend(origin.backend)
    file_transfer.fetch(host, origin, origin.names, copy.path)
    require_existing(host, guest, copy)
    if backing := image_cache.get_backing_name(copy.root_disk):
        file_transfer.fetch_image(host, origin, backing, copy.path)
    if current.path.exists() and not current.packed_marker.exists():
        raise GuestFailed(reason="the resize was undone while its disks were copied")
    _make_current(host, server, copy)
    ownership.expect(host, current)
    ownership.take(host, current)
    versions.begin_copy(host, current, format_mark(migration, "original"))
    lifecycle.define(host, guest)


def activate(host: Hypervisor, server: str, migration: str, version: Version) -> None:
    """Make one `version` of a resized guest, the original or the copy, the active one. Raises GuestNotFound."""
    if version == "original" and _find(host, server, migration, "kept") is not None:
        return
    directory = _find(host, server, migration, version)
    if directory is None:
        raise GuestNotFound(server=server)
    directory.packed_marker.unlink(missing_ok=True)
    _make_current(host, server, directory)
    ownership.expect(host, current := host.get_directory(server))
    ownership.take(host, current)
    versions.restore(host, current)


def get_mark(host: Hypervisor, server: str) -> str:
    """Return the mark of the host's active guest; empty if it has none, or if the directory is another host's."""
    current = host.get_directory(server)
    return (current.version or "") if current.belongs_to(host.name) else ""


def keep_original(host: Hypervisor, server: str, migration: str) -> None:
    """Mark the active original as kept, so that no `discard` deletes it."""
    if get_mark(host, server) == format_mark(migration, "original"):
        (current := host.get_directory(server)).set_version(format_mark(migration, "kept"))
        with suppress(cluster.CephFailed):  # the copy's host may be lost; the next resize also removes them
            versions.remove_saved(host, current, format_mark(migration, "copy"))


def discard(host: Hypervisor, server: str, migration: str, version: Version, disks: Sequence[Disk]) -> None:
    """Delete one `version` of a resized guest (original or copy), and activate the other if it is on this host."""
    directory, current = _find(host, server, migration, version), host.get_directory(server)
    other_version: Version = "copy" if version == "original" else "original"
    other = format_mark(migration, other_version)
    if directory is not None:
        if directory == current or current.owner != host.name:  # otherwise the domain is that of the other version
            lifecycle.tear_down(host, server, disks, keep_tpm=False)
            shares.unmount_all(host, server)
        versions.discard(host, directory, other)
        if not (_find(host, server, migration, other_version) or _find(host, server, migration, "kept")):
            ownership.release(host, directory, delete=False)
        if version == "copy":
            tpm_encryption.delete_key(host, directory, only_new=True)
        (_rename_aside(host, server) if directory == current else directory).delete()
    if not current.path.exists() and (aside := _get_inactive_directory(host, server, other)).path.exists():
        _make_current(host, server, aside)
    elif current.version == other:
        _redefine(host, current)


def _flatten_blank_disks(directory: GuestDirectory) -> None:
    """Nova's ephemeral and swap disks have backing files, whose content differs between hosts."""
    for path in (path for pattern in BLANK_DISKS for path in files.list_matching(directory.path, pattern)):
        if path.suffix != files.PARTIAL and image_cache.get_backing_name(path):
            as_root.grant_access(path)
            qemu_img.flatten(path)


def _get_inactive_directory(host: Hypervisor, server: str, mark: str) -> GuestDirectory:
    return host.get_directory(f"{server}.{mark}")


def _find(host: Hypervisor, server: str, migration: str, version: Role) -> GuestDirectory | None:
    """Return the directory of a resized guest's original or copy, or None if this host does not own it."""
    mark, current = format_mark(migration, version), host.get_directory(server)
    directory = current if current.version == mark else _get_inactive_directory(host, server, mark)
    return directory if directory.path.exists() and directory.belongs_to(host.name) else None


def _make_current(host: Hypervisor, server: str, directory: GuestDirectory) -> None:
    current = host.get_directory(server)
    if directory != current:
        if current.owner == host.name:
            _undefine(host, server)
        if current.path.exists():
            _rename_aside(host, server)
        directory.path.rename(current.path)
        files.sync(host.instances_path)
    _redefine(host, current)


def _rename_aside(host: Hypervisor, server: str) -> GuestDirectory:
    current = host.get_directory(server)
    return GuestDirectory(
        current.path.rename(_get_inactive_directory(host, server, current.version or "unmarked").path)
    )


def _undefine(host: Hypervisor, server: str) -> None:
    """Save a guest's domain XML in the guest's directory, and undefine the libvirt domain.

    A resize on one host has two guests, the original and the copy. libvirt allows only one domain per server, so one
    guest must be undefined before the other is defined.
    """
    if (domain := domains.find(host, server)) is not None:
        with files.create_atomically(host.get_directory(server).domain_xml) as partial:
            partial.write_text(domain.XMLDesc(libvirt.VIR_DOMAIN_XML_INACTIVE), encoding="utf-8")
    lifecycle.tear_down(host, server, ())


def _redefine(host: Hypervisor, current: GuestDirectory) -> None:
    if current.owner == host.name and current.domain_xml.exists():
        host.connection.get().defineXML(current.domain_xml.read_text(encoding="utf-8"))
        current.domain_xml.unlink()
