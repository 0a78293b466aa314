"""Reads the domains and files that nova-compute has made, and finds what Kilonova cannot adopt. Changes nothing."""

from __future__ import annotations

import logging
import os
import re
import shlex
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final, NamedTuple
from xml.etree import ElementTree as ET

from kilonova.clients import keys
from kilonova.core.server import DISK_POOL
from kilonova.disk_images import qemu_img
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.domain_xml.machine import ARCHITECTURE
from kilonova.virt.libvirt.guest import domains
from kilonova.virt.libvirt.host import nova_domains
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import Domain, libvirt
from kilonova.virt.libvirt.nova import remedies
from kilonova.virt.libvirt.settings import lookup
from kilonova.virt.libvirt.storage.ceph import cluster
from kilonova.virt.libvirt.storage.guest_files import IMAGE_CACHE, QCOW2, RAW

LOG = logging.getLogger(__name__)

CONFIG_DRIVE: Final = "disk.config"
_RESCUE_DISK: Final = "disk.rescue"
_BLOCK_DEVICES: Final = Path("/sys/class/block")
_NAMES: Final = re.compile(r"disk(\.(swap|config|local|eph\d+))?")
_UNSUPPORTED: Final = {
    "devices/tpm/backend[@type='passthrough']": ("It has the TPM of its host.", remedies.REPLACE),
    "devices/memory[@model='nvdimm']": ("It has persistent memory.", remedies.REPLACE),
}


class HostObstacle(NamedTuple):
    """Something that keeps a host from changing between nova-compute and an agent."""

    subject: str
    problem: str
    remedy: str


class LocalDisk(NamedTuple):
    """A disk of a domain that is no volume.

    name: such as disk.eph0; empty if the disk is not where Kilonova keeps it.
    backend: qcow2, raw, or the name of a Ceph pool with a slash.
    """

    name: str
    target: str
    backend: str


def describe(domain: Domain) -> str:
    """Return the subject of an obstacle."""
    return f"guest {domain.UUIDString()} ({domain.name()})"


def inspect_host(host: Hypervisor) -> tuple[int, list[HostObstacle]]:
    """Return the number of Nova's guests, and the obstacles. Raises GuestFailed if libvirt fails."""
    with errors.translate(host.name):
        found = [domain for domain, _ in nova_domains.list_domains(host)]
        confused = find_confused_volumes(found)
        obstacles = [
            HostObstacle(describe(domain), *row)
            for domain in found
            for row in list_obstacles(host, domain) + confused.get(domain.UUIDString(), [])
        ]
    return len(found), obstacles + check_host(host)


def check_host(host: Hypervisor) -> list[HostObstacle]:
    """Return the obstacles that concern no single guest."""
    if host.node_uuid is not None:
        return []
    return [HostObstacle(f"host {host.name}", "It has no file compute_id in state_path.", remedies.SET_STATE_PATH)]


def find_confused_volumes(found: Sequence[Domain]) -> dict[str, list[tuple[str, str]]]:
    """Return problems by UUID for active guests that have one block device for different volumes.

    Nova's resume can leave them so.
    """
    users: dict[str, list[tuple[str, str | None]]] = {}
    for domain in found:
        for disk in domains.read_xml(domain).iterfind("devices/disk/source[@dev]/..") if domain.isActive() else ():
            device = os.path.realpath(next(disk.iterfind("source")).attrib["dev"])
            users.setdefault(device, []).append((domain.UUIDString(), domains.get_volume_id(disk)))
    problems: dict[str, list[tuple[str, str]]] = {}
    for device, rows in users.items():
        for guest, volume in rows if len({volume for _, volume in rows}) > 1 else ():
            problem = f"Its volume {volume} is {device}, which a guest also has for another volume."
            problems.setdefault(guest, []).append((problem, remedies.CHECK_VOLUMES))
    return problems


@contextmanager
def reporting_failure(guest: str, done: str, obstacles: list[tuple[str, str]]) -> Iterator[None]:
    """Add an error of the block to a guest's obstacles, unless it has some. A lost connection to libvirt is raised.

    done: completes "It cannot be …".
    """
    try:
        yield
    except Exception as error:  # whatever one domain contains, the others must be served
        if errors.is_connection_lost(error):
            raise
        LOG.warning("Guest %s cannot be %s: %r", guest, done, error)
        reason = " ".join(str(getattr(error, "stderr", None) or error).split()).rstrip(".")
        if not obstacles:
            obstacles.append((f"It cannot be {done}: {reason}.", remedies.REPAIR))


def list_obstacles(host: Hypervisor, domain: Domain) -> list[tuple[str, str]]:
    """Return each problem of a domain with its remedy."""
    obstacles: list[tuple[str, str]] = []
    with reporting_failure(domain.UUIDString(), "inspected", obstacles):
        xml = domains.read_xml(domain)
        obstacles.extend(_check_domain(host, domain, xml))
        obstacles.extend(_check_encryption(domain, xml))
        obstacles.extend(_check_directory(host, domain, xml))
        read_choices(host, xml)
    return obstacles


def _check_domain(host: Hypervisor, domain: Domain, xml: ET.Element) -> Iterator[tuple[str, str]]:
    yield from (entry for path, entry in _UNSUPPORTED.items() if xml.find(path) is not None)
    for target in xml.iterfind("devices/disk[mirror]/target"):
        yield f"Its disk {target.get('dev')} is being copied.", remedies.END_COPY
    if xml.get("type") != host.settings.virt_type:
        yield f"Its type is {xml.get('type')}, but virt_type is {host.settings.virt_type}.", remedies.CHANGE_TYPE
    if xml.find(f"os/type[@arch='{ARCHITECTURE}']") is None:
        yield f"It is not an {ARCHITECTURE} guest.", remedies.REPLACE
    if domain.isActive() and domain.jobInfo()[0] != libvirt.VIR_DOMAIN_JOB_NONE:
        yield "It is being migrated or saved.", remedies.WAIT
    elif not domain.isPersistent():
        yield "It has no persistent definition.", remedies.DEFINE


def _check_encryption(domain: Domain, xml: ET.Element) -> Iterator[tuple[str, str]]:
    if xml.find("devices//encryption") is not None and not keys.is_installed():
        yield "It has an encrypted volume or TPM.", remedies.INSTALL_KEYS
    for disk in xml.iterfind("devices/disk[source]"):
        source, target = next(disk.iterfind("source")), next(disk.iterfind("target")).attrib["dev"]
        device = _find_dm_crypt(source.attrib["dev"]) if domain.isActive() and "dev" in source.attrib else None
        if domains.get_volume_id(disk) is None and (device or disk.find(".//encryption") is not None):
            yield f"Its local disk {target} is encrypted.", remedies.REPLACE
        elif device:
            yield f"The host decrypts its disk {target} with the dm-crypt device {device}.", remedies.USE_NATIVE_LUKS


def _find_dm_crypt(device: str) -> str | None:
    """Return the name by which cryptsetup knows a block device, if it is one of dm-crypt."""
    mapping = _BLOCK_DEVICES / Path(os.path.realpath(device)).name / "dm"
    is_encrypted = mapping.exists() and (mapping / "uuid").read_text().startswith("CRYPT-")
    return (mapping / "name").read_text().strip() if is_encrypted else None


def _check_directory(host: Hypervisor, domain: Domain, xml: ET.Element) -> Iterator[tuple[str, str]]:
    directory = host.get_directory(domain.UUIDString()).path
    if (old := directory.with_name(f"{directory.name}_resize")).exists():
        if directory.is_dir():
            yield f"It has the directory of a resize, {old}.", remedies.END_RESIZE
        else:
            yield f"A resize has renamed its directory to {old}.", remedies.RENAME_DIRECTORY
    elif not directory.is_dir():
        yield f"Its directory {directory} is missing.", remedies.FIND_DIRECTORY
    elif (directory / "unrescue.xml").exists():
        yield "It is in rescue.", remedies.UNRESCUE
    else:
        yield from _check_disks(host, domain, list_local_disks(host, xml))


def _check_disks(host: Hypervisor, domain: Domain, disks: list[LocalDisk]) -> Iterator[tuple[str, str]]:
    if rescue := next((disk for disk in disks if disk.name == _RESCUE_DISK), None):
        yield f"It has the rescue disk {rescue.name} as {rescue.target}, and its server has not.", remedies.HARD_REBOOT
        return
    directory = host.get_directory(domain.UUIDString()).path
    for disk in disks:
        if not _NAMES.fullmatch(disk.name):
            place = disk.name or "neither a file in its directory nor in Ceph"
            yield f"Its disk {disk.target} is {place}.", remedies.MOVE_DISK
        elif disk.backend == QCOW2:
            base = qemu_img.info(path := directory / disk.name, QCOW2)
            is_cached = Path(base.backing_file or "").parent.name == IMAGE_CACHE
            if base.backing_file and not (is_cached and base.backing_format in (None, RAW)):
                remedy = (remedies.PULL_BASE if domain.isActive() else remedies.FLATTEN).format(
                    domain=shlex.quote(domain.name()), target=disk.target, path=shlex.quote(str(path))
                )
                yield f"Its disk {disk.target} is not based on a raw file in {IMAGE_CACHE}.", remedy
    pools = {disk.backend for disk in disks} - {QCOW2, RAW, ""}
    if len({disk.backend for disk in disks if disk.name not in ("", CONFIG_DRIVE)} | pools) > 1:
        yield "Its local disks have different formats.", remedies.UNIFY_FORMATS
    elif pools and pools != {f"{host.settings.images_rbd_pool}/" if host.settings.uses_ceph else ""}:
        yield f"Its disks are in the Ceph pool {pools.pop()[:-1]}.", remedies.SET_POOL


def list_local_disks(host: Hypervisor, xml: ET.Element) -> list[LocalDisk]:
    """Return the disks of a domain that are no volumes."""
    server, disks = xml.findtext("uuid", ""), []
    for disk in xml.iterfind("devices/disk[source]"):
        if domains.get_volume_id(disk) is None:
            source, target = next(disk.iterfind("source")), next(disk.iterfind("target")).attrib["dev"]
            pool, separator, name = source.get("name", "").partition(f"/{server}_")
            if source.get("protocol") == "rbd" and separator:
                disks.append(LocalDisk(name, target, f"{pool}/"))
            elif (path := Path(source.get("file", ""))).parent == host.get_directory(server).path:
                disks.append(LocalDisk(path.name, target, next(disk.iterfind("driver")).get("type", RAW)))
            else:
                disks.append(LocalDisk("", target, ""))
    return disks


def find_backend(host: Hypervisor, xml: ET.Element) -> str | None:
    """Return the back end of a domain's local disks, as `GuestDirectory.backend` names it. Raises OSError."""
    disks = list_local_disks(host, xml)
    if any(disk.backend.endswith("/") for disk in disks):
        return cluster.get_pool_url(host)
    return next((disk.backend for disk in disks if disk.name != CONFIG_DRIVE), None)


def read_choices(host: Hypervisor, xml: ET.Element) -> dict[str, str]:
    """Return the system metadata with which Kilonova gives a guest the hardware that it has. Raises OSError."""
    machine, backend = next(xml.iterfind("os/type")).attrib["machine"], find_backend(host, xml)
    if machine != lookup(host.settings.hw_machine_type, ARCHITECTURE):  # libvirt has replaced an alias with a version
        machine = "q35" if "q35" in machine else "pc" if "i440fx" in machine else machine
    found = {
        "hw_machine_type": machine,
        "hw_cdrom_bus": _get(xml, "disk[@device='cdrom']/target", "bus") or ("sata" if "q35" in machine else "ide"),
        "hw_scsi_model": _get(xml, "controller[@type='scsi']", "model"),
        "hw_video_model": _get(xml, "video/model", "type"),
        "hw_pointer_model": _get(xml, "input[@type='tablet'][@bus='usb']", "bus") and "usbtablet",
    }
    choices = {f"image_{name}": value for name, value in found.items() if value}
    return choices | ({} if backend in (None, QCOW2, RAW) else {DISK_POOL: str(backend)})


def _get(xml: ET.Element, device: str, attribute: str) -> str | None:
    return next((element.get(attribute) for element in xml.iterfind(f"devices/{device}")), None)
