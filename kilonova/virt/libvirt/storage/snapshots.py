"""Snapshots a guest's root disk into a standalone image (`virt.driver.Snapshots`).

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
from kilonova.virt.driver import GuestUnharmed, ImageData
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.domain_xml.elements import add, as_text
from kilonova.virt.libvirt.guest import domains, guest_agent
from kilonova.virt.libvirt.host.binding import Domain, libvirt
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.storage import image_cache

_FORMAT: Final = "qcow2"
_ABORT_SECONDS: Final = 60


def snapshot(host: Hypervisor, server: str, image: str) -> None:
    """Flatten the guest's root disk and upload it as the data of `image`."""
    domain, disk = domains.get(host, server), host.directory(server).root_disk
    if not disk.exists():
        raise GuestUnharmed(reason="its root disk is not on its host")
    format = host.settings.snapshot_image_format or _FORMAT
    compress = host.settings.snapshot_compression and format == _FORMAT
    with errors.translated(server, GuestUnharmed), files.temporary(disk, ".image") as result:
        with files.temporary(disk, ".backup") as backup:
            live, size = domain.isActive(), _bytes_of_data(host, disk)
            files.require_space(result, 2 * size if live else size)  # a full disk would stop all guests of the host
            if live:
                _back_up(domain, disk, backup)
            qemu_img.convert(backup if live else disk, _FORMAT, result, format, compress=compress)
        host.sources.upload(image, ImageData(format, "bare", result.stat().st_size, None, files.pieces(result)))


def _bytes_of_data(host: Hypervisor, disk: Path) -> int:
    image = image_cache.image_below(disk)
    return sum(path.stat().st_blocks * 512 for path in ([disk, image_cache.path_of(host, image)] if image else [disk]))


def _back_up(domain: Domain, disk: Path, backup: Path) -> None:
    if _backing_up(domain):  # started by an agent that was killed
        with errors.ignoring(libvirt.VIR_ERR_OPERATION_INVALID):
            domain.abortJob()
        domains.wait_until(lambda: not _backing_up(domain), _ABORT_SECONDS)
    qemu_img.create(backup, _FORMAT, qemu_img.info(disk, _FORMAT).virtual_size)
    with guest_agent.frozen(domain):
        domain.backupBegin(_backup_xml(domain, disk, backup), None, libvirt.VIR_DOMAIN_BACKUP_BEGIN_REUSE_EXTERNAL)
    domains.wait_until(lambda: not _backing_up(domain), math.inf)
    outcome = domain.jobStats(libvirt.VIR_DOMAIN_JOB_STATS_COMPLETED)
    if outcome["type"] != libvirt.VIR_DOMAIN_JOB_COMPLETED:
        raise OSError(outcome.get("errmsg") or "the copying of its disk was interrupted")


def _backup_xml(domain: Domain, disk: Path, backup: Path) -> str:
    job = ET.Element("domainbackup", mode="push")
    entry = add(job, "disks/disk", name=domains.disk_files(domains.xml(domain))[disk], type="file")
    add(entry, "target", file=backup)
    add(entry, "driver", type=_FORMAT)
    return as_text(job)


def _backing_up(domain: Domain) -> bool:
    return bool(domain.jobStats().get("operation") == libvirt.VIR_DOMAIN_JOB_OPERATION_BACKUP)
