"""Ports that are disabled, have no address or cannot be bound, their DNS names, and the MTUs of their networks."""

import pytest

from kilonova.core import states
from kilonova.embedded.network import ports as embedded_ports
from tests.workflows.invariants import assert_stable, get_live_servers, ports
from tests.workflows.live_migration_scenarios import HOST, on_host
from tests.workflows.move_requests import confirm, migrate
from tests.workflows.scenarios import (
    attach_interface,
    booted,
    change_network,
    detach_interface,
    fault,
    port,
    rebuild,
    remove,
    request_action,
)

pytestmark = pytest.mark.slow(sample=3)


def settled(cloud, server):
    cloud.run()
    return assert_stable(cloud)[server]


def dns_name(cloud, key):
    return cloud.network.show_port(key)["dns_name"]


@pytest.fixture
def unbindable(monkeypatch):
    """The hosts on which Neutron cannot bind ports."""
    hosts, vif = set(), embedded_ports.get_vif
    failed = {"vif_type": "binding_failed", "vif_details": {}}
    monkeypatch.setattr(
        embedded_ports, "get_vif", lambda api, row: failed if row["binding_host_id"] in hosts else vif(api, row)
    )
    return hosts


def test_nothing_waits_for_a_disabled_port_or_needs_its_address(cloud):
    body = {"tenant_id": cloud.context.project_id, "admin_state_up": False, "fixed_ips": []}
    key = cloud.network.create_port(body | {"network_id": change_network(cloud)})["id"]
    (server,) = booted(cloud, networks=[{"port": key}])
    assert settled(cloud, server).vm_state == states.ACTIVE
    rebuild(cloud, server)
    assert settled(cloud, server).vm_state == states.ACTIVE
    migrate(cloud, server)
    assert settled(cloud, server).vm_state == states.RESIZED


@pytest.mark.parametrize("domain", ["", "example.org."])
def test_ports_have_the_servers_host_name_while_they_are_bound_unless_their_owner_has_named_them(cloud, domain):
    network, unnamed, named, later = change_network(cloud, dns_domain=domain), port(cloud), port(cloud), port(cloud)
    cloud.network.update_port(named, {"dns_name": "web"})
    (server,) = booted(cloud, name="Web", networks=[{"port": unnamed}, {"port": named}, {"uuid": network}])
    for given in (None, later):
        attach_interface(cloud, server, given)
    assert [dns_name(cloud, vif["id"]) for vif in settled(cloud, server).network_info] == ["web"] * 5
    detach_interface(cloud, server)
    cloud.run()
    remove(cloud, server)
    cloud.run()
    assert [dns_name(cloud, key) for key in (unnamed, named, later)] == ["", "web", ""]
    assert cloud.network.show_port(unnamed)["binding:profile"] == {}


def test_a_host_name_that_neutron_would_refuse_does_not_fail_the_build(cloud):
    (server,) = booted(cloud, hostname="web.1")
    (vif,) = settled(cloud, server).network_info
    assert dns_name(cloud, vif["id"]) == ""


def test_a_guest_gets_the_current_mtu_when_it_starts_or_moves(cloud):
    def mtus():
        found = settled(cloud, server)
        return cloud.driver._store.get(found.host, server).spec.vifs[0].network.mtu, found.network_info[0]["network"][
            "mtu"
        ]

    (server,) = booted(cloud)
    change_network(cloud, mtu=1400)
    assert mtus() == (1500, 1500)
    request_action(cloud, server, "reboot-hard")
    assert mtus() == (1400, 1400)
    change_network(cloud, mtu=1300)
    migrate(cloud, server)
    assert mtus() == (1300, 1300)


def test_a_build_or_a_move_that_neutron_cannot_bind_says_so_and_asks_no_hypervisor(cloud, unbindable):
    (moved,) = on_host(cloud)
    unbindable |= set(cloud.driver.hosts()) - {HOST}
    cloud.spawns.clear()
    migrate(cloud, moved)
    (built,) = on_host(cloud, host="sim-0002")
    assert (settled(cloud, moved).host, settled(cloud, built).vm_state) == (HOST, states.ERROR)
    assert cloud.spawns == [(moved, HOST)]  # started again
    assert all("Binding failed for port" in fault(cloud, server) for server in (moved, built))


def test_a_hard_reboot_leaves_the_guest_alone_if_its_port_cannot_be_bound(cloud, unbindable):
    (server,) = on_host(cloud)
    unbindable.add(HOST)
    cloud.calls.clear()
    request_action(cloud, server, "reboot-hard")
    assert settled(cloud, server).vm_state == states.ACTIVE
    assert "Binding failed for port" in fault(cloud, server)
    assert any(call.startswith("network PUT") for call in cloud.calls), "the binding was not tried again"


def test_a_server_moves_to_a_host_on_which_a_failed_migration_has_left_a_binding(cloud):
    (server,) = on_host(cloud)
    (key,) = ports(cloud)
    for host in set(cloud.driver.hosts()) - {HOST}:
        cloud.network.create_binding(key, host)
    migrate(cloud, server)
    cloud.run()
    confirm(cloud, server)
    assert settled(cloud, server).host != HOST
    assert get_live_servers(cloud)[server][1].vm_state == states.ACTIVE
