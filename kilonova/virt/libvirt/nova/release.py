"""Gives the guests of a host to nova-compute without disturbing them. Guests that are set aside are Nova's already."""

from __future__ import annotations

import json
import logging
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Final
from xml.etree import ElementTree as ET

from kilonova.bus.guest import GuestSpec, Vif
from kilonova.disk_images import files, qemu_img
from kilonova.virt.libvirt.guest import device_paths, domains, nova_definitions, tpm_encryption
from kilonova.virt.libvirt.guest.domain_metadata import Record
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import Domain
from kilonova.virt.libvirt.migration import live_migration_data, tpm
from kilonova.virt.libvirt.network import bindings, interfaces
from kilonova.virt.libvirt.nova import adoption, inspection, remedies
from kilonova.virt.libvirt.nova.inspection import HostObstacle
from kilonova.virt.libvirt.privileged import as_root
from kilonova.virt.libvirt.storage import disk_backends, image_cache
from kilonova.virt.libvirt.storage.guest_files import IMAGE_CACHE, NOVAS_FORMATS, QCOW2, RAW, GuestDirectory

LOG = logging.getLogger(__name__)

_CONVERTED: Final = "converted."
_TPM_SECRET: Final = "devices/tpm/backend/encryption"


def find_obstacles(host: Hypervisor) -> tuple[int, list[HostObstacle]]:
    """Return the number of the host's guests, and what keeps nova-compute from operating them."""
    guests = domains.list_with_records(host)
    obstacles = [
        HostObstacle(inspection.describe(domain), *row)
        for domain, record in guests
        for row in _check_guest(host, domain, record)
    ]
    for version in host.list_inactive_versions():
        obstacles.append(HostObstacle(f"guest {version.server}", "It is being resized.", remedies.CONFIRM_RESIZE))
    return len(guests) + len(host.set_aside), obstacles


def _check_guest(host: Hypervisor, domain: Domain, record: Record) -> Iterator[tuple[str, str]]:
    directory, usual = host.get_directory(record.spec.uuid), disk_backends.get_default(host)
    xml = domains.read_xml(domain)
    if record.rescue_image is not None:
        yield "It is in rescue.", remedies.END_RESCUE
    elif live_migration_data.is_in_progress(host, record.spec.uuid):
        yield "Its live migration has not ended.", remedies.END_MIGRATION
    elif not _is_being_converted(host, xml, directory):
        yield from inspection.list_obstacles(host, domain)
    if (backend := inspection.find_backend(host, xml)) not in (None, usual):
        problem = f"Its disks are {backend}, and nova-compute would take them for {usual}."
        if {backend, usual} != {QCOW2, RAW}:
            yield problem, remedies.CHANGE_BACKEND
        elif domain.isActive() or domain.hasManagedSaveImage():
            yield problem, remedies.STOP if domain.isActive() else remedies.RESUME_AND_STOP
    elif domain.isActive() and not _is_being_converted(host, xml, directory) and _has_relative_base(directory):
        problem = "Its disk names its image by a relative path, with which Nova cannot take snapshots."
        yield problem, remedies.STOP_OR_MIGRATE
    if domain.isActive() and any(_has_lasting_tap(host, xml, vif) for vif in record.spec.vifs):
        yield "Its tap on a Linux bridge would outlast it, and Nova could not start it again.", remedies.STOP_OR_MIGRATE
    if xml.find("devices/tpm") is not None:
        yield from _check_tpm(host, domain, xml, record.spec)
    if record.spec.shares and xml.find("memoryBacking/hugepages") is None:  # only nova-compute's file has the option
        LOG.warning("Guest %s has shares: Nova needs [libvirt] file_backed_memory to start it again", record.spec.uuid)


def _check_tpm(host: Hypervisor, domain: Domain, xml: ET.Element, spec: GuestSpec) -> Iterator[tuple[str, str]]:
    if (key := tpm_encryption.get_key_id(host, spec)) is None:
        yield "Its TPM has no key in a key manager, which Nova needs.", remedies.REMOVE_TPM
    elif domain.isActive() and xml.find(f"{_TPM_SECRET}[@secret='{key}']") is None:
        yield "It names the key of its TPM in a way with which Nova cannot resume or migrate it.", remedies.STOP


def _has_lasting_tap(host: Hypervisor, xml: ET.Element, vif: Vif) -> bool:
    element = interfaces.find_element(xml, vif) if bindings.find_bridge_for_libvirt(host, vif, for_nova=True) else None
    return element is not None and element.find("target[@managed='no']") is not None


def _has_relative_base(directory: GuestDirectory) -> bool:
    if image_cache.get_backing_name(directory.root_disk) is None:
        return False
    return not Path(str(qemu_img.info(directory.root_disk, QCOW2).backing_file)).is_absolute()


def _is_being_converted(host: Hypervisor, xml: ET.Element, directory: GuestDirectory) -> bool:
    """Return whether a conversion was interrupted, so that the files may not have the format that the domain names."""
    return {inspection.find_backend(host, xml), directory.backend} == {QCOW2, RAW}


def release(host: Hypervisor) -> None:
    """Remove Kilonova's records from the guests, and add those that nova-compute needs. Idempotent."""
    for domain, record in domains.list_with_records(host):
        directory = host.get_directory(record.spec.uuid)
        if not domain.isActive():
            _convert_disks(host, domain, directory)
            _convert_tpm(host, domain, record.spec)
            nova_definitions.convert(host, domain, for_nova=True)
            interfaces.delete_bridged_taps(host, record.spec.vifs)
        if domain.hasManagedSaveImage():
            interfaces.restore_taps(host, record.spec)
        if _has_relative_base(directory):
            as_root.grant_access(directory.root_disk)
            base = image_cache.get_path(host, str(image_cache.get_backing_name(directory.root_disk)))
            qemu_img.set_backing_file(directory.root_disk, base)
        _write_formats(host, domain, directory)
        directory.delete_files(remedies.ADOPT_AS_IT_IS)
        _hand_over_files(host, directory.path)
        adoption.forget_guest(host, domain)
    _hand_over_files(host, host.instances_path / IMAGE_CACHE)
    adoption.forget_connections(host)


def _convert_disks(host: Hypervisor, domain: Domain, directory: GuestDirectory) -> None:
    """Give the disk files of a guest that is off the format of `images_type`. The originals stay until all are done."""
    xml, usual = domains.read_xml(domain), disk_backends.get_default(host)
    if {backend := inspection.find_backend(host, xml), usual} != {QCOW2, RAW}:
        return
    disks = [disk for disk in inspection.list_local_disks(host, xml) if disk.name != inspection.CONFIG_DRIVE]
    if directory.backend != usual:
        for disk in disks:
            as_root.grant_access(directory.path / disk.name)
            with files.create_atomically(directory.path / (_CONVERTED + disk.name)) as partial:
                qemu_img.convert(directory.path / disk.name, str(backend), partial, usual)
        directory.set_backend(usual)
    for path in files.list_matching(directory.path, f"{_CONVERTED}*"):
        path.replace(path.with_name(path.name.removeprefix(_CONVERTED)))
    files.sync(directory.path)

    def update(definition: ET.Element) -> None:
        for disk in disks:
            for element in definition.iterfind(f"devices/disk/target[@dev='{disk.target}']/.."):
                next(element.iterfind("driver")).set("type", usual)
                element[:] = [child for child in element if child.tag != "backingStore"]

    device_paths.update_definitions(host, domain, update)


def _convert_tpm(host: Hypervisor, domain: Domain, spec: GuestSpec) -> None:
    """Put the state and the secret of an inactive guest's TPM where nova-compute looks for them."""
    if (key := tpm_encryption.get_key_id(host, spec)) is None:
        return
    tpm.restore(host, spec.uuid)
    tpm_encryption.convert_for_nova(host, spec)

    def update(definition: ET.Element) -> None:
        for element in definition.iterfind(_TPM_SECRET):
            element.set("secret", key)

    device_paths.update_definitions(host, domain, update)


def _write_formats(host: Hypervisor, domain: Domain, directory: GuestDirectory) -> None:
    """Without this file nova-compute probes the formats, and a guest can write any header into a raw disk."""
    disks = inspection.list_local_disks(host, domains.read_xml(domain))
    formats = {str(directory.path / disk.name): disk.backend for disk in disks if disk.backend in (QCOW2, RAW)}
    with files.create_atomically(directory.path / NOVAS_FORMATS) as partial:
        partial.write_text(json.dumps(formats) + "\n")


def _hand_over_files(host: Hypervisor, directory: Path) -> None:
    """Give what an agent has created as root to the owner of `instances_path`, as whom nova-compute runs."""
    owner = host.instances_path.stat()
    for path in (directory, *directory.glob("*")) if os.geteuid() == 0 and directory.exists() else ():
        if path.lstat().st_uid == 0:
            os.chown(path, owner.st_uid, owner.st_gid, follow_symlinks=False)
