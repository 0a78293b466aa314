"""The scheduler understands legacy names and spellings of image properties."""

from __future__ import annotations

import pytest

from kilonova.scheduler.filters.aggregate_image_properties_filter import FILTER
from kilonova.scheduler.plugins import Additions
from kilonova.scheduler.request_filters.transform_image_metadata import REQUEST_FILTER
from tests.scheduler.host_states import aggregate, request, state


@pytest.mark.parametrize(
    ("image", "trait"),
    [
        ({"architecture": "aarch64"}, "HW_ARCH_AARCH64"),
        ({"hw_architecture": "amd64", "architecture": "aarch64"}, "HW_ARCH_X86_64"),
        ({"hw_vif_model": "VirtualE1000"}, "COMPUTE_NET_VIF_MODEL_E1000"),
        ({"vmware_adaptertype": "ide"}, "COMPUTE_STORAGE_BUS_IDE"),
        ({"vmware_adaptertype": "lsiLogic"}, "COMPUTE_STORAGE_BUS_SCSI"),
    ],
)
def test_legacy_properties_become_traits(image: dict[str, str], trait: str) -> None:
    assert REQUEST_FILTER.apply(request(image=image)) == Additions(required=frozenset({trait}))


def test_plug_ins_get_canonical_names_and_unchanged_numbers() -> None:
    asked = request(image={"vm_mode": "PV", "hw_cpu_cores": "2", "hw_pmu": "no", "own": "X"})
    names = ("hw_vm_mode", "hw_cpu_cores", "hw_pmu", "own", "os_type")
    assert [asked.image_property(name) for name in names] == ["xen", "2", "no", "X", None]


@pytest.mark.parametrize(
    ("metadata", "image", "expected"),
    [
        ({"hw_architecture": "x86_64"}, {"architecture": "amd64"}, True),
        ({"hw_architecture": "amd64"}, {"hw_architecture": "amd64"}, True),
        ({"hw_pmu": "True"}, {"hw_pmu": "yes"}, True),
        ({"hw_pmu": "True"}, {"hw_pmu": "no"}, False),
        ({"hw_disk_bus": "virtio"}, {"vmware_adaptertype": "ide"}, False),
    ],
)
def test_aggregates_compare_canonical_values(metadata: dict[str, str], image: dict[str, str], expected: bool) -> None:
    aggregates = (aggregate("1", "h", metadata=metadata),)
    check = FILTER.prepare(request(aggregates=aggregates, image=image))
    assert check(state(aggregates=aggregates)).passed is expected
