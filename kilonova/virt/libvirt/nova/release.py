"""Gives the guests of a host to nova-compute without disturbing them."""

from __future__ import annotations

import json
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from kilonova.disk_images import files, qemu_img
from kilonova.virt.libvirt.guest import domains
from kilonova.virt.libvirt.guest.domain_metadata import Record
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import Domain
from kilonova.virt.libvirt.migration import live_migration_data
from kilonova.virt.libvirt.nova import adoption, inspection
from kilonova.virt.libvirt.nova.inspection import HostObstacle
from kilonova.virt.libvirt.privileged import as_root
from kilonova.virt.libvirt.storage import disk_backends, image_cache
from kilonova.virt.libvirt.storage.ceph import ownership
from kilonova.virt.libvirt.storage.guest_files import IMAGE_CACHE, QCOW2, RAW, GuestDirectory

_FORMATS: Final = "disk.info"


def find_obstacles(host: Hypervisor) -> tuple[int, list[HostObstacle]]:
    """Return the number of the host's guests, and what keeps nova-compute from operating them."""
    guests = domains.list_with_records(host)
    obstacles = [
        HostObstacle(inspection.describe(domain), *row)
        for domain, record in guests
        for row in _check_guest(host, domain, record)
    ]
    for version in host.list_inactive_versions():
        obstacles.append(
            HostObstacle(f"guest {version.server}", "It is being resized.", "Confirm or revert the resize.")
        )
    return len(guests), obstacles


def _check_guest(host: Hypervisor, domain: Domain, record: Record) -> Iterator[tuple[str, str]]:
    directory, usual = host.get_directory(record.spec.uuid), disk_backends.get_default(host)
    if record.rescue_image is not None:
        yield "It is in rescue.", "Unrescue its server."
    elif live_migration_data.is_in_progress(host, record.spec.uuid):
        yield "Its live migration has not ended.", "Start Kilonova's services, and wait for it."
    else:
        yield from inspection.find_obstacles(host, domain)
    if inspection.find_backend(host, domains.read_xml(domain)) not in (None, usual):
        yield f"Its disks are {directory.backend}, and nova-compute would take them for {usual}.", inspection.SHELVE
    if domain.isActive() and _has_relative_base(directory):
        remedy = "Stop its server, or migrate it live to a host that was adopted from Nova."
        yield "Its disk names its image by a relative path, with which Nova cannot take snapshots.", remedy


def _has_relative_base(directory: GuestDirectory) -> bool:
    if image_cache.get_backing_name(directory.root_disk) is None:
        return False
    return not Path(str(qemu_img.info(directory.root_disk, QCOW2).backing_file)).is_absolute()


def release(host: Hypervisor) -> None:
    """Remove Kilonova's records from the guests, and add those that nova-compute needs. Idempotent."""
    for domain, record in domains.list_with_records(host):
        directory = host.get_directory(record.spec.uuid)
        if _has_relative_base(directory):
            as_root.grant_access(directory.root_disk)
            base = image_cache.get_path(host, str(image_cache.get_backing_name(directory.root_disk)))
            qemu_img.set_backing_file(directory.root_disk, base)
        _write_formats(host, domain, directory)
        ownership.forget(host, directory)
        _hand_over_files(host, directory.path)
        domains.set_record(domain, None)
        directory.delete_records()
    _hand_over_files(host, host.instances_path / IMAGE_CACHE)
    adoption.forget_connections(host)


def _write_formats(host: Hypervisor, domain: Domain, directory: GuestDirectory) -> None:
    """Without this file nova-compute probes the formats, and a guest can write any header into a raw disk."""
    disks = inspection.list_local_disks(host, domains.read_xml(domain))
    formats = {str(directory.path / disk.name): disk.backend for disk in disks if disk.backend in (QCOW2, RAW)}
    with files.create_atomically(directory.path / _FORMATS) as partial:
        partial.write_text(json.dumps(formats) + "\n")


def _hand_over_files(host: Hypervisor, directory: Path) -> None:
    """Give what an agent has created as root to the owner of `instances_path`, as whom nova-compute runs."""
    owner = host.instances_path.stat()
    for path in (directory, *directory.glob("*")) if os.geteuid() == 0 and directory.exists() else ():
        if path.lstat().st_uid == 0:
            os.chown(path, owner.st_uid, owner.st_gid, follow_symlinks=False)
