"""Snapshots of volumes that are chains of qcow2 files, for Cinder's NFS driver. QEMU or qemu-img changes the chain."""

from __future__ import annotations

from pathlib import Path
from xml.etree import ElementTree as ET

from msgspec.structs import replace

from kilonova.disk_images import files, qemu_img
from kilonova.virt.driver import GuestUnharmed
from kilonova.virt.libvirt.guest import domains, guest_agent
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import libvirt
from kilonova.virt.libvirt.storage import block_jobs
from kilonova.virt.libvirt.storage.attached_volume import AttachedVolume, open_attached_volume
from kilonova.virt.libvirt.storage.prepared_disk import Drive

_Chain = dict[Path, str]
"""A volume's backing chain: the format of each file, starting with the active file."""


def take_snapshot(host: Hypervisor, server: str, volume: str, file: str) -> None:
    """Make `file` the volume's active qcow2 overlay, creating it if necessary. Idempotent."""
    with open_attached_volume(host, server, volume) as attached:
        top, new = _get_active_file(attached), _get_sibling_path(attached, file)
        if new != top:
            if not new.exists():
                with files.create_atomically(new) as partial:
                    size = qemu_img.info(top, attached.format).virtual_size
                    qemu_img.run(
                        "create", "-qu", "-f", "qcow2", "-b", top.name, "-F", attached.format, partial, str(size)
                    )
            if list(_read_chain(new, "qcow2"))[1:2] != [top]:
                raise GuestUnharmed(reason=f"{file} is no overlay on the file that the guest writes to")
            if attached.domain.isActive():
                _switch_to_overlay(attached, new)
        _set_active_file(attached, new, "qcow2")


def merge_snapshot(host: Hypervisor, server: str, volume: str, file: str | None, into: str | None) -> None:
    """Delete a volume snapshot by merging files of the volume's qcow2 backing chain.

    With both `file` and `into`, `file` is committed into its backing file `into`. With only one of them, the files
    above the named file are pulled into the active file. With neither, all backing files are.
    """
    with open_attached_volume(host, server, volume) as attached:
        block_jobs.cancel(attached.domain, attached.target)  # started by an agent that was killed
        chain, name = _read_chain(_get_active_file(attached), attached.format), into or file
        base = _get_sibling_path(attached, name) if name else None
        if base is not None and base not in chain:
            raise GuestUnharmed(reason=f"{name} is no file of volume {volume}")
        if base is not None and file and into:
            _commit(attached, chain, _get_sibling_path(attached, file), base)
        else:
            _pull(attached, chain, base)
        _set_active_file(attached, _get_active_file(attached), attached.format)


def _switch_to_overlay(volume: AttachedVolume, new: Path) -> None:
    snapshot = ET.Element("domainsnapshot")
    disks, own_target = ET.SubElement(snapshot, "disks"), volume.target
    for target in domains.read_xml(volume.domain).iterfind("devices/disk/target"):
        name = target.attrib["dev"]
        disk = ET.SubElement(disks, "disk", name=name, snapshot="external" if name == own_target else "no")
        if name == own_target:
            ET.SubElement(disk, "driver", type="qcow2")
            ET.SubElement(disk, "source", file=str(new))
    flags = libvirt.VIR_DOMAIN_SNAPSHOT_CREATE_DISK_ONLY | libvirt.VIR_DOMAIN_SNAPSHOT_CREATE_NO_METADATA
    flags |= libvirt.VIR_DOMAIN_SNAPSHOT_CREATE_REUSE_EXT
    with guest_agent.freeze_file_systems(volume.domain):
        volume.domain.snapshotCreateXML(ET.tostring(snapshot, encoding="unicode"), flags)


def _commit(volume: AttachedVolume, chain: _Chain, file: Path, base: Path) -> None:
    """Commit a file into its backing file, and remove it from the chain."""
    if file not in chain:
        return
    order, domain, target = list(chain), volume.domain, volume.target
    position = order.index(file)
    if order.index(base) != position + 1:
        raise GuestUnharmed(reason=f"{base.name} is not the file below {file.name}")
    if not domain.isActive():
        qemu_img.run("commit", "-qd", "-f", "qcow2", file)
        if position:
            qemu_img.run("rebase", "-u", "-f", "qcow2", "-b", base.name, "-F", chain[base], order[position - 1])
        else:
            _set_active_file(volume, base, chain[base])
    elif position:
        domain.blockCommit(target, str(base), str(file), 0, libvirt.VIR_DOMAIN_BLOCK_COMMIT_RELATIVE)
        block_jobs.wait_until_ended(domain, target)
    else:
        domain.blockCommit(target, str(base), None, 0, libvirt.VIR_DOMAIN_BLOCK_COMMIT_ACTIVE)
        block_jobs.wait_until_ready(domain, target)
        block_jobs.pivot(domain, target)
    _check_gone(volume, file)


def _pull(volume: AttachedVolume, chain: _Chain, base: Path | None) -> None:
    """Pull the files above `base`, or all backing files, into the volume's active file."""
    order = list(chain)
    between = order[1 : order.index(base) if base else None]
    if not between:
        return
    if volume.domain.isActive():
        flags = libvirt.VIR_DOMAIN_BLOCK_REBASE_RELATIVE if base else 0
        volume.domain.blockRebase(volume.target, str(base) if base else None, 0, flags)
        block_jobs.wait_until_ended(volume.domain, volume.target)
    else:
        below = ("-b", base.name, "-F", chain[base]) if base else ("-b", "")
        qemu_img.run("rebase", "-f", "qcow2", *below, order[0])
    _check_gone(volume, between[0])


def _check_gone(volume: AttachedVolume, file: Path) -> None:
    """Raise GuestUnharmed if the file is still in the chain: Cinder deletes it after a successful merge."""
    if file in _read_chain(_get_active_file(volume), volume.format):
        raise GuestUnharmed(reason=f"QEMU could not merge {file.name}")


def _read_chain(path: Path, format: str) -> _Chain:
    chain = {path: format}
    while (info := qemu_img.info(path, format)).backing_file:
        below, format = path.parent / info.backing_file, info.backing_format or "raw"
        if below.parent != path.parent or below in chain:
            raise GuestUnharmed(reason=f"{path.name} names a backing file that is not of its volume")
        path, chain[below] = below, format
    return chain


def _get_active_file(volume: AttachedVolume) -> Path:
    volume.check_not_suspended()
    path = Path(volume.source)
    if not (path.is_absolute() and path.is_file()):
        raise GuestUnharmed(reason=f"volume {volume.disk.volume_id} is not a file")
    return path


def _get_sibling_path(volume: AttachedVolume, name: str) -> Path:
    if "/" in name or name.startswith("."):
        raise GuestUnharmed(reason=f"{name!r} is not the name of a file beside the volume")
    return _get_active_file(volume).with_name(name)


def _set_active_file(volume: AttachedVolume, path: Path, format: str) -> None:
    data = volume.disk.connection_data | {"name": path.name, "device_path": str(path), "format": format}
    disk = replace(volume.disk, connection=(volume.disk.connection or {}) | {"data": data})
    volume.redefine(Drive("volume", str(path), format, disk))
