from __future__ import annotations

import dataclasses

import pytest

from kilonova import __version__
from kilonova.agent.inventory import (
    build_host_report,
    build_provider,
    fingerprint_report,
    merge_inventory,
    merge_traits,
)
from kilonova.agent.settings import AgentSettings
from kilonova.conf.load import load
from kilonova.virt.host import HostIdentity, HostState, Usage

IDENTITY, STATE = HostIdentity("h", "n", "u", "fake", 1000), HostState(vcpus=8, memory_mb=4096, local_gb=100)
SETTINGS = AgentSettings()


def test_inventory_has_the_whole_host_with_memory_reserved_for_it() -> None:
    sent = merge_inventory(build_provider(IDENTITY, STATE, SETTINGS, frozenset(), disabled=False), {})
    assert sent == {
        "VCPU": {"total": 8, "reserved": 0, "min_unit": 1, "max_unit": 8, "step_size": 1, "allocation_ratio": 4.0},
        "MEMORY_MB": {
            "total": 4096,
            "reserved": 512,
            "min_unit": 1,
            "max_unit": 4096,
            "step_size": 1,
            "allocation_ratio": 1.0,
        },
        "DISK_GB": {
            "total": 100,
            "reserved": 0,
            "min_unit": 1,
            "max_unit": 100,
            "step_size": 1,
            "allocation_ratio": 1.0,
        },
    }


@pytest.mark.parametrize(
    ("configured", "existing", "expected"),
    [
        (None, None, 4.0),
        (None, 7.0, 7.0),
        (2.0, 7.0, 2.0),
    ],
)
def test_a_ratio_is_the_configured_else_the_existing_else_the_initial_one(
    configured: float | None, existing: float | None, expected: float
) -> None:
    settings = dataclasses.replace(SETTINGS, cpu_allocation_ratio=configured)
    there = {} if existing is None else {"VCPU": {"allocation_ratio": existing}}
    sent = merge_inventory(build_provider(IDENTITY, STATE, settings, frozenset(), disabled=False), there)
    assert sent["VCPU"]["allocation_ratio"] == expected


def test_classes_and_traits_set_from_outside_stay() -> None:
    wanted = build_provider(IDENTITY, STATE, SETTINGS, frozenset({"COMPUTE_VOLUME_ATTACH"}), disabled=False)
    assert merge_inventory(wanted, {"CUSTOM_GPU": {"total": 1}})["CUSTOM_GPU"] == {"total": 1}
    names = merge_traits(wanted, ["CUSTOM_FAST", "HW_CPU_X86_AVX", "COMPUTE_STATUS_DISABLED", "COMPUTE_ACCELERATORS"])
    assert names == {"CUSTOM_FAST", "HW_CPU_X86_AVX", "COMPUTE_VOLUME_ATTACH", "COMPUTE_NODE", "OWNER_NOVA"}


def test_a_disabled_host_has_the_trait_and_another_fingerprint() -> None:
    on, off = (build_provider(IDENTITY, STATE, SETTINGS, frozenset(), disabled=disabled) for disabled in (False, True))
    assert off.traits - on.traits == {"COMPUTE_STATUS_DISABLED"}
    assert on.fingerprint != off.fingerprint
    assert on.fingerprint == build_provider(IDENTITY, STATE, SETTINGS, frozenset(), disabled=False).fingerprint


def test_a_disk_reserve_rounds_up() -> None:
    settings = dataclasses.replace(SETTINGS, reserved_host_disk_mb=1025)
    assert build_provider(IDENTITY, STATE, settings, frozenset(), disabled=False).inventory["DISK_GB"]["reserved"] == 2
    assert build_host_report(IDENTITY, STATE, Usage(), settings).local_gb_used == 2


def test_reported_usage_begins_at_what_is_reserved() -> None:
    report = build_host_report(IDENTITY, STATE, Usage(guests=2, vcpus=3, memory_mb=1000, disk_gb=20), SETTINGS)
    assert (report.vcpus_used, report.memory_mb_used, report.local_gb_used, report.running_vms) == (3, 1512, 20, 2)
    assert report.stats == {"num_instances": 2, "kilonova_release": __version__}
    assert fingerprint_report(report) != fingerprint_report(build_host_report(IDENTITY, STATE, Usage(), SETTINGS))


def test_a_ratio_of_zero_in_the_configuration_means_unset() -> None:
    given = {"cpu_allocation_ratio": 0.0, "disk_allocation_ratio": 1.5, "compute.image_type_exclude_list": ["qcow2"]}
    settings = AgentSettings.from_conf(load(overrides=given))
    assert (settings.cpu_allocation_ratio, settings.disk_allocation_ratio) == (None, 1.5)
    assert settings.image_type_exclude_list == ("qcow2",)


def test_excluded_image_types_are_not_offered() -> None:
    settings = dataclasses.replace(SETTINGS, image_type_exclude_list=("qcow2",))
    offers = frozenset({"COMPUTE_IMAGE_TYPE_QCOW2", "COMPUTE_IMAGE_TYPE_RAW"})
    offered = build_provider(IDENTITY, STATE, settings, offers, disabled=False)
    assert "COMPUTE_IMAGE_TYPE_RAW" in offered.traits
    assert "COMPUTE_IMAGE_TYPE_QCOW2" not in offered.traits


def test_a_trait_that_the_driver_knows_follows_the_host_and_others_stay() -> None:
    state = dataclasses.replace(STATE, traits={"HW_CPU_X86_AVX2": True, "HW_CPU_X86_SGX": False})
    wanted = build_provider(IDENTITY, state, SETTINGS, frozenset(), disabled=False)
    sent = merge_traits(wanted, ["HW_CPU_X86_SGX", "HW_CPU_X86_SSE2", "CUSTOM_FAST"])
    assert {"HW_CPU_X86_AVX2", "HW_CPU_X86_SSE2", "CUSTOM_FAST"} <= sent
    assert "HW_CPU_X86_SGX" not in sent


def test_free_disk_is_reported_where_the_driver_looks() -> None:
    assert build_host_report(IDENTITY, STATE, Usage(), SETTINGS).disk_available_least is None
    state = dataclasses.replace(STATE, free_disk_gb=17)
    assert build_host_report(IDENTITY, state, Usage(), SETTINGS).disk_available_least == 17
