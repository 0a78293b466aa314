"""Builds Kilonova's domain for a case, and lists its differences from Nova's."""

import json
import re
from collections import Counter
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import MagicMock, Mock, patch
from xml.etree import ElementTree as ET

from msgspec import structs

from kilonova.bus.guest import Disk, GuestSpec, Image, Vif, VifNetwork
from kilonova.conf.load import load
from kilonova.core.numa import cpus
from kilonova.core.numa.guest_topology import build_guest_topology
from kilonova.core.numa.serialization import dump_guest
from kilonova.core.pci.mdev import MediatedDevice
from kilonova.virt.host import CellFacts
from kilonova.virt.libvirt.domain_xml.domain import build_domain_xml
from kilonova.virt.libvirt.guest import tpm_encryption
from kilonova.virt.libvirt.guest.domain_metadata import Record
from kilonova.virt.libvirt.host import sysfs
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import libvirt
from kilonova.virt.libvirt.settings import LibvirtSettings
from kilonova.virt.libvirt.storage import (
    block_volumes,
    device_links,
    disk_backends,
    os_brick_volumes,
    volume_encryption,
    volumes,
)
from kilonova.virt.libvirt.storage.ceph import cluster
from kilonova.virt.libvirt.storage.prepared_disk import Drive
from tests.guests.nova_domains import cases

RECORDED = json.loads(Path(__file__).with_name("nova-34.json").read_text())
CELLS = (CellFacts(0, 0x00FF, (), 8192), CellFacts(1, 0xFF00, (), 8192))
IDENTITIES = {"disk": "target/@dev", "interface": "mac/@address", "controller": "@type @index", "input": "@type @bus"}
IDENTITIES |= {"channel": "target/@name", "timer": "@name", "entry": "@name", "feature": "@name", "boot": "@dev"}
IDENTITIES |= {"vcpupin": "@vcpu", "cell": "@id", "memnode": "@cellid", "graphics": "@type", "property": "@name"}


def build_ours(name):
    """Return Kilonova's XML for a case."""
    case = cases.complete(cases.CASES[name])
    settings = LibvirtSettings.from_conf(load(overrides=cases.HOST | case["options"]))
    host = Hypervisor(
        name="one", connection=Mock(), settings=settings, sources=Mock(), instances_path=Path(cases.INSTANCES)
    )
    spec = _build_spec(case, RECORDED[name]["cells"])
    drives = [*_list_local_drives(host, spec, case), *(_connect(host, disk) for disk in spec.disks if disk.volume_id)]
    with (
        patch.object(tpm_encryption, "get_secret_uuid", return_value=cases.SECRET),
        patch.multiple(sysfs, find_interface=lambda _: cases.INTERFACE, find_vdpa_device=lambda _: cases.VDPA),
    ):
        return build_domain_xml(host, Record.from_spec(spec), drives, name=spec.instance_name, cells=CELLS)


def _build_spec(case, cells):
    stored = {"disk_format": "qcow2", "container_format": "bare", "base_image_ref": cases.IMAGE} | case["image"]
    fields = ("id", "mac", "vif_type", "vnic_type", "details", "profile")
    disks = [
        Disk(
            "volume",
            row["device"],
            row["id"],
            boot_index=row["boot"],
            bus=row["bus"],
            device_type=row["device_type"],
            connection=row["connection"],
        )
        for row in case["volumes"]
    ]
    return GuestSpec(
        *(cases.SERVER, "web", "web", "project", "user", case["vcpus"], 512, 1, case["ephemeral"], case["swap"]),
        image=Image(cases.IMAGE if case["local_root"] else "", stored),
        flavor={"name": "small", "flavorid": "1", "extra_specs": case["specs"]},
        vifs=tuple(Vif(network=VifNetwork(mtu=1442), **{key: row[key] for key in fields}) for row in case["ports"]),
        disks=tuple(disks),
        numa_topology=_fit(case, cells),
        instance_name=f"instance-{cases.ID:08x}",
        pci_devices=tuple(case["pci"]),
        strict=True,
        mdevs=tuple(MediatedDevice(uuid, cases.FUNCTION, "nvidia-222") for uuid in case["mdevs"]),
    )


def _fit(case, cells):
    """The guest's NUMA topology, in the place on the host that Nova has chosen."""
    if (wanted := build_guest_topology(case["vcpus"], 512, case["specs"], case["image"])) is None:
        return ""
    fitted = []
    for cell, place in zip(wanted.cells, cells, strict=True):
        pinning = {int(vcpu): cpu for vcpu, cpu in place["pinning"].items()}
        cores = {cpus.to_mask(vcpu for vcpu in pinning if pinning[vcpu] // 2 == cpu // 2) for cpu in pinning.values()}
        fields = {"host_cell": place["host"], "page_size": place["page"], "emulator": cpus.to_mask(place["emulator"])}
        fitted.append(structs.replace(cell, pinning=tuple(pinning.items()), siblings=tuple(sorted(cores)), **fields))
    return dump_guest(structs.replace(wanted, cells=tuple(fitted)))


def _list_local_drives(host, spec, case):
    directory = host.get_directory(spec.uuid)
    backend = {"rbd": "rbd://cluster/vms", "raw": "raw"}.get(host.settings.images_type)
    disks = disk_backends.open_backend(host, directory, backend)
    pool = SimpleNamespace(name="vms", list_monitors=lambda: (("192.0.2.1", "6789"),))
    with patch.object(cluster, "open_pool", lambda *_: nullcontext(pool)):
        if case["local_root"]:
            yield disks.get_drive("disk", "root", Disk("image", "/dev/vda", boot_index=0))
        if case["ephemeral"]:
            yield disks.get_drive("disk.eph0", "ephemeral", Disk("blank", "/dev/vdb"))
        if case["swap"]:
            yield disks.get_drive("disk.swap", "swap", Disk("blank", "/dev/vdc"))
        if case["config_drive"]:
            yield replace(disks.get_drive("disk.config", "config", Disk()), device="cdrom", read_only=True)
    yield from (
        Drive(role, f"{directory.path}/{role}") for role in ("kernel", "ramdisk") if f"{role}_id" in case["image"]
    )


def _connect(host, disk):
    with (
        patch.object(
            os_brick_volumes,
            "_open_connector",
            lambda *_: nullcontext(Mock(connect_volume=lambda _: {"path": disk.connection_data["device_path"]})),
        ),
        patch.object(
            block_volumes, "block_connections", Mock(find=lambda *_: None, list_sharing=lambda *_: [], lock=MagicMock())
        ),
        patch.object(device_links, "identify", return_value=""),
        patch.object(volume_encryption, "define_secret", return_value=cases.SECRET),
    ):
        return volumes.connect(host, cases.SERVER, disk)


def compare(connection, name):
    """Return the differences of a case's domains. Kilonova's must be valid in libvirt's schema."""
    return list_differences(
        expand(connection, RECORDED[name]["xml"], 0),
        expand(connection, build_ours(name), libvirt.VIR_DOMAIN_DEFINE_VALIDATE),
    )


def expand(connection, xml, flags):
    """Return the XML with the defaults and addresses that libvirt adds. It is defined as emulated, to need no KVM."""
    kind = ET.fromstring(xml).get("type")
    xml = re.sub(r'(<loader) secure="\w+"', r"\1", xml)  # libvirt 9.0 refuses it; the firmware's features say the same
    before, security, after = [*re.split(r"(<launchSecurity.*</launchSecurity>)", xml), "", ""][:3]
    xml = before + after  # QEMU has no encrypted memory without KVM
    domain = connection.defineXMLFlags(xml.replace(' type="kvm"', ' type="qemu"', 1), flags)
    try:
        expanded = domain.XMLDesc().replace("<domain type='qemu'", f"<domain type='{kind}'", 1)
        return expanded.replace("</domain>", f"{security}</domain>")
    finally:
        domain.undefineFlags(libvirt.VIR_DOMAIN_UNDEFINE_KEEP_NVRAM)


def list_differences(novas, ours):
    """Return a line for each fact that only one domain has: `- PATH=VALUE` for Nova's, and `+ …` for Kilonova's."""
    theirs, mine = (Counter(_list_facts(ET.fromstring(xml), "")) for xml in (novas, ours))
    return sorted(
        [*(f"- {fact}" for fact in theirs - mine), *(f"+ {fact}" for fact in mine - theirs)], key=lambda line: line[2:]
    )


def _list_facts(element, path):
    yield from (f"{path}/@{name}={value}" for name, value in element.items())
    if text := (element.text or "").strip():
        yield f"{path}={text[:80]}"
    elif not element.attrib and len(element) == 0:
        yield path
    for child in element:
        tag = child.tag.rpartition("}")[2]
        identity = " ".join(_read(child, key) for key in IDENTITIES.get(tag, "").split()).strip()
        yield from _list_facts(child, f"{path}/{tag}[{identity}]" if identity else f"{path}/{tag}")


def _read(element, path):
    steps, _, attribute = path.partition("@")
    found = element.find(steps.rstrip("/") or ".")
    return "" if found is None else found.get(attribute, "")
