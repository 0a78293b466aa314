"""Reads the domains and files that nova-compute has made, and finds what Kilonova cannot adopt. Changes nothing."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple
from xml.etree import ElementTree as ET

from kilonova.core.server import DISK_POOL
from kilonova.disk_images import qemu_img
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.domain_xml.machine import ARCHITECTURE
from kilonova.virt.libvirt.guest import domains
from kilonova.virt.libvirt.host import nova_domains
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import Domain, libvirt
from kilonova.virt.libvirt.settings import lookup
from kilonova.virt.libvirt.storage.ceph import cluster
from kilonova.virt.libvirt.storage.guest_files import IMAGE_CACHE, QCOW2, RAW

SHELVE: Final = "Shelve and offload its server before the switch, and unshelve it afterwards."
CHANGE_SETTINGS: Final = "Resize or rebuild its server to settings that Kilonova supports."
_REPLACE: Final = "Copy its data to a new server without this feature, and delete it."
_CONFIG_DRIVE: Final = "disk.config"
_UNSUPPORTED: Final = {
    "devices/tpm": ("It has an emulated TPM.", _REPLACE),
    "devices/memory[@model='nvdimm']": ("It has persistent memory.", _REPLACE),
    "devices/filesystem": ("It has Manila shares.", "Detach them before the switch, and attach them afterwards."),
    "devices/disk//encryption": ("It has an encrypted disk.", f"Detach the volume. Or: {SHELVE}"),
    "devices/disk/mirror": ("One of its disks is being copied.", "Wait until the snapshot or the swap has ended."),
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
    """Return the number of Nova's guests, and the obstacles. Raises GuestFailed if libvirt or Ceph fails."""
    with errors.translate(host.name):
        found = [domain for domain, _ in nova_domains.list_domains(host)]
        obstacles = [HostObstacle(describe(domain), *row) for domain in found for row in find_obstacles(host, domain)]
        obstacles += _find_confused_volumes(found)
    if host.node_uuid is None:
        remedy = "Set state_path as for nova-compute."
        obstacles.append(HostObstacle(f"host {host.name}", "It has no file compute_id in state_path.", remedy))
    return len(found), obstacles


def _find_confused_volumes(found: list[Domain]) -> Iterator[HostObstacle]:
    """Yield the active guests that have one block device for different volumes, as Nova's resume can leave them."""
    users: dict[str, list[tuple[Domain, str | None]]] = {}
    for domain in found:
        for disk in domains.read_xml(domain).iterfind("devices/disk/source[@dev]/..") if domain.isActive() else ():
            device = os.path.realpath(next(disk.iterfind("source")).attrib["dev"])
            users.setdefault(device, []).append((domain, domains.get_volume_id(disk)))
    for device, rows in users.items():
        for domain, volume in rows if len({volume for _, volume in rows}) > 1 else ():
            problem = f"Its volume {volume} is {device}, which a guest also has for another volume."
            yield HostObstacle(describe(domain), problem, "Hard-reboot its server, and check the data of the volumes.")


def find_obstacles(host: Hypervisor, domain: Domain) -> Iterator[tuple[str, str]]:
    """Yield each problem of a domain with its remedy."""
    xml, directory = domains.read_xml(domain), host.get_directory(domain.UUIDString()).path
    yield from (entry for path, entry in _UNSUPPORTED.items() if xml.find(path) is not None)
    if xml.get("type") != host.settings.virt_type:
        yield (
            f"Its type is {xml.get('type')}, but virt_type is {host.settings.virt_type}.",
            "Use the files of nova-compute.",
        )
    if xml.find(f"os/type[@arch='{ARCHITECTURE}']") is None:
        yield f"It is not an {ARCHITECTURE} guest.", _REPLACE
    if not domain.isPersistent() or (domain.isActive() and domain.jobInfo()[0] != libvirt.VIR_DOMAIN_JOB_NONE):
        yield "It is being migrated or saved.", "Wait until that has ended."
    if not directory.is_dir():
        yield f"Its directory {directory} is missing.", "Set state_path and instances_path as for nova-compute."
    elif (directory / "unrescue.xml").exists():
        yield "It is in rescue.", "Unrescue its server."
    elif directory.with_name(f"{directory.name}_resize").exists():
        yield (
            "It has the directory of a resize.",
            "Confirm or revert the resize. If none is open, delete the directory.",
        )
    else:
        yield from _check_disks(host, directory, list_local_disks(host, xml))


def _check_disks(host: Hypervisor, directory: Path, disks: list[LocalDisk]) -> Iterator[tuple[str, str]]:
    for disk in disks:
        if not (disk.name in ("disk", "disk.swap", _CONFIG_DRIVE) or disk.name.removeprefix("disk.eph").isdecimal()):
            yield f"Its disk {disk.target} is {disk.name or 'neither a file in its directory nor in Ceph'}.", SHELVE
        elif disk.backend == QCOW2:
            base = qemu_img.info(directory / disk.name, QCOW2)
            is_cached = Path(base.backing_file or "").parent.name == IMAGE_CACHE
            if base.backing_file and not (is_cached and base.backing_format in (None, RAW)):
                yield f"Its disk {disk.target} is not based on a raw file in {IMAGE_CACHE}.", SHELVE
    pools = {disk.backend for disk in disks} - {QCOW2, RAW, ""}
    if len({disk.backend for disk in disks if disk.name != _CONFIG_DRIVE} | pools) > 1:
        yield "Its local disks have different formats.", SHELVE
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
    return next((disk.backend for disk in disks if disk.name != _CONFIG_DRIVE), None)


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
