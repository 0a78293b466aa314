"""Servers with vGPUs, encrypted memory, TPMs and SR-IOV ports, on simulated hosts that a configuration file equips."""

import sqlite3
from contextlib import closing

import msgspec
import pytest

from kilonova.bus.guest import GuestSpec
from tests.scenario.move_helpers import HOST, act_and_wait, refusal
from tests.scenario.pinned_servers import flavor
from tests.scenario.scheduler_commands import wait_for_decision
from tests.support.cloud import NO_LEFTOVERS, cloud_fixture
from tests.support.resources import IMAGE, NETWORK, boot, create, delete, image, wait_for_status
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow(sample=4)
VERSION = "2.96"
CONFIG = """
[simulated]
numa_cells = 2
pci_devices = vgpu:2, nvme:1, nic:1
memory_encryption = amd-sev:1, amd-sev-es:2
tpm = true

[devices]
enabled_mdev_types = nvidia-233, nvidia-231

[mdev_nvidia-231]
device_addresses = 0000:81:00.0
mdev_class = CUSTOM_SMALL_VGPU

[pci]
device_spec = {"devname": "nic3", "physical_network": "physnet1", "trusted": "true"}

[filter_scheduler]
enabled_filters = ComputeFilter, NUMATopologyFilter, PciPassthroughFilter
"""


here = cloud_fixture(config=CONFIG)


def describe_children(here, host="sim-0001"):
    """Return the totals and traits of a host's child providers, by the end of their names."""
    children = {}
    for row in here.placement(f"/resource_providers?in_tree={here.provider(host)}")["resource_providers"]:
        if row["name"] != host:
            path = f"/resource_providers/{row['uuid']}"
            totals = {name: one["total"] for name, one in here.placement(f"{path}/inventories")["inventories"].items()}
            children[row["name"].removeprefix(f"{host}_")] = totals, sorted(here.placement(f"{path}/traits")["traits"])
    return children


def list_mdevs(here):
    """Return the host, the parent and the UUID of each guest's mediated devices."""
    (path,) = here.directory.rglob("guests.db")
    with closing(sqlite3.connect(path)) as guests:
        rows = guests.execute("SELECT host, spec FROM guests").fetchall()
    specs = ((host, msgspec.msgpack.decode(spec, type=GuestSpec)) for host, spec in rows)
    return sorted((host, device.parent, device.uuid) for host, spec in specs for device in spec.mdevs)


def assert_no_host(client, **values):
    server = create(client, **values)
    assert "No valid host" in wait_for_status(client, server, "ERROR")["fault"]["message"]
    delete(client, server)


@pytest.mark.also_with_threads
def test_gpus_and_models_of_encryption_are_child_providers_with_the_names_of_nova(here):
    assert describe_children(here) == {
        "pci_0000_80_00_0": ({"VGPU": 2}, ["OWNER_NOVA"]),
        "pci_0000_81_00_0": ({"CUSTOM_SMALL_VGPU": 8}, ["OWNER_NOVA"]),
        "amd_sev": ({"MEM_ENCRYPTION_CONTEXT": 1}, ["HW_CPU_X86_AMD_SEV", "OWNER_NOVA"]),
        "amd_sev_es": ({"MEM_ENCRYPTION_CONTEXT": 2}, ["HW_CPU_X86_AMD_SEV_ES", "OWNER_NOVA"]),
    }


def test_vgpus_come_from_the_allocated_gpu_until_it_is_full(here):
    large = flavor(here, "large-vgpu", 1, resources_VGPU="1")
    servers = [create(here.demo, flavorRef=large) for _ in range(4)]
    servers.append(create(here.demo, flavorRef=flavor(here, "small-vgpus", 1, resources_CUSTOM_SMALL_VGPU="3")))
    for server in servers:
        wait_for_status(here.demo, server, "ACTIVE")
    assert_no_host(here.demo, flavorRef=large)
    assert sorted(parent for _, parent, _ in list_mdevs(here)) == ["0000:80:00.0"] * 4 + ["0000:81:00.0"] * 3
    assert len({uuid for *_, uuid in list_mdevs(here)}) == 7
    delete(here.demo, *servers)
    assert (list_mdevs(here), here.left()) == ([], NO_LEFTOVERS)


@pytest.mark.full
def test_a_server_keeps_its_vgpu_on_its_host_and_gets_a_new_one_with_each_move(here):
    admin = here.admin.at(VERSION)
    server = boot(admin, flavorRef=flavor(here, "moving-vgpu", 1, resources_VGPU="1"))["id"]
    first = list_mdevs(here)
    for action, value, status in (
        ("reboot", {"type": "HARD"}, "ACTIVE"),
        ("rebuild", {"imageRef": image(admin)}, "ACTIVE"),
        ("rescue", {}, "RESCUE"),
        ("unrescue", None, "ACTIVE"),
        ("migrate", None, "VERIFY_RESIZE"),
        ("revertResize", None, "ACTIVE"),
    ):
        act_and_wait(admin, server, action, value, status)
        assert first[0] in list_mdevs(here)
        assert len(list_mdevs(here)) == (2 if status == "VERIFY_RESIZE" else 1)
    host = act_and_wait(admin, server, "os-migrateLive", {"host": None, "block_migration": "auto"}, "ACTIVE")[HOST]
    assert [row[0] for row in list_mdevs(here)] == [host] != [first[0][0]]
    act_and_wait(admin, server, "shelve", None, "SHELVED_OFFLOADED")
    assert list_mdevs(here) == []
    host = act_and_wait(admin, server, "unshelve", None, "ACTIVE")[HOST]
    assert [row[0] for row in list_mdevs(here)] == [host]
    act_and_wait(admin, server, "resize", {"flavorRef": "1"}, "VERIFY_RESIZE")
    admin.ok("POST", f"/servers/{server}/action", {"confirmResize": None})
    wait_until(lambda: "VGPU" not in here.used() and not list_mdevs(here))
    delete(admin, server)


def test_encrypted_memory_takes_a_context_of_its_model(here):
    admin, uefi = here.admin.at(VERSION), image(here.admin)
    encrypted = flavor(here, "sev", 1, hw_mem_encryption="true")
    body = {"server": {"name": "s", "flavorRef": encrypted, "imageRef": uefi, "networks": "none"}}
    assert "needs an image with hw_firmware_type=uefi" in admin.refused(400, "POST", "/servers", body)
    patch = [{"op": "add", "path": "/hw_firmware_type", "value": "uefi"}]
    admin.ok(
        "PATCH", f"/images/{uefi}", patch, service=IMAGE, Content_Type="application/openstack-images-v2.1-json-patch"
    )
    servers = [boot(admin, flavorRef=encrypted)["id"] for _ in range(2)]
    assert_no_host(admin, flavorRef=encrypted)
    models = ({"hw_mem_encryption": "true", "hw_mem_encryption_model": f"amd-sev-{name}"} for name in ("es", "snp"))
    with_state, nested = (flavor(here, specs["hw_mem_encryption_model"], 1, **specs) for specs in models)
    servers.append(boot(admin, flavorRef=with_state)["id"])
    assert here.used()["MEM_ENCRYPTION_CONTEXT"] == 3
    assert "hw_firmware_stateless" in admin.refused(
        400, "POST", "/servers", {"server": body["server"] | {"flavorRef": nested}}
    )
    assert "encrypted memory" in refusal(
        admin, 400, servers[0], "os-migrateLive", {"host": None, "block_migration": "auto"}
    )
    delete(admin, *servers)
    assert here.left() == NO_LEFTOVERS


@pytest.mark.parametrize("security", ["user", "host", "deployment"])
def test_a_server_with_a_tpm_finds_a_host(here, security):
    specs = {"hw_tpm_version": "2.0", "hw_tpm_model": "tpm-crb", "hw_tpm_secret_security": security}
    delete(here.demo, boot(here.demo, flavorRef=flavor(here, f"tpm-{security}", 1, **specs))["id"])


@pytest.fixture(scope="module")
def new_port(here):
    segment = {"provider:network_type": "vlan", "provider:physical_network": "physnet1", "provider:segmentation_id": 7}
    network = here.admin.ok("POST", "/networks", {"network": segment | {"shared": True}}, service=NETWORK)["network"]
    subnet = {"network_id": network["id"], "cidr": "127.103.0.0/24", "ip_version": 4}
    here.admin.ok("POST", "/subnets", {"subnet": subnet}, service=NETWORK)
    port = {"network_id": network["id"], "binding:vnic_type": "direct"}
    return lambda: here.demo.ok("POST", "/ports", {"port": port}, service=NETWORK)["port"]["id"]


def test_a_member_attaches_sr_iov_ports_until_the_card_is_full(here, new_port):
    demo = here.demo.at(VERSION)
    server = boot(demo, networks=[{"port": new_port()} for _ in range(3)])
    path, port = f"/servers/{server['id']}/os-interface", new_port()
    demo.ok("POST", path, {"interfaceAttachment": {"port_id": port}})
    said = demo.refused(400, "POST", path, {"interfaceAttachment": {"port_id": new_port()}})
    assert said.startswith(f"Failed to claim PCI device for instance {server['id']}")
    anywhere = {"host": None, "block_migration": "auto"}
    destination = act_and_wait(here.admin.at(VERSION), server["id"], "os-migrateLive", anywhere, "ACTIVE")[HOST]
    shown = here.admin.get(f"/ports/{port}", service=NETWORK)["port"]
    assert (shown["binding:host_id"], shown["binding:profile"]["pci_slot"]) == (destination, "0000:83:02.3")
    delete(demo, server["id"])


def test_the_numa_affinity_policy_of_the_flavor_applies_to_ports(here, new_port):
    near = flavor(here, "near", 2, hw_numa_nodes="1", hw_pci_numa_affinity_policy="required")
    servers = [boot(here.demo, flavorRef=near, networks=[{"port": new_port()}])["id"] for _ in range(3)]
    nodes = [here.admin.at(VERSION).get(f"/servers/{server}/topology")["nodes"][0]["host_node"] for server in servers]
    assert nodes == [1, 1, 1], "the card is on the second node"
    delete(here.demo, *servers)


def test_the_scheduling_decision_names_the_port_that_found_no_function(here, new_port):
    ports = [new_port() for _ in range(5)]
    server = create(here.demo, networks=[{"port": port} for port in ports])
    wait_for_status(here.demo, server, "ERROR")
    decision = str(wait_for_decision(here, server))
    assert f"it has 0 free devices of port {ports[-1]} (physical_network=physnet1), wanted 1" in decision
    delete(here.demo, server)


def test_the_owner_of_a_numa_guest_is_told_that_devices_may_be_what_it_lacks(here, new_port):
    numa = flavor(here, "numa-with-ports", 2, hw_numa_nodes="1")
    server = create(here.demo, flavorRef=numa, networks=[{"port": new_port()} for _ in range(5)])
    message = wait_for_status(here.demo, server, "ERROR")["fault"]["message"]
    assert "NUMA topology" in message
    assert "PCI devices" in message
    delete(here.demo, server)
