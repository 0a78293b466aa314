"""The list `devices` in meta_data.json."""

from __future__ import annotations

import threading
from typing import Any

import pytest

from kilonova.bus.diagnostics import Diagnostics
from kilonova.bus.guest import DeviceAddress
from kilonova.bus.interface import BrokerUnavailable
from kilonova.compute.servers import agent_rpc
from kilonova.compute.servers.instance_metadata import GuestData
from kilonova.core import json
from kilonova.core.numa.serialization import dump_guest
from kilonova.core.numa.topology import GuestCell, GuestTopology
from kilonova.core.server import BlockDevice, ServerExtra, ServerShare, normalize_vifs
from kilonova.metadata import openstack, server_data
from kilonova.metadata.server_data import ServerMetadata
from kilonova.metadata.settings import MetadataSettings
from tests.unit.db.sample_rows import server

API: Any = None  # these files need no other service
SHARE = ServerShare("u", "s", "the-share", "active", "music", "10.0.0.1:/x", "NFS", "10.0.0.2")


@pytest.mark.parametrize(
    ("version", "devices"),
    [
        ("2020-10-14", []),
        ("2025-04-04", [{"type": "share", "bus": "none", "address": "none", "share_id": "the-share", "tag": "music"}]),
    ],
)
def test_shares_are_listed_since_2025(version: str, devices: list[dict[str, str]]) -> None:
    data = GuestData(server("s"), "cell", ServerExtra(), (), None, b"", (SHARE,))
    found = openstack.read(ServerMetadata(API, MetadataSettings(), data), [version, "meta_data.json"])
    assert found is not None
    assert json.loads(found)["devices"] == devices


def meta_data(data: GuestData, *addresses: DeviceAddress) -> Any:
    found = openstack.read(ServerMetadata(API, MetadataSettings(), data, None, addresses), ["latest", "meta_data.json"])
    return json.loads(found or b"")


def test_devices_have_the_addresses_that_the_host_knows() -> None:
    vifs = [
        {"id": "tagged", "mac": "m1", "tag": "front"},
        {"id": "plain", "mac": "m2"},
        {"id": "vf", "mac": "m3", "details": {"vlan": "7"}, "profile": {"trusted": "True"}},
    ]
    disk = BlockDevice(uuid="u", source_type="blank", destination_type="local", device_name="/dev/sdb", tag="tmp")
    normalize_vifs(vifs)
    data = GuestData(server("s", network_info=vifs), "cell", ServerExtra(), (disk,), None, b"")
    found = meta_data(data, DeviceAddress("tagged", "pci", "0000:00:03.0"), DeviceAddress("/dev/sdb", "scsi"))
    assert found["devices"] == [
        {"type": "nic", "bus": "pci", "address": "0000:00:03.0", "mac": "m1", "tags": ["front"], "vf_trusted": False},
        {"type": "nic", "bus": "none", "address": "none", "mac": "m3", "vlan": 7, "vf_trusted": True},
        {"type": "disk", "bus": "scsi", "address": "none", "path": "/dev/sdb", "tags": ["tmp"]},
    ]


def test_dedicated_cpus_are_the_pinned_cpus_of_the_guest() -> None:
    cells = GuestCell(0, cpuset=0b0001, pcpuset=0b0010, memory_mb=1), GuestCell(1, 0b0100, 0b1000, 1)
    extra = ServerExtra(numa_topology=dump_guest(GuestTopology(cells, "mixed")))
    assert meta_data(GuestData(server("s"), "cell", extra, (), None, b""))["dedicated_cpus"] == [1, 3]


@pytest.mark.integration
@pytest.mark.parametrize("host", ["answers", "fails", "hangs"])
def test_the_host_is_asked_for_addresses_but_the_guest_does_not_depend_on_it(
    host: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    address, ended = DeviceAddress("port", "pci", "0000:00:03.0"), threading.Event()

    def ask(*_: object) -> Diagnostics:
        if host == "fails":
            raise BrokerUnavailable
        if host == "hangs":
            ended.wait()
        return Diagnostics(1, "libvirt", addresses=(address,))

    monkeypatch.setattr(agent_rpc, "call_agent", ask)
    monkeypatch.setattr(server_data, "_TIMEOUT_S", 0.01 if host == "hangs" else None)
    reading = ServerMetadata(API, MetadataSettings(), GuestData(server("s"), "cell", ServerExtra(), (), None, b""))
    assert reading.device_addresses == ({"port": address} if host == "answers" else {})
    ended.set()
