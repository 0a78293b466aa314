"""The XML of interfaces, by the binding of their ports."""

from dataclasses import replace
from xml.etree import ElementTree as ET

import pytest

from kilonova.bus.guest import Vif, VifNetwork
from kilonova.core.numa.serialization import dump_guest
from kilonova.core.numa.topology import GuestCell, GuestTopology
from kilonova.virt.driver import GuestAborted, GuestFailed
from kilonova.virt.libvirt.domain_xml.elements import to_text
from kilonova.virt.libvirt.migration.destination_xml import rewrite
from kilonova.virt.libvirt.settings import LibvirtSettings
from kilonova.virt.live_migration import CannotMigrate
from tests.unit.virt.libvirt.sample_domains import HOST, domain, values

PORT, MAC = "0123abcd-4567-4000-8000-000000000001", "fa:16:3e:00:00:01"
QUEUES = replace(HOST, settings=LibvirtSettings(rx_queue_size=512, tx_queue_size=1024))
SOCKET = {"vhostuser_socket": "/run/openvswitch/vhu0123abcd-45", "vhostuser_mode": "server", "vhostuser_ovs_plug": True}
WISHES = {"hw_vif_multiqueue_enabled": "true", "quota:vif_inbound_average": "100"}


def with_port(vif_type, details, wishes=WISHES, page_size=2048):
    topology = dump_guest(GuestTopology((GuestCell(0, 0b1111, 0, 512, page_size, host_cell=0),)))
    vif = Vif(PORT, MAC, VifNetwork(mtu=1450), vif_type=vif_type, details=details)
    return domain(wishes, host=QUEUES, vifs=(vif,), numa_topology=topology)


def test_a_vhost_user_port_has_its_socket_and_both_queue_sizes_but_no_bandwidth():
    made = with_port("vhostuser", SOCKET)
    assert ET.canonicalize(to_text(made.find("devices/interface"))) == ET.canonicalize(
        "<interface type='vhostuser'><source type='unix' path='/run/openvswitch/vhu0123abcd-45' mode='server'/>"
        "<target dev='vhu0123abcd-45'/><driver queues='4' rx_queue_size='512' tx_queue_size='1024'/>"
        f"<mac address='{MAC}'/><model type='virtio'/><mtu size='1450'/></interface>"
    )
    assert values(made, "cpu/numa/cell/@memAccess") == ["shared"]


@pytest.mark.parametrize(
    ("arguments", "error", "reason"),
    [
        ({"page_size": 4}, GuestFailed, "huge pages"),
        ({"wishes": {"hw_vif_model": "e1000"}}, GuestAborted, "virtio"),
        ({"details": {"vhostuser_mode": "server"}}, GuestFailed, "socket or mode"),
        ({"details": SOCKET | {"vhostuser_mode": "both"}}, GuestFailed, "socket or mode"),
        ({"details": SOCKET | {"vhostuser_fp_plug": True}}, GuestFailed, "virtual switch"),
    ],
)
def test_a_vhost_user_port_that_would_pass_no_packet_is_refused(arguments, error, reason):
    with pytest.raises(error, match=reason):
        with_port("vhostuser", **{"details": SOCKET} | arguments)


def test_a_guest_migrates_between_all_bindings_but_those_with_and_without_vhost_user():
    plain, hybrid = (to_text(with_port("ovs", {"ovs_hybrid_plug": value})) for value in (False, True))
    assert plain == hybrid
    assert "tx_queue_size" not in plain
    here, there = (to_text(with_port("vhostuser", SOCKET | {"vhostuser_socket": path})) for path in ("/here", "/there"))
    assert values(ET.fromstring(rewrite(here, there, "/a", "/a")), "devices/interface/source/@path") == ["/there"]
    for running, offered in ((plain, there), (here, hybrid)):
        with pytest.raises(CannotMigrate, match="only one host uses vhost-user"):
            rewrite(running, offered, "/a", "/a")
