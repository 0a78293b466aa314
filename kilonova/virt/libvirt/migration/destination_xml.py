"""Rewrites a running guest's domain XML for the destination of a live migration.

Guest-visible hardware must not change. Host-specific elements come from the domain that the destination has prepared.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from copy import deepcopy
from pathlib import Path
from typing import Final
from xml.etree import ElementTree as ET

from kilonova.core.data_classes import dataclass
from kilonova.virt.libvirt.domain_xml.cpu import pin_io_threads, unpin_io_threads
from kilonova.virt.libvirt.domain_xml.storage import BUFFERED_MODES
from kilonova.virt.libvirt.guest import passthrough
from kilonova.virt.libvirt.guest.domains import get_volume_id
from kilonova.virt.live_migration import CannotMigrate


@dataclass(frozen=True, slots=True)
class _Device:
    """A device type whose XML has host-specific parts.

    key: the child element or attribute that identifies a device; None for volumes, which their id identifies.
    of_host: the tags of its host-specific children.
    """

    path: str
    name: str
    key: str | None
    of_host: tuple[str, ...]

    def find_all(self, domain: ET.Element) -> list[ET.Element]:
        return [device for device in domain.iterfind(f"devices/{self.path}") if self.key or get_volume_id(device)]

    def get_key(self, device: ET.Element) -> str | None:
        if self.key is None:
            return get_volume_id(device)
        child, _, attribute = self.key.partition("/@")
        element = device.find(child)
        return None if element is None else element.get(attribute) if attribute else element.text


_HOST_SPECIFIC_TAGS: Final = ("metadata", "vcpu", "cputune", "numatune", "seclabel")
_DEVICES: Final = (
    _Device("disk", "volume", None, ("source", "auth", "encryption", "iotune")),
    _Device("interface", "interface", "mac/@address", ("source", "target", "virtualport", "vlan", "bandwidth")),
    _Device("serial", "serial port", "target/@port", ("source", "protocol", "log")),
    _Device("console", "serial console", "target/@port", ("source", "protocol", "log")),
    _Device("channel[@type='unix']", "channel", "target/@name", ("source",)),
    _Device("graphics", "console", "./@type", ("listen",)),
)


def build_offer(placeholder: str) -> str:
    """Return the XML that a destination offers, given that of its placeholder domain.

    Sources of earlier releases copy all of <cputune>, and libvirt refuses to pin an I/O thread that their guest lacks.
    """
    domain = ET.fromstring(placeholder)
    unpin_io_threads(domain)
    return ET.tostring(domain, encoding="unicode")


def rewrite(
    running: str, offered: str, directory: str, new_directory: str, without_direct_io: Collection[str] = ()
) -> str:
    """Return the running domain's XML with the host-specific parts of the destination's XML, `offered`.

    without_direct_io: the destination's files and directories that lack O_DIRECT.

    Raises CannotMigrate if `offered` lacks one of the guest's devices.
    """
    domain, offer = ET.fromstring(running), ET.fromstring(offered)
    if _get_page_sizes(domain) != _get_page_sizes(offer):
        raise CannotMigrate(reason="the destination offers memory pages of another size")
    for disk in domain.iterfind("devices/disk"):
        _remove(disk, "backingStore")  # the destination reads the names of its own files from their headers
    _move_paths(domain, f"{directory}/", f"{new_directory}/")
    passthrough.use_destination_mdevs(domain, offer)
    _replace_children(domain, offer, _HOST_SPECIFIC_TAGS)
    pin_io_threads(domain)
    for kind in _DEVICES:
        theirs = {kind.get_key(device): device for device in kind.find_all(offer)}
        for device in kind.find_all(domain):
            if (offered_device := theirs.get(kind.get_key(device))) is None:
                raise CannotMigrate(reason=f"the destination does not offer the {kind.name} {kind.get_key(device)}")
            if (device.get("type") == "vhostuser") != (offered_device.get("type") == "vhostuser"):  # other features
                raise CannotMigrate(reason=f"only one host uses vhost-user for the {kind.name} {kind.get_key(device)}")
            device.attrib = dict(offered_device.attrib)
            _replace_children(device, offered_device, kind.of_host)
    for disk in domain.iterfind("devices/disk"):
        for source in disk.iterfind("source[@file]"):
            if any(map(Path(source.attrib["file"]).is_relative_to, without_direct_io)):
                _use_page_cache(disk)
    return ET.tostring(domain, encoding="unicode")


def _use_page_cache(disk: ET.Element) -> None:
    if disk.find("shareable") is not None:
        raise CannotMigrate(reason="the destination lacks O_DIRECT for a multiattach volume")
    for driver in disk.iterfind("driver[@cache]"):
        driver.set("cache", BUFFERED_MODES.get(driver.attrib["cache"], driver.attrib["cache"]))
    for driver in disk.iterfind("driver[@io='native']"):
        driver.set("io", "threads")


def _get_page_sizes(domain: ET.Element) -> list[dict[str, str]]:
    return [page.attrib for page in domain.iterfind("memoryBacking/hugepages/page")]


def _move_paths(domain: ET.Element, old: str, new: str) -> None:
    def relocate(text: str) -> str:
        return new + text.removeprefix(old) if text.startswith(old) else text

    for element in (*domain.iterfind("os//*"), *domain.iterfind("devices/disk/source")):
        element.text = element.text and relocate(element.text)
        element.attrib = {name: relocate(value) for name, value in element.items()}


def _replace_children(ours: ET.Element, theirs: ET.Element, tags: Iterable[str]) -> None:
    for tag in tags:
        _remove(ours, tag)
        ours.extend(deepcopy(theirs.findall(tag)))


def _remove(parent: ET.Element, tag: str) -> None:
    parent[:] = [child for child in parent if child.tag != tag]
