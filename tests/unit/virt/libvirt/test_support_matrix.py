"""Each setting that Nova knows is applied, refused, or ignored by Nova's libvirt driver too."""

from __future__ import annotations

import re
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import Mock
from xml.etree import ElementTree as ET

import msgspec
import pytest

from kilonova.bus.guest import Disk, GuestSpec, Vif
from kilonova.compute.accelerators import get_profile_name
from kilonova.compute.servers.rebuild import get_image_columns
from kilonova.compute.servers.storage import block_device_mapping
from kilonova.core import image_properties, states
from kilonova.core.numa.guest_topology import build_guest_topology
from kilonova.core.numa.serialization import dump_guest
from kilonova.core.numa.topology import GuestCell, GuestTopology
from kilonova.core.pci.requests import from_flavor, parse_aliases
from kilonova.core.scheduling.request_spec import ImageSpec
from kilonova.virt.driver import GuestAborted, GuestUnharmed
from kilonova.virt.guest_specs import get_shutdown_timeout
from kilonova.virt.libvirt import support_matrix
from kilonova.virt.libvirt.domain_xml import properties
from kilonova.virt.libvirt.guest import guest_agent
from kilonova.virt.libvirt.guest.domain_metadata import Record
from kilonova.virt.libvirt.storage.prepared_disk import Drive
from tests.unit.virt.libvirt.sample_domains import CONFIG, HOST, ROOT, SETTINGS, domain, guest

pytestmark = pytest.mark.slow(sample=5)
Words = dict[str, str]


def list_names(*tables: Any) -> list[str]:
    return [name for table in tables for row in table for name in row.names.split()]


LINES = Path(__file__).with_name("nova_names.txt").read_text().splitlines()
NOVA = [name for line in LINES if not line.startswith("#") for name in line.split()]
APPLIED = list_names(properties.ROWS, support_matrix.OTHER_EFFECTS, support_matrix.REQUEST_FIELDS)
ALIASES = parse_aliases(['{"name": "gpu", "vendor_id": "10de", "product_id": "20b5"}'])
PINNED = dump_guest(GuestTopology((GuestCell(0, 0b1111, 0, 512, host_cell=0),), "shared"))
EMULATED = replace(HOST, settings=replace(SETTINGS, virt_type="qemu"))  # has no tablet by default
DRIVES = (ROOT, CONFIG, Drive("kernel", "/kernel"))

DEDICATED, UEFI = {"hw:cpu_policy": "dedicated"}, {"hw_firmware_type": "uefi"}
CELLS = {"numa_cpus.0": "0", "numa_cpus.1": "1-3", "numa_mem.0": "256", "numa_mem.1": "256"}
SNAPSHOT = '[{"source_type": "snapshot", "snapshot_id": "s", "boot_index": 1}]'
EXAMPLES: dict[str, tuple[str | Words, Words]] = {
    "cpu_policy": ("dedicated", {}),
    "cpu_thread_policy": ("isolate", DEDICATED),
    "cpu_dedicated_mask": ("2-3", {"hw:cpu_policy": "mixed", "hw:cpu_dedicated_mask": "3"}),
    "emulator_threads_policy": ("isolate", DEDICATED),
    "cpu_realtime": ("true", DEDICATED | {"hw:cpu_realtime_mask": "^0"}),
    "cpu_realtime_mask": ("^0", DEDICATED | {"hw:cpu_realtime": "true", "hw:emulator_threads_policy": "share"}),
    "numa_nodes": ("2", {}),
    "numa_cpus.N": ({"numa_cpus.0": "0-1", "numa_cpus.1": "2-3"}, CELLS),
    "numa_mem.N": ({"numa_mem.0": "128", "numa_mem.1": "384"}, CELLS),
    "mem_page_size": ("2MB", {"hw:mem_page_size": "large"}),
    "locked_memory": ("true", {"hw:mem_page_size": "small"}),
    "cpu_max_cores": ("1", {"hw:cpu_max_sockets": "1"}),
    "cpu_max_threads": ("1", {"hw:cpu_threads": "2"}),
    "maxphysaddr_bits": ("40", {"hw:maxphysaddr_mode": "emulate"}),
    "machine_type": ("q35", {}),
    "mem_encryption": ("true", UEFI | {"hw_machine_type": "q35"}),
    "mem_encryption_model": ("amd-sev-es", UEFI | {"hw_machine_type": "q35", "hw:mem_encryption": "true"}),
    "firmware_stateless": ("true", UEFI),
    "video_ram": ("8", {"hw_video:ram_max_mb": "8"}),
    "tpm_model": ("tpm-crb", {"hw:tpm_version": "2.0"}),
    "pci_numa_affinity_policy": ("required", {"pci_passthrough:alias": "gpu:1"}),
    "pci_passthrough:alias": ("gpu:1", {}),
    "hw_video:ram_max_mb": ("4", {"hw_video:ram_max_mb": "8", "hw_video_ram": "8"}),
    "hw_rng:rate_period": ("9", {"hw_rng:rate_bytes": "64"}),
    "os_type": ("windows", {}),
    "ramdisk_id": ("ramdisk", {"kernel_id": "kernel"}),
    "img_config_drive": ("mandatory", {}),
    "img_bdm_v2": ("true", {"img_block_device_mapping": SNAPSHOT}),
    "img_block_device_mapping": (SNAPSHOT, {}),
    "img_mappings": ('[{"virtual": "swap", "device": "vdb"}]', {}),
}
"""For a name without its prefix hw: a value with an effect, and the other settings that it needs.

Other names are tried with each value that the matrix lists, or with 2.
"""
SCHEDULER = "unit/scheduler/test_filters.py", "unit/scheduler/test_resource_request.py"
TESTED_ELSEWHERE = {
    **dict.fromkeys(("img_hv_type", "img_hv_requested_version", "capabilities:KEY"), SCHEDULER[0]),
    **dict.fromkeys(("group_policy", "resources:CLASS", "trait:NAME"), SCHEDULER[1]),
    "aggregate_instance_extra_specs:KEY": SCHEDULER[0],
    **dict.fromkeys(filter(re.compile("img_signature|trusted_").match, NOVA), "openstack/test_signed_images.py"),
    "hw:tpm_secret_security": "openstack/test_encrypted_tpms.py",
    "guest_format": "http/compute/servers/test_block_devices.py",
    **dict.fromkeys(("hw_rescue_device", "hw_rescue_bus"), "http/compute/servers/test_rescue.py"),
    **dict.fromkeys(("tag", "config_drive"), "guests/test_storage.py"),
}
OWN_TESTS = ("hw_floppy_bus", "os_require_quiesce")
DISK_FIELDS = {
    "device_type": {"device_type": "cdrom"},
    "disk_bus": {"bus": "usb"},
    "boot_index": {"boot_index": 1},
    "device_name": {"device": "/dev/vdd"},
}


def observe(wishes: Words, monkeypatch: pytest.MonkeyPatch) -> object:
    """All that the API and the driver derive from a guest's extra specs and image properties."""
    spec, image, running = guest(wishes), ImageSpec(properties=wishes), Mock()
    monkeypatch.setattr(guest_agent, "domains", Mock(get=lambda *_: running, read_record=lambda _: Record(spec)))
    monkeypatch.setattr(guest_agent, "_use_agent", nullcontext)
    guest_agent.set_password(HOST, spec.uuid, "secret")
    try:
        xml = ET.tostring(domain(wishes, DRIVES, EMULATED, numa_topology=PINNED if "hw:cpu_realtime" in wishes else ""))
    except GuestAborted as error:
        if "hw_video:ram_max_mb" not in error.text:  # a refusal is the only effect of this limit
            raise
        xml = b""
    root = block_device_mapping.get_root_device_name(image)
    return (
        xml,
        build_guest_topology(spec.vcpus, spec.memory_mb, wishes, wishes),
        [(request.count, request.numa_policy) for request in from_flavor(wishes, wishes, ALIASES)],
        get_profile_name(wishes),
        image_properties.get_boot_images(wishes),
        get_image_columns(Mock(system_metadata={}, config_drive=False), image)["config_drive"],
        root,
        [msgspec.structs.replace(device, uuid="") for device in block_device_mapping.parse_image_mappings(image, root)],
        running.setUserPassword.call_args,
        get_shutdown_timeout(spec, 60),
    )


def test_the_matrix_has_each_name_of_nova_once() -> None:
    assert sorted(APPLIED + list_names(support_matrix.ABSENT, support_matrix.IGNORED)) == sorted(NOVA)
    assert {name.removesuffix(".N") for name in NOVA} >= image_properties.PRESENT_NAMES


@pytest.mark.parametrize("name", sorted({*APPLIED} - {*TESTED_ELSEWHERE, *DISK_FIELDS, *OWN_TESTS}))
def test_an_applied_setting_changes_the_result(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    prefix = name[:3] if name[:3] in ("hw:", "hw_") and name not in EXAMPLES else ""
    value, base = EXAMPLES.get(name.removeprefix(prefix), ("", {}))
    if isinstance(value, dict):
        base = {prefix + key: text for key, text in base.items()} | {"hw:numa_nodes": "2"}
        changes = [{prefix + key: text for key, text in value.items()}]
    else:
        listed = [choice for row in properties.ROWS if name in row.names.split() for choice in row.values.choices]
        changes = [{name: text} for text in ([value] if value else listed or ["2"])]
    assert any(observe(base | change, monkeypatch) != observe(base, monkeypatch) for change in changes)


@pytest.mark.parametrize("name", DISK_FIELDS)
def test_a_field_of_a_block_device_changes_the_domain(name: str) -> None:
    plain, changed = (Drive("volume", "/v", disk=Disk(volume_id="v", **fields)) for fields in ({}, DISK_FIELDS[name]))
    assert ET.tostring(domain({}, (ROOT, changed))) != ET.tostring(domain({}, (ROOT, plain)))


def test_floppy_disks_have_only_one_bus() -> None:
    floppy = Drive("volume", "/v", disk=Disk(volume_id="v", device_type="floppy"))
    domain({"hw_floppy_bus": "usb"})
    with pytest.raises(GuestAborted, match="hw_floppy_bus is 'usb'; valid values: fdc"):
        domain({"hw_floppy_bus": "usb"}, (ROOT, floppy))


@pytest.mark.parametrize("required", ["On", "no"])
def test_a_guest_without_an_agent_has_no_snapshot_if_it_must_freeze(
    required: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    found = {
        "read_record.return_value": Record(guest({"os_require_quiesce": required})),
        "read_xml.return_value": domain({}),
        "get_power_state.return_value": states.RUNNING,
    }
    monkeypatch.setattr(guest_agent, "domains", Mock(**found))
    outcome = pytest.raises(GuestUnharmed, match="hw_qemu_guest_agent") if required == "On" else nullcontext()
    with outcome, guest_agent.freeze_file_systems(Mock()):
        pass


@pytest.mark.parametrize("name", TESTED_ELSEWHERE)
def test_the_remaining_settings_occur_in_the_tests_of_their_effects(name: str) -> None:
    assert re.sub("[A-Z]+$", "", name) in (Path(__file__).parents[3] / TESTED_ELSEWHERE[name]).read_text()


def test_ignored_settings_change_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    wishes = dict.fromkeys(list_names(support_matrix.IGNORED), "1")
    support_matrix.check(guest(wishes))
    assert observe(wishes, monkeypatch) == observe({}, monkeypatch)


REFUSED = [
    ("SR-IOV", guest({}, vifs=(Vif("port", vnic_type="direct", vif_type="ovs"),))),
    ("SR-IOV", guest({}, vifs=(Vif("port", vnic_type="accelerator-direct"),))),
    ("Intel TDX", guest({"hw_mem_encryption": "yes", "hw:mem_encryption_model": "intel-tdx"})),
    ("encrypted local disks", guest({"hw:ephemeral_encryption": "true"})),
    ("encrypted local disks", guest({"hw_ephemeral_encryption": "true"})),
    ("persistent memory", guest({"hw:pmem": "SMALL"})),
    ("mediated devices", guest({"resources1:VGPU": "10"})),
    ("mediated devices", guest({}, accelerators=({"attach_handle_type": "MDEV"},))),
    ("paravirtualized", guest({"vm_mode": "pv"})),
]


@pytest.mark.parametrize(("words", "spec"), REFUSED)
def test_an_absent_feature_is_refused_except_for_a_guest_of_an_earlier_release(words: str, spec: GuestSpec) -> None:
    with pytest.raises(GuestAborted, match=f"does not support [^(]*{words}"):
        support_matrix.check(spec)
    support_matrix.check(msgspec.structs.replace(spec, strict=False))


def test_each_absent_feature_has_an_example() -> None:
    assert [row for row in support_matrix.ABSENT if not any(row.is_requested(spec) for _, spec in REFUSED)] == []


def test_a_setting_that_requests_no_absent_feature_is_accepted() -> None:
    wishes = {"hw:mem_encryption": "false", "hw:mem_encryption_model": "amd-sev", "hw:tpm_secret_security": "user"}
    wishes |= {"resources:VGPU": "0", "hw_vm_mode": "HV", "hw_ephemeral_encryption_format": "luks"}
    port = Vif("port", vnic_type="direct", vif_type="hw_veb", profile={"pci_slot": "0000:81:02.1"})
    support_matrix.check(guest(wishes, vifs=(port,)))
    assert domain(wishes, vifs=(port,)).find("devices/interface[@type='hostdev']") is not None
