"""The types of image properties. The expected results are those of Nova 34's `ImageMetaProps`."""

from __future__ import annotations

import pytest

from kilonova.core.image_properties import ImagePropertyInvalid, check, get_value


@pytest.mark.parametrize(
    ("given", "name", "expected"),
    [
        ({"architecture": "AMD64"}, "hw_architecture", "x86_64"),
        ({"architecture": "i386", "hw_architecture": "aarch64"}, "hw_architecture", "aarch64"),
        ({"hypervisor_type": "XAPI"}, "img_hv_type", "xen"),
        ({"vm_mode": "baremetal"}, "hw_vm_mode", "hvm"),
        ({"os_type": "Windows"}, "os_type", "windows"),
        ({"hw_vif_model": "VirtualE1000"}, "hw_vif_model", "e1000"),
        ({"vmware_adaptertype": "lsiLogicsas"}, "hw_scsi_model", "lsisas1068"),
        ({"vmware_adaptertype": "paraVirtual"}, "hw_disk_bus", "scsi"),
        ({"vmware_adaptertype": "ide"}, "hw_disk_bus", "ide"),
        ({"vmware_adaptertype": "ide"}, "hw_scsi_model", None),
        ({"vmware_adaptertype": "ide", "hw_disk_bus": "sata"}, "hw_disk_bus", "sata"),
        ({"hw_cpu_cores": " 4 "}, "hw_cpu_cores", 4),
        ({"hw_pmu": " On"}, "hw_pmu", True),
        ({"hw_pmu": "maybe"}, "hw_pmu", False),
        ({"hypervisor_version_requires": ">=2.6, <4"}, "img_hv_requested_version", ">=2.6, <4"),
        ({"hw_numa_mem.1": "follows no cell 0"}, "hw_numa_mem", None),
        ({"hw_made_up": ""}, "hw_made_up", ""),
    ],
)
def test_a_valid_property_has_its_canonical_value(given: dict[str, str], name: str, expected: object) -> None:
    check(given)
    assert get_value(given, name) == expected


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("hw_disk_bus", "virtio-scsi"),
        ("hw_disk_bus", ""),
        ("hw_firmware_type", "UEFI"),
        ("os_type", "ubuntu"),
        ("hw_video_ram", "64M"),
        ("hw_cpu_sockets", "abc"),
        ("img_config_drive", "true"),
        ("architecture", "x64"),
        ("vmware_adaptertype", "IDE"),
        ("vmware_image_version", "1.5"),
        ("hypervisor_version_requires", "2.6"),
        ("hw_numa_mem.0", "1G"),
        ("hw_numa_cpus.0", "3-1"),
        ("img_signature_hash_method", "sha-256"),
    ],
)
def test_an_invalid_value_is_refused_by_name(name: str, value: str) -> None:
    with pytest.raises(ImagePropertyInvalid, match=f"{name} is '{value}'; it must be"):
        check({name: value})


def test_a_legacy_name_is_checked_although_the_present_one_overrides_it() -> None:
    with pytest.raises(ImagePropertyInvalid, match="architecture is 'x64'"):
        check({"architecture": "x64", "hw_architecture": "x86_64"})


def test_reading_an_invalid_value_of_a_stored_server_does_not_fail() -> None:
    assert get_value({"hw_firmware_type": "UEFI"}, "hw_firmware_type") == "UEFI"
