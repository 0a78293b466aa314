"""Extends and swaps volumes that are attached to a guest."""

from __future__ import annotations

import logging
from pathlib import Path

from msgspec.structs import replace

from kilonova.bus.guest import Disk
from kilonova.disk_images import qemu_img
from kilonova.disk_images.files import GIB
from kilonova.virt.driver import GuestFailed, GuestUnharmed
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.guest import domain_metadata
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import libvirt
from kilonova.virt.libvirt.storage import block_jobs, volume_encryption, volumes
from kilonova.virt.libvirt.storage.attached_volume import AttachedVolume, open_attached_volume
from kilonova.virt.libvirt.storage.prepared_disk import Drive

LOG = logging.getLogger(__name__)


def grow(host: Hypervisor, server: str, disk: Disk) -> None:
    """Rescan an extended volume on the host, and notify the guest of its new size."""
    with open_attached_volume(host, server, disk.volume_id) as volume:
        volumes.rescan(host, server, disk if disk.connection else volume.disk)
        if volume.domain.isActive():
            _resize(volume, disk)
        volume.update_record(replace(volume.disk, size=disk.size))


def swap(host: Hypervisor, server: str, old: Disk, new: Disk) -> None:
    """Copy an attached volume to a new volume, switch the guest over, and disconnect the old volume."""
    with open_attached_volume(host, server, old.volume_id) as volume:
        volume.check_not_suspended()
        if any(map(volume_encryption.get_parameters, (volume.disk, new))):
            raise GuestUnharmed(reason="an attached volume cannot be swapped or retyped from or to a LUKS volume")
        drive = volumes.connect(host, server, new)
        try:
            if not volume.has_source(drive):
                (_mirror if volume.domain.isActive() else _copy)(volume, drive)
        except (libvirt.libvirtError, OSError, GuestUnharmed) as error:
            if errors.is_connection_lost(error):
                raise
            block_jobs.cancel(volume.domain, volume.target)
            if not volume.has_source(drive):
                with errors.log_cleanup_failure(f"The new connection of volume {new.volume_id}"):
                    volumes.disconnect(host, server, new)
                raise
    try:
        with errors.translate(server):
            volume.redefine(drive)
            volumes.disconnect(host, server, old)
            if not _is_recorded(volume, new):  # the guest's connection may differ from that in the database
                volumes.disconnect(host, server, volume.disk)
    except GuestFailed as error:  # a reported failure would have the volume service delete the data in use
        LOG.error("Guest %s uses the new volume, but its host may still have the old one: %s", server, error.text)


def _is_recorded(volume: AttachedVolume, disk: Disk) -> bool:
    return bool(domain_metadata.strip_secret_keys(disk.connection) == volume.disk.connection)


def _resize(volume: AttachedVolume, disk: Disk) -> None:
    """Grow the disk in QEMU, never below its current size: a stale command must not shrink it."""
    capacity, _allocated, _physical = volume.domain.blockInfo(volume.target)
    is_raw_file = volume.format == "raw" and Path(volume.source).is_file()
    size = max((disk.size or 0) * GIB, Path(volume.source).stat().st_size if is_raw_file else 0)
    if volume.format == "raw" and volume_encryption.get_parameters(volume.disk):
        size -= volume_encryption.get_header_size(capacity)
    volume.domain.blockResize(volume.target, max(size, capacity), libvirt.VIR_DOMAIN_BLOCK_RESIZE_BYTES)


def _mirror(volume: AttachedVolume, drive: Drive) -> None:
    domain, target = volume.domain, volume.target
    block_jobs.cancel(domain, target)  # started by an agent that was killed
    flags = libvirt.VIR_DOMAIN_BLOCK_COPY_REUSE_EXT | libvirt.VIR_DOMAIN_BLOCK_COPY_TRANSIENT_JOB
    domain.blockCopy(target, volume.build_xml(drive), flags=flags)
    block_jobs.wait_until_ready(domain, target)
    block_jobs.pivot(domain, target)
    if not volume.has_source(drive):
        raise GuestUnharmed(reason="QEMU has not switched to the new volume")


def _copy(volume: AttachedVolume, drive: Drive) -> None:
    source, target = Path(volume.source), Path(drive.source)
    if not (source.is_absolute() and target.is_absolute()):
        raise GuestUnharmed(reason="a network volume can only be copied while its guest runs")
    qemu_img.run("convert", "-n", "-t", "writeback", "-f", volume.format, "-O", drive.format, source, target)
    volume.redefine(drive)
