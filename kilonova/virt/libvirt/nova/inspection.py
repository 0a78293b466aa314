"""Reads the domains and files that nova-compute has made, and finds what Kilonova cannot adopt. Changes nothing."""

from __future__ import annotations

import logging
import os
import re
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
from kilonova.virt.libvirt.storage.guest_files import IMAGE_CACHE, NOVAS_FORMATS, QCOW2, RAW

LOG = logging.getLogger(__name__)

CONFIG_DRIVE: Final = "disk.config"
_BLOCK_DEVICES: Final = Path("/sys/class/block")
_NAMES: Final = re.compile(r"disk(\.(swap|config|local|eph\d+))?")
_UNSUPPORTED: Final = {
    "devices/tpm/backend[@type='passthrough']": ("It has the TPM of its host.", remedies.REPLACE),
    "devices/memory[@model='nvdimm']": ("It has persistent memory.", remedies.REPLACE),
    "devices/disk/mirror": (
        "One of its disks is being copied.",
        "Wait until the snapshot or the swap has ended. If it has none, run `virsh blockjob --abort` for the disk.",
    ),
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
    remedy = "Set state_path as for nova-compute."
    return [HostObstacle(f"host {host.name}", "It has no file compute_id in state_path.", remedy)]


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
            obstacles.append((f"It cannot be {done}: {reason}.", "Repair or restore what this names."))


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
    if xml.get("type") != host.settings.virt_type:
        problem = f"Its type is {xml.get('type')}, but virt_type is {host.settings.virt_type}."
        yield f"{problem} If nova-compute has the same option, the guest is older than that.", remedies.HARD_REBOOT
    if xml.find(f"os/type[@arch='{ARCHITECTURE}']") is None:
        yield f"It is not an {ARCHITECTURE} guest.", remedies.REPLACE
    if domain.isActive() and domain.jobInfo()[0] != libvirt.VIR_DOMAIN_JOB_NONE:
        yield "It is being migrated or saved.", "Wait until that has ended."
    elif not domain.isPersistent():
        remedy = (
            "Wait until its snapshot has ended. If it has none, `virsh define` its `virsh dumpxml --security-info`."
        )
        yield "It has no persistent definition.", remedy


def _check_encryption(domain: Domain, xml: ET.Element) -> Iterator[tuple[str, str]]:
    if xml.find("devices//encryption") is not None and not keys.is_installed():
        yield "It has an encrypted volume or TPM.", "Install Kilonova on this host with the extra keys."
    for disk in xml.iterfind("devices/disk[source]"):
        source, target = next(disk.iterfind("source")), next(disk.iterfind("target")).attrib["dev"]
        if domains.get_volume_id(disk) is None and disk.find(".//encryption") is not None:
            yield f"Its local disk {target} is encrypted.", remedies.REPLACE
        elif domain.isActive() and "dev" in source.attrib and _is_dm_crypt(source.attrib["dev"]):
            yield f"The host decrypts its disk {target} with dm-crypt.", remedies.USE_NATIVE_LUKS


def _is_dm_crypt(device: str) -> bool:
    path = _BLOCK_DEVICES / Path(os.path.realpath(device)).name / "dm/uuid"
    return path.exists() and path.read_text().startswith("CRYPT-")


def _check_directory(host: Hypervisor, domain: Domain, xml: ET.Element) -> Iterator[tuple[str, str]]:
    directory = host.get_directory(domain.UUIDString()).path
    if not directory.is_dir():
        yield f"Its directory {directory} is missing.", "Set state_path and instances_path as for nova-compute."
    elif (directory / "unrescue.xml").exists():
        yield "It is in rescue.", remedies.UNRESCUE
    elif (old := directory.with_name(f"{directory.name}_resize")).exists():
        remedy = f"Confirm or revert the resize. If none is open, move {old} out of instances_path."
        yield "It has the directory of a resize.", remedy
    else:
        yield from _check_disks(host, domain, list_local_disks(host, xml))


def _check_disks(host: Hypervisor, domain: Domain, disks: list[LocalDisk]) -> Iterator[tuple[str, str]]:
    directory = host.get_directory(domain.UUIDString()).path
    for disk in disks:
        if not _NAMES.fullmatch(disk.name):
            place = disk.name or "neither a file in its directory nor in Ceph"
            yield f"Its disk {disk.target} is {place}.", remedies.MOVE_DISK
        elif disk.backend == QCOW2:
            base = qemu_img.info(path := directory / disk.name, QCOW2)
            is_cached = Path(base.backing_file or "").parent.name == IMAGE_CACHE
            if base.backing_file and not (is_cached and base.backing_format in (None, RAW)):
                pull = f"virsh blockpull {domain.name()} {disk.target} --wait"
                remedy = pull if domain.isActive() else f"qemu-img rebase -f qcow2 -b '' {path}"
                yield f"Its disk {disk.target} is not based on a raw file in {IMAGE_CACHE}.", f"Run `{remedy}`."
    pools = {disk.backend for disk in disks} - {QCOW2, RAW, ""}
    if len({disk.backend for disk in disks if disk.name not in ("", CONFIG_DRIVE)} | pools) > 1:
        remedy = "Shut it down, give them one format with `qemu-img convert`, and name that with `virsh edit`."
        yield "Its local disks have different formats.", f"{remedy} Delete {NOVAS_FORMATS} in its directory."
    elif pools and pools != {f"{host.settings.images_rbd_pool}/" if host.settings.uses_ceph else ""}:
        yield f"Its disks are in the Ceph pool {pools.pop()[:-1]}.", "Set images_type and images_rbd_pool accordingly."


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
