"""A test cloud whose hosts have network cards, and the check that ports, servers and guests agree on the functions."""

from collections import Counter

from kilonova.agent.settings import AgentSettings
from kilonova.core.pci.devices import parse_specs
from kilonova.virt.simulated.hardware import Hardware
from kilonova.virt.simulated.settings import SimulatedSettings
from tests.workflows.invariants import get_live_servers

DEVICE_SPEC = (
    '{"devname": "nic0", "physical_network": "physnet1"}',
    '{"devname": "nic1", "physical_network": "physnet2", "trusted": "true"}',
    '{"vendor_id": "15b3", "physical_network": null}',
    '{"vendor_id": "10de"}',
)
OPTIONS = {
    "hosts": SimulatedSettings(hardware=Hardware(devices=(("nic", 2), ("switchdev", 1), ("vdpa", 1), ("gpu", 1)))),
    "agent_settings": AgentSettings(periodic_enable=False, device_spec=parse_specs(DEVICE_SPEC)),
    "options": {"filter_scheduler.enabled_filters": ("ComputeFilter", "PciPassthroughFilter")},
}
"""The options of the cloud."""


def sr_iov_port(cloud, vnic_type="direct", physnet="physnet1", **profile):
    """Create a user's port on VLAN 42 of a physical network, or on the private network if that is None."""
    rest, project = cloud.network._rest, cloud.context.project_id
    if not (networks := cloud.network.list_networks(name=physnet or "private")):
        segment = {"network_type": "vlan", "physical_network": physnet, "segmentation_id": 42}
        body = {"name": physnet, "tenant_id": project} | {f"provider:{key}": value for key, value in segment.items()}
        networks = [rest.call("POST", "/v2.0/networks", json={"network": body})["network"]]
        subnet = {"network_id": networks[0]["id"], "cidr": "10.42.0.0/24", "ip_version": 4, "tenant_id": project}
        rest.call("POST", "/v2.0/subnets", json={"subnet": subnet})
    binding = {"binding:vnic_type": vnic_type, "binding:profile": profile}
    return cloud.network.create_port({"network_id": networks[0]["id"], "tenant_id": project} | binding)["id"]


def get_slot(cloud, port):
    """Return the host and the PCI address that Neutron has for a port."""
    shown = cloud.network.show_port(port)
    return shown["binding:host_id"] or None, shown["binding:profile"].get("pci_slot")


def list_held(cloud):
    """Return the host and the address of each function that a guest has for a port."""
    held = cloud.driver.held(cloud.driver.hosts())
    return sorted((host, address) for host, rows in held.items() for row in rows for address in row.port_devices)


def assert_functions_agree(cloud):
    """Assert that no function is given twice, and that each port names the one that its server's guest has."""
    assert [slot for slot, count in Counter(list_held(cloud)).items() if count > 1] == []
    expected = {}
    for _, server in get_live_servers(cloud).values():
        slots = {vif["id"]: vif["profile"].get("pci_slot") for vif in server.network_info if "pci_request" in vif}
        assert all(bool(slot) == bool(server.host) for slot in slots.values())
        expected |= {port: (server.host, slot) for port, slot in slots.items() if slot}
        if any(guest.server == server.uuid for guest in cloud.guests_on(server.host)):
            vifs = cloud.driver.spec(server.host, server.uuid).vifs
            assert {vif.id: vif.pci_slot for vif in vifs if vif.pci_request} == slots
    bound = {port["id"]: get_slot(cloud, port["id"]) for port in cloud.network.list_ports() if port["binding:profile"]}
    assert {port: slot for port, slot in bound.items() if slot[1]} == expected
