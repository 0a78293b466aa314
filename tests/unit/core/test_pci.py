"""PCI device specs, aliases, requests and pools; pool counts are compared with the devices themselves."""

from __future__ import annotations

from itertools import combinations
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kilonova.core import json
from kilonova.core.numa.cpus import to_mask
from kilonova.core.numa.topology import GuestCell, GuestTopology, HostCell, HostTopology
from kilonova.core.pci.devices import AssignableDevice, DeviceSpecInvalid, PciDevice, list_assignable, parse_specs
from kilonova.core.pci.placement import AliasAmbiguous, build_request_groups
from kilonova.core.pci.pools import (
    NoDevice,
    NumaLocality,
    allocate,
    build_pools,
    find_families,
    from_json,
    get_pool_key,
    list_free,
    to_json,
)
from kilonova.core.pci.requests import (
    AliasInvalid,
    AliasRequestInvalid,
    AliasUnknown,
    PciRequest,
    from_flavor,
    parse_aliases,
)
from kilonova.core.scheduling import host_fit
from kilonova.core.scheduling.host_fit import Fitted, FreeHardware, HardwareRequest

GPU = PciDevice("0000:80:00.0", "10de", "20b5")
PF = PciDevice("0000:81:00.0", "8086", "1572", "type-PF", devname="eth0")
VFS = tuple(PciDevice(f"0000:81:02.{n}", "8086", "154c", "type-VF", parent=PF.address) for n in range(3))


Words = dict[str, str]


def request(count: int = 1, policy: Any = None, **spec: Any) -> PciRequest:
    return PciRequest("r", count, (spec,), "some", policy)


# -- what is offered


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ({"vendor_id": "10de"}, [GPU]),
        ({"vendor_id": "*", "product_id": "154c"}, [*VFS]),
        ({"address": "0000:80:00.0"}, [GPU]),
        ({"address": "80:00.0"}, [GPU]),
        ({"address": "*:81:*.*"}, [PF, *VFS]),
        ({"address": "0000:81:00.0"}, [PF, *VFS]),
        ({"address": {"domain": ".*", "bus": "81", "slot": "02", "function": "[0-1]"}}, [*VFS[:2]]),
        ({"devname": "eth0"}, [PF, *VFS]),
        ({"devname": "eth0", "product_id": "154C"}, [*VFS]),
        ({"address": "00000000:80:00.0"}, [GPU]),
        ({"address": "0:80:0.0", "vendor_id": "0x10DE"}, [GPU]),
        ({"address": "0000:81:00.*"}, [PF]),
        ({"address": "2.1"}, [VFS[1]]),
        ({"address": ":81: "}, [PF, *VFS]),
        ({"address": {"bus": "8", "slot": "00"}}, [GPU, PF]),
        ({"address": {"domain": "0000", "bus": "81", "slot": "00", "function": "0"}}, [PF, *VFS]),
        ({"physical_network": "a"}, [GPU, PF, *VFS]),
    ],
)
def test_a_device_spec_offers_devices(spec: dict[str, Any], expected: list[PciDevice]) -> None:
    found = list_assignable([*VFS, PF, GPU], parse_specs([json.dump_str(spec)]))
    assert [row.device for row in found] == expected


def test_the_first_spec_that_names_a_device_gives_it_its_tags() -> None:
    specs = parse_specs(['[{"address": "81:02.1", "physical_network": "a", "trusted": "yes"}, {"vendor_id": "8086"}]'])
    tags = {row.device.address: dict(row.tags) for row in list_assignable([PF, *VFS], specs)}
    assert tags["0000:81:02.1"] == {"physical_network": "a", "trusted": "true"}
    assert tags["0000:81:02.0"] == {}


@pytest.mark.parametrize(
    "text",
    [
        "nothing",
        "3",
        '{"vendorid": "10de"}',
        '{"vendor_id": "10000"}',
        '{"managed": "maybe"}',
        '{"traits": ["a"]}',
        '{"dev_type": "card"}',
        '{"address": "0000:8*:00.0"}',
        '{"address": "0000:80:20.0"}',
        '{"address": {"func": "1"}}',
        '{"vendor_id": "xyz"}',
        '{"address": "0:0:0:1", "vendor_id": "*"}',
        '{"address": "80:00.0", "devname": "eth0"}',
        '{"address": {"bus": "("}}',
    ],
)
def test_a_device_spec_that_cannot_be_read_stops_the_agent(text: str) -> None:
    with pytest.raises(DeviceSpecInvalid):
        parse_specs([text])


# -- what is asked for

ALIASES = parse_aliases(
    (
        '{"name": "gpu", "vendor_id": "10DE", "product_id": "20b5", "numa_policy": "required"}',
        '{"name": "gpu", "vendor_id": "10de", "product_id": "1111", "numa_policy": "required"}',
        '{"name": "vf", "product_id": "154c", "device_type": "type-VF"}',
    )
)


def test_a_flavor_asks_by_alias_and_equal_names_are_alternatives() -> None:
    gpu, vf = from_flavor({"pci_passthrough:alias": "gpu:2, vf:1"}, {}, ALIASES)
    assert (gpu.alias, gpu.count, gpu.numa_policy) == ("gpu", 2, "required")
    assert [spec["product_id"] for spec in gpu.specs] == ["20b5", "1111"]
    assert vf.specs == ({"product_id": "154c", "dev_type": "type-VF"},)
    assert gpu.id != vf.id


@pytest.mark.parametrize(
    ("specs", "image", "expected"),
    [
        ({}, {}, "required"),
        ({"hw:pci_numa_affinity_policy": "preferred"}, {}, "preferred"),
        ({}, {"hw_pci_numa_affinity_policy": "socket"}, "socket"),
    ],
)
def test_flavor_and_image_say_how_near_before_the_alias(specs: Words, image: Words, expected: str) -> None:
    (found,) = from_flavor({"pci_passthrough:alias": "gpu:1"} | specs, image, ALIASES)
    assert found.numa_policy == expected


@pytest.mark.parametrize(
    ("specs", "image", "error"),
    [
        ({"pci_passthrough:alias": "none:1"}, {}, AliasUnknown),
        ({"pci_passthrough:alias": "gpu"}, {}, AliasRequestInvalid),
        ({"pci_passthrough:alias": "gpu:x"}, {}, AliasRequestInvalid),
        ({"hw:pci_numa_affinity_policy": "near"}, {}, AliasRequestInvalid),
        ({"hw:pci_numa_affinity_policy": "legacy"}, {"hw_pci_numa_affinity_policy": "socket"}, AliasRequestInvalid),
    ],
)
def test_a_request_that_cannot_be_read_is_refused(specs: dict[str, str], image: dict[str, str], error: type) -> None:
    with pytest.raises(error):
        from_flavor(specs, image, ALIASES)


@pytest.mark.parametrize(
    "texts",
    [
        ["x"],
        ["[]"],
        ['{"vendor_id": "10de"}'],
        ['{"name": "a"}'],
        ['{"name": "a", "vendor_id": "10d"}'],
        ['{"name": "a", "vendor_id": "10de", "device_type": "card"}'],
        ['{"name": "a", "vendor_id": "10de", "x": 1}'],
        ['{"name": "a", "vendor_id": "10de", "numa_policy": "near"}'],
        ['{"name": "a", "vendor_id": "10de"}', '{"name": "a ", "vendor_id": "10de", "numa_policy": "required"}'],
        ['{"name": "a", "vendor_id": "10de", "live_migratable": "maybe"}'],
        ['{"name": "a", "vendor_id": "10de", "capability_type": "usb"}'],
        ['{"name": "a", "resource_class": "gpu"}'],
    ],
)
def test_an_alias_that_cannot_be_read_stops_the_service(texts: list[str]) -> None:
    with pytest.raises(AliasInvalid):
        parse_aliases(texts)


@pytest.mark.parametrize(
    "texts", [['{"name": "a", "vendor_id": "10de"}'], ['{"name": "a", "resource_class": "b"}'] * 2]
)
def test_an_alias_that_placement_cannot_be_asked_for_stops_the_service(texts: list[str]) -> None:
    with pytest.raises(AliasInvalid):
        parse_aliases(texts, in_placement=True)


def test_tags_replace_the_type_and_numa_node_of_a_device() -> None:
    pools = build_pools(list_assignable([PF], parse_specs(['{"dev_type": "type-PCI", "numa_node": 1}'])))
    assert not isinstance(
        allocate(pools, [request(1, "required", vendor_id="8086")], NumaLocality(frozenset({1}))), NoDevice
    )


# -- pools


def test_devices_that_are_alike_are_one_pool() -> None:
    pools = build_pools([AssignableDevice(row) for row in VFS])
    assert [(pool.product_id, pool.count, pool.family) for pool in pools] == [("154c", 3, None)]
    assert from_json(to_json(pools)) == pools


def test_a_physical_function_and_its_virtual_ones_bar_each_other() -> None:
    devices = [AssignableDevice(row) for row in (PF, *VFS)]
    pools = build_pools(devices)
    left = allocate(pools, [request(dev_type="type-VF")])
    assert not isinstance(left, NoDevice)
    assert [(pool.dev_type, pool.count) for pool in left[0]] == [("type-VF", 2)]
    left = allocate(pools, [request(dev_type="type-PF")])
    assert not isinstance(left, NoDevice)
    assert left[0] == ()
    assert build_pools(devices, [PF.address]) == ()
    assert [pool.count for pool in build_pools(devices, [VFS[0].address])] == [2]


def test_a_function_of_a_card_in_use_is_taken_before_a_whole_card_is_broken_up() -> None:
    other = PciDevice("0000:82:00.0", "8086", "1572", "type-PF")
    functions = [PciDevice(f"0000:82:02.{n}", "8086", "154c", "type-VF", parent=other.address) for n in range(3)]
    devices = [AssignableDevice(row) for row in (PF, *VFS, other, *functions)]
    wanted = [request(2, dev_type="type-VF"), request(dev_type="type-PF")]
    left = allocate(build_pools(devices, [functions[0].address]), wanted)
    assert not isinstance(left, NoDevice), str(left)


@pytest.mark.parametrize(
    ("device", "spec"),
    [
        (PF, {"vendor_id": "8086"}),
        (PciDevice("0000:90:00.0", "8086", "1041", "type-VDPA"), {"vendor_id": "8086"}),
    ],
)
def test_some_types_are_given_only_when_named(device: PciDevice, spec: dict[str, Any]) -> None:
    pools = build_pools([AssignableDevice(device)])
    assert isinstance(allocate(pools, [request(**spec)]), NoDevice)
    assert not isinstance(allocate(pools, [request(**spec, dev_type=device.dev_type)]), NoDevice)


@pytest.mark.parametrize(
    ("tags", "spec", "fits"),
    [
        ({"physical_network": "a"}, {"physical_network": "a"}, True),
        ({"physical_network": "a"}, {"physical_network": "b"}, False),
        ({}, {"physical_network": "a"}, False),
        ({"remote_managed": "true"}, {}, False),
        ({"remote_managed": "true"}, {"remote_managed": "true"}, True),
        ({}, {"remote_managed": "true"}, False),
        ({"live_migratable": "true"}, {"live_migratable": "true"}, True),
        ({}, {"live_migratable": "true"}, False),
        ({"live_migratable": "true"}, {"live_migratable": "false"}, False),
        ({"trusted": "true"}, {"trusted": "true"}, True),
        ({}, {"resource_class": "CUSTOM_GPU", "traits": "A"}, True),
    ],
)
def test_tags_are_matched(tags: Words, spec: dict[str, Any], fits: bool) -> None:
    found = allocate(build_pools([AssignableDevice(GPU, tags)]), [request(vendor_id="10de", **spec)])
    assert isinstance(found, NoDevice) != fits


@pytest.mark.parametrize(
    ("policy", "node", "fits"),
    [
        ("required", 0, True),
        ("required", 1, False),
        ("required", None, False),
        (None, None, True),
        ("legacy", 1, False),
        ("preferred", 1, True),
        ("socket", 1, True),
        ("socket", 2, False),
    ],
)
def test_how_near_a_device_must_be(policy: Any, node: int | None, fits: bool) -> None:
    device = PciDevice("0000:80:00.0", "10de", "20b5", numa_node=node)
    near = NumaLocality(frozenset({0}), frozenset({0, 1}))
    found = allocate(build_pools([AssignableDevice(device)]), [request(policy=policy, vendor_id="10de")], near)
    assert isinstance(found, NoDevice) != fits
    assert not isinstance(
        allocate(build_pools([AssignableDevice(device)]), [request(policy=policy, vendor_id="10de")]), NoDevice
    )


def test_a_refusal_counts() -> None:
    pools = build_pools(
        [AssignableDevice(PciDevice(f"0000:80:00.{n}", "10de", "20b5", numa_node=n % 2)) for n in range(4)]
    )
    assert str(allocate(pools, [request(5, vendor_id="10de")])) == "it has 4 free devices of some, wanted 5"
    near = NumaLocality(frozenset({0}))
    assert str(allocate(pools, [request(3, "required", vendor_id="10de")], near)) == (
        "2 of its 4 free devices of some are where policy required wants them, wanted 3"
    )


@st.composite
def cards(draw: st.DrawFn) -> list[AssignableDevice]:
    found: list[AssignableDevice] = []
    for bus in range(draw(st.integers(1, 3))):
        first, node = f"0000:{bus:02x}:00.0", draw(st.sampled_from([None, 0, 1]))
        if draw(st.booleans()):
            found.append(AssignableDevice(PciDevice(first, "8086", "1572", "type-PF", node)))
        for n in range(draw(st.integers(0, 3))):
            found.append(AssignableDevice(PciDevice(f"0000:{bus:02x}:02.{n}", "8086", "154c", "type-VF", node, first)))
    return found


@given(
    cards(),
    st.data(),
    st.sampled_from(["type-PF", "type-VF"]),
    st.integers(1, 4),
    st.sampled_from([None, "required", "preferred"]),
)
def test_pools_have_devices_just_when_the_devices_are_there(
    devices: list[AssignableDevice], data: st.DataObject, kind: str, count: int, policy: Any
) -> None:
    taken = data.draw(st.sets(st.sampled_from([row.device.address for row in devices]))) if devices else set()
    near = NumaLocality(frozenset({0}))
    found = allocate(build_pools(devices, taken), [request(count, policy, dev_type=kind)], near)
    allowed: dict[str | None, set[int | None]] = {None: {0, None}, "required": {0}, "preferred": {0, 1, None}}
    possible = any(
        all(row.device.dev_type == kind and row.device.numa_node in allowed[policy] for row in chosen)
        for chosen in combinations(list_free(devices, taken), count)
    )
    assert isinstance(found, NoDevice) != possible
    if not isinstance(found, NoDevice):
        picked = [get_pool_key(row, find_families(devices)) for row in list_free(devices, taken)]
        assert all(picked.count(pool) >= number for pool, number in found[1][0])
        assert sum(number for _, number in found[1][0]) == count


# -- cells and devices together


def test_a_guest_goes_to_the_cell_that_has_its_device_and_away_from_it_without() -> None:
    cells = tuple(HostCell(n, 0, to_mask(range(4 * n, 4 * n + 4)), 1024) for n in (0, 1))
    gpus = build_pools([AssignableDevice(PciDevice("0000:80:00.0", "10de", "20b5", numa_node=1))])
    room = FreeHardware(HostTopology(cells), gpus)
    guest = GuestTopology((GuestCell(0, 0, 3, 512),), "dedicated")
    with_gpu = host_fit.fit(room, HardwareRequest(guest, (request(policy="required", vendor_id="10de"),)))
    without = host_fit.fit(room, HardwareRequest(guest))
    assert isinstance(with_gpu, Fitted)
    assert isinstance(without, Fitted)
    assert with_gpu.topology is not None
    assert without.topology is not None
    assert (with_gpu.topology.cells[0].host_cell, without.topology.cells[0].host_cell) == (1, 0)
    again = host_fit.fit(with_gpu.left, HardwareRequest(guest, (request(policy="required", vendor_id="10de"),)))
    assert str(again) == "it has 0 free devices of some, wanted 1"


@pytest.mark.parametrize(
    ("physnets", "tunneled", "expected"),
    [
        (frozenset({"b"}), False, 1),
        (frozenset({"elsewhere"}), False, 0),
        (frozenset(), True, 1),
        (frozenset({"a", "b"}), False, None),
    ],
)
def test_a_guest_is_near_the_cards_of_its_networks(
    physnets: frozenset[str], tunneled: bool, expected: int | None
) -> None:
    first = HostCell(0, 0, to_mask(range(4)), 1024, physnets=("a",))
    second = HostCell(1, 0, to_mask(range(4, 8)), 1024, physnets=("b",), tunneled=True)
    guest = GuestTopology((GuestCell(0, 0, 3, 512),), "dedicated")
    found = host_fit.fit(FreeHardware(HostTopology((first, second))), HardwareRequest(guest, (), physnets, tunneled))
    where = found.topology.cells[0].host_cell if isinstance(found, Fitted) and found.topology else None
    assert where == expected


def test_placement_is_not_asked_for_a_device_that_may_be_one_of_several() -> None:
    either = PciRequest("r", 1, ({"product_id": "a"}, {"product_id": "b"}), "some", None)
    with pytest.raises(AliasAmbiguous, match="PCI alias some has several alternatives"):
        build_request_groups([either])
