"""The devices of a domain of Nova, and whether Kilonova would start the same guest from its server's rows.

An agent compares the two when it adopts its host. `kilonova import nova` does so before the switch, with the facts that
`kilonova import host` has sent. So `find_conflicts` reads only the host's settings, and neither libvirt nor a file.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final
from xml.etree import ElementTree as ET

import msgspec
from msgspec.structs import replace

from kilonova.bus.adoption import UNBOUND
from kilonova.bus.guest import GuestSpec
from kilonova.core.pci.mdev import MediatedDevice
from kilonova.virt.driver import GuestAborted, GuestFailed
from kilonova.virt.host import CellFacts
from kilonova.virt.libvirt import validation
from kilonova.virt.libvirt.guest import domains, lifecycle
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.set_aside import format_pci_address
from kilonova.virt.libvirt.network import interfaces
from kilonova.virt.libvirt.nova import inspection, remedies
from kilonova.virt.libvirt.storage import disks

_MDEVS: Final = Path("/sys/bus/mdev/devices")
UNKNOWN_SERVER: Final = ("Its server is deleted, unknown or on another host.", remedies.UNDEFINE)


class GuestFacts(msgspec.Struct, frozen=True):
    """The devices of a domain. They include no secret.

    choices: see `inspection.read_choices`.
    local_disks: the target, such as vdb, of each disk that is no volume, by its name.
    volumes: the target of each volume, by its id.
    pci_devices: whether libvirt manages the driver of each PCI device of the host, by its address.
    """

    uuid: str
    name: str
    choices: dict[str, str] = {}
    local_disks: dict[str, str] = {}
    volumes: dict[str, str] = {}
    pci_devices: dict[str, bool] = {}
    mdevs: tuple[MediatedDevice, ...] = ()


def read(host: Hypervisor, xml: ET.Element) -> GuestFacts:
    """Describe a domain. Raises OSError."""
    targets = {domains.get_volume_id(disk): disk.find("target") for disk in xml.iterfind("devices/disk")}
    mdevs = (_MDEVS / row.attrib["uuid"] for row in xml.iterfind("devices/hostdev[@type='mdev']/source/address"))
    return GuestFacts(
        xml.findtext("uuid", ""),
        xml.findtext("name", ""),
        inspection.read_choices(host, xml),
        {disk.name: disk.target for disk in inspection.list_local_disks(host, xml)},
        {volume: target.attrib["dev"] for volume, target in targets.items() if volume and target is not None},
        {
            format_pci_address(next(device.iterfind("source/address"))): device.get("managed") == "yes"
            for device in xml.iterfind("devices/hostdev[@type='pci']")
        },
        tuple(
            MediatedDevice(path.name, path.resolve().parent.name, (path / "mdev_type").resolve().name)
            for path in mdevs
            if path.exists()
        ),
    )


def add_devices(spec: GuestSpec, facts: GuestFacts) -> GuestSpec:
    """Add the host's devices that a guest has for its flavor. Nova's databases name mediated devices nowhere."""
    of_ports = {vif.pci_slot for vif in spec.vifs}
    addresses = tuple(address for address in facts.pci_devices if spec.pci_requests and address not in of_ports)
    mdevs = () if spec.flavor.get("extra_specs", {}).get("accel:device_profile") else facts.mdevs
    unmanaged = tuple(address for address in addresses if not facts.pci_devices[address])
    return replace(spec, pci_devices=addresses, unmanaged_pci_devices=unmanaged, mdevs=mdevs)


def find_conflicts(
    host: Hypervisor, cells: Sequence[CellFacts], facts: GuestFacts, spec: GuestSpec
) -> Iterator[tuple[str, str]]:
    """Yield each reason why a guest would not be the same after Kilonova has started it again, with its remedy.

    cells: the host's NUMA nodes.
    spec: the result of `add_devices`.
    """
    expected = {
        disks.get_file_name(spec, disk): (disk.device or "").rpartition("/")[2]
        for disk in spec.disks
        if disk.source == "blank"
    }
    for name, target in facts.local_disks.items():
        if name.startswith(("disk.eph", "disk.local")) and name not in expected:
            yield f"It has the disk {name} as {target}, and its server has not.", remedies.DETACH_DISK
        elif name.startswith(("disk.eph", "disk.local")) and expected[name][2:] != target[2:]:
            yield f"Its {name} is {target}, and its server says {expected[name]}.", remedies.HARD_REBOOT
    for volume in sorted(facts.volumes.keys() - {disk.volume_id for disk in spec.disks}):
        yield f"It has the volume {volume} as {facts.volumes[volume]}, and its server has not.", remedies.DETACH_VOLUME
    unbound = [vif for vif in spec.vifs if vif.vif_type in UNBOUND]
    for vif in unbound:
        yield f"Its port {vif.id} has the binding type {vif.vif_type}.", remedies.REBIND
    bound = replace(spec, vifs=tuple(vif for vif in spec.vifs if vif not in unbound))
    try:
        lifecycle.validate(host, bound, cells, validation.plan_drives(bound))
        for vif in bound.vifs:
            interfaces.check_binding(host, vif)
    except (GuestAborted, GuestFailed) as error:
        yield f"Kilonova could not start it again: {error.details['reason'].rstrip('.')}.", remedies.CHANGE_SETTINGS
