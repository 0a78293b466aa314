"""Domain XML of a sample guest with given extra specs and image properties, built without libvirt."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Any
from unittest.mock import Mock
from xml.etree import ElementTree as ET

from kilonova.bus.guest import Disk, GuestSpec, Image, Vif
from kilonova.virt.host import CellFacts
from kilonova.virt.libvirt.domain_xml.domain import build_domain_xml
from kilonova.virt.libvirt.guest.domain_metadata import Record
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.settings import LibvirtSettings
from kilonova.virt.libvirt.storage.prepared_disk import Drive

SETTINGS = LibvirtSettings(swtpm_enabled=True, spice_enabled=True, cpu_shared_set="0-1,4-5")
HOST = Hypervisor(name="one", connection=Mock(), settings=SETTINGS, sources=Mock(), instances_path=Path("/instances"))
CELLS = (CellFacts(0, 0x0F, (), 1024), CellFacts(1, 0xF0, (), 1024))
ROOT = Drive("root", "/disk", disk=Disk(device="/dev/vda"))
CONFIG = Drive("config", "/config", device="cdrom")


def guest(wishes: dict[str, str], **changes: Any) -> GuestSpec:
    """A new guest with four CPUs and a port, whose flavor and image both have all of `wishes`."""
    fields = {
        "image": Image("image", wishes),
        "flavor": {"extra_specs": wishes},
        "vifs": (Vif("port"),),
        "strict": True,
    }
    return GuestSpec("uuid", "name", "hostname", "project", "user", 4, 512, 1, **fields | changes)


def domain(
    wishes: dict[str, str], drives: Sequence[Drive] = (ROOT, CONFIG), host: Hypervisor = HOST, **changes: Any
) -> ET.Element:
    """The guest's domain, without the metadata that repeats its spec."""
    made = ET.fromstring(build_domain_xml(host, Record.from_spec(guest(wishes, **changes)), drives, cells=CELLS))
    made.remove(made.find("metadata"))
    return made


def values(element: ET.Element, path: str) -> list[str | None]:
    steps, _, attribute = path.partition("/@")
    return [found.get(attribute) if attribute else found.text for found in element.iterfind(steps)]
