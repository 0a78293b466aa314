"""Rewrites a running guest's domain XML for the destination of a live migration.

Guest-visible hardware must not change. Host-specific elements come from the domain that the destination has prepared.
"""

from __future__ import annotations

from collections.abc import Iterable
from copy import deepcopy
from dataclasses import dataclass
from typing import Final
from xml.etree import ElementTree as ET

from kilonova.virt.live_migration import CannotMigrate


@dataclass(frozen=True, slots=True)
class _Device:
    """A device type whose XML has host-specific parts.

    key: the child element or attribute that identifies a device. of_host: the tags of its host-specific children.
    """

    path: str
    name: str
    key: str
    of_host: tuple[str, ...]

    def identity(self, device: ET.Element) -> str | None:
        child, _, attribute = self.key.partition("/@")
        element = device.find(child)
        return None if element is None else element.get(attribute) if attribute else element.text


_OF_HOST: Final = ("metadata", "vcpu", "cputune", "numatune", "seclabel")
_DEVICES: Final = (
    _Device("disk[serial]", "volume", "serial", ("source", "auth")),
    _Device("interface", "interface", "mac/@address", ("source", "target", "virtualport", "vlan")),
    _Device("serial", "serial port", "target/@port", ("source", "protocol", "log")),
    _Device("console", "serial console", "target/@port", ("source", "protocol", "log")),
    _Device("channel", "channel", "target/@name", ("source",)),
    _Device("graphics", "console", "./@type", ("listen",)),
)


def for_destination(running: str, offered: str, directory: str, new_directory: str) -> str:
    """Return the running domain's XML with the host-specific parts of the destination's XML, `offered`.

    Raises CannotMigrate if `offered` lacks one of the guest's devices.
    """
    domain, offer = ET.fromstring(running), ET.fromstring(offered)
    if _page_sizes(domain) != _page_sizes(offer):
        raise CannotMigrate(reason="the destination offers memory pages of another size")
    for disk in domain.iterfind("devices/disk"):
        _remove(disk, "backingStore")  # the destination reads the names of its own files from their headers
    _move_paths(domain, f"{directory}/", f"{new_directory}/")
    _take(domain, offer, _OF_HOST)
    for kind in _DEVICES:
        theirs = {kind.identity(device): device for device in offer.iterfind(f"devices/{kind.path}")}
        for device in domain.iterfind(f"devices/{kind.path}"):
            if (offered_device := theirs.get(kind.identity(device))) is None:
                raise CannotMigrate(reason=f"the destination does not offer the {kind.name} {kind.identity(device)}")
            device.attrib = dict(offered_device.attrib)
            _take(device, offered_device, kind.of_host)
    return ET.tostring(domain, encoding="unicode")


def _page_sizes(domain: ET.Element) -> list[dict[str, str]]:
    return [page.attrib for page in domain.iterfind("memoryBacking/hugepages/page")]


def _move_paths(domain: ET.Element, old: str, new: str) -> None:
    def relocate(text: str) -> str:
        return new + text.removeprefix(old) if text.startswith(old) else text

    for element in (*domain.iterfind("os//*"), *domain.iterfind("devices/disk/source")):
        element.text = element.text and relocate(element.text)
        element.attrib = {name: relocate(value) for name, value in element.items()}


def _take(ours: ET.Element, theirs: ET.Element, tags: Iterable[str]) -> None:
    for tag in tags:
        _remove(ours, tag)
        ours.extend(deepcopy(theirs.findall(tag)))


def _remove(parent: ET.Element, tag: str) -> None:
    parent[:] = [child for child in parent if child.tag != tag]
