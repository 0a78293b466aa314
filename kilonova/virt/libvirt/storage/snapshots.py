"""Snapshots a guest's root disk that is a file into a standalone image.

An active guest keeps running: a libvirt backup job copies the disk as it was when the job began. The job changes
neither the domain nor its disks and ends by itself, so a killed agent leaves only temporary files, which it deletes at
its next start.
"""

from __future__ import annotations

import math
from pathlib import Path
from typing import Final
from xml.etree import ElementTree as ET

from kilonova.disk_images import files, qemu_img
from kilonova.virt.driver import ImageData
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.domain_xml.elements import add, to_text
from kilonova.virt.libvirt.guest import domains, guest_agent
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import Domain, libvirt
from kilonova.virt.libvirt.storage import image_cache

_FORMAT: Final = "qcow2"
_ABORT_SECONDS: Final = 60


def snapshot_file(host: Hypervisor, domain: Domain, disk: Path, format: str, image: str) -> None:
    """Flatten a root disk of the given format, and upload it as the data of `image`."""
    live, size = domain.isActive(), _get_allocated_bytes(host, disk)
    files.require_space(disk, 2 * size if live else size)  # a full disk would stop all guests of the host
    with files.temporary_path(disk, ".backup") as backup:
        if live:
            _back_up(domain, disk, qemu_img.info(disk, format).virtual_size, backup)
        upload(host, *((backup, _FORMAT) if live else (disk, format)), image, default_format=_FORMAT)


def upload(host: Hypervisor, source: Path, format: str, image: str, *, default_format: str) -> None:
    """Convert a disk file to `[libvirt] snapshot_image_format`, and upload it as the data of `image`."""
    wanted = host.settings.snapshot_image_format or default_format
    compress = host.settings.snapshot_compression and wanted == _FORMAT
    with files.temporary_path(source, ".image") as result:
        qemu_img.convert(source, format, result, wanted, compress=compress)
        host.sources.upload(image, ImageData(wanted, "bare", result.stat().st_size, None, files.read_chunks(result)))


def _get_allocated_bytes(host: Hypervisor, disk: Path) -> int:
    name = image_cache.get_backing_name(disk)
    return sum(path.stat().st_blocks * 512 for path in ([disk, image_cache.get_path(host, name)] if name else [disk]))


def _back_up(domain: Domain, disk: Path, size: int, backup: Path) -> None:
    if _is_backing_up(domain):  # started by an agent that was killed
        with errors.ignore(libvirt.VIR_ERR_OPERATION_INVALID):
            domain.abortJob()
        domains.wait_until(lambda: not _is_backing_up(domain), _ABORT_SECONDS)
    qemu_img.create(backup, _FORMAT, size)
    with guest_agent.freeze_file_systems(domain):
        domain.backupBegin(
            _build_backup_xml(domain, disk, backup), None, libvirt.VIR_DOMAIN_BACKUP_BEGIN_REUSE_EXTERNAL
        )
    domains.wait_until(lambda: not _is_backing_up(domain), math.inf)
    outcome = domain.jobStats(libvirt.VIR_DOMAIN_JOB_STATS_COMPLETED)
    if outcome["type"] != libvirt.VIR_DOMAIN_JOB_COMPLETED:
        raise OSError(outcome.get("errmsg") or "the copying of its disk was interrupted")


def _build_backup_xml(domain: Domain, disk: Path, backup: Path) -> str:
    job = ET.Element("domainbackup", mode="push")
    entry = add(job, "disks/disk", name=domains.get_disk_files(domains.read_xml(domain))[disk], type="file")
    add(entry, "target", file=backup)
    add(entry, "driver", type=_FORMAT)
    return to_text(job)


def _is_backing_up(domain: Domain) -> bool:
    return bool(domain.jobStats().get("operation") == libvirt.VIR_DOMAIN_JOB_OPERATION_BACKUP)
