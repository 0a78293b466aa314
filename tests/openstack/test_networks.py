"""Ports of QEMU guests with Neutron and OVN."""

import pytest

from tests.openstack.access import HOSTS, User, control, other_host, output, wait_long
from tests.openstack.leftovers import assert_no_leftovers, differences
from tests.openstack.project import MIGRATE


def port_of(project, key):
    return project.admin.network.get(f"/ports/{key}")["port"]


def own_port(project, **fields):
    made = project.member.network.create("port", **{"network_id": project.network} | fields)["id"]
    project.ports.add(made)
    return made


def macs(server):
    return set(server.run("cat /sys/class/net/eth*/address").split())


@pytest.fixture
def shared_group(project):
    """A security group of another project."""
    neutron = User("alt", "alt").network
    group = neutron.create("security_group", name="shared")["id"]
    grant = {"object_type": "security_group", "object_id": group, "action": "access_as_shared"}
    neutron.post("/rbac-policies", {"rbac_policy": grant | {"target_tenant": project.id}})
    yield group
    project.clear()
    neutron.delete(f"/security-groups/{group}")


def test_a_guest_boots_and_moves_with_a_trunk_a_disabled_port_and_a_shared_group(project, shared_group):
    neutron = project.member.network
    parent, disabled = own_port(project), own_port(project, admin_state_up=False)
    trunk = neutron.create("trunk", port_id=parent)["id"]
    try:
        networks = [{"port": parent}, {"port": disabled}, {"uuid": project.network}]
        server = project.boot(name="Web", networks=networks, security_groups=[{"name": shared_group}])
        ports = neutron.get(f"/ports?device_id={server.id}")["ports"]
        assert [port["dns_name"] for port in ports] == ["web"] * 3
        assert [port["security_groups"] for port in ports if port["id"] not in project.ports] == [[shared_group]]
        for action, value, status in (("os-migrateLive", MIGRATE, "ACTIVE"), ("migrate", None, "VERIFY_RESIZE")):
            destination = other_host(server.host)
            assert server.act(action, value, then=status, user=project.admin) is None
            assert server.host == destination
        server.act("revertResize")
        wait_long(lambda: port_of(project, parent)["status"] == "ACTIVE")
        assert_no_leftovers(project)
        server.delete()
    finally:
        wait_long(lambda: neutron.send("DELETE", f"/trunks/{trunk}").ok)
    assert [port_of(project, key)["dns_name"] for key in (parent, disabled)] == ["", ""]


def test_a_guest_gets_and_loses_interfaces(project):
    server, compute = project.boot(), project.member.compute
    first, path = macs(server), f"{server.path}/os-interface"
    bare = own_port(project, fixed_ips=[])
    given, made = (
        compute.post(path, {"interfaceAttachment": wanted})["interfaceAttachment"]
        for wanted in ({"port_id": bare}, {"net_id": project.network})
    )
    wait_long(lambda: macs(server) == first | {given["mac_addr"], made["mac_addr"]})
    compute.delete(f"{path}/{bare}")
    project.admin.network.delete(f"/ports/{made['port_id']}")
    wait_long(lambda: macs(server) == first)
    wait_long(lambda: port_of(project, bare)["device_id"] == "")
    wait_long(lambda: server.address in [row["addr"] for row in server.show()["addresses"]["private"]])
    assert_no_leftovers(project)


def test_a_guest_takes_a_new_mtu_at_a_hard_reboot_and_keeps_it_and_its_port_in_live_migrations(project):
    server, neutron = project.boot(), project.member.network
    (port,) = neutron.get(f"/ports?device_id={server.id}")["ports"]
    neutron.put(f"/networks/{project.network}", {"network": {"mtu": 1300}})
    server.act("reboot", {"type": "HARD"})
    source, domain = server.booted().host, server.domain

    control("on", source, "virsh", "migrate-setspeed", domain, "1")
    project.admin.compute.post(f"{server.path}/action", {"os-migrateLive": MIGRATE})
    wait_long(lambda: "Outgoing migration" in control("on", source, "virsh", "domjobinfo", domain))
    (migration,) = project.admin.compute.get(f"{server.path}/migrations")["migrations"]
    project.admin.compute.delete(f"{server.path}/migrations/{migration['id']}")
    assert server.becomes("ACTIVE").host == source
    assert "migrating_to" not in port_of(project, port["id"])["binding:profile"]
    assert server.run("echo reached") == "reached"
    assert_no_leftovers(project)

    control("on", source, "virsh", "migrate-setspeed", domain, "1000")
    server.act("os-migrateLive", MIGRATE, user=project.admin)
    assert control("on", other_host(source), "cat", f"/sys/class/net/tap{port['id'][:11]}/mtu") == "1300"
    assert server.run("cat /sys/class/net/eth0/mtu") == "1300"
    wait_long(lambda: port_of(project, port["id"])["status"] == "ACTIVE")


def test_guests_are_reached_and_created_after_open_vswitch_has_crashed(project):
    earlier = project.boot()
    assert earlier.run("echo reached") == "reached"
    for host in HOSTS:
        control("on", host, "kill", "-ABRT", control("on", host, "cat", "/run/openvswitch/ovs-vswitchd.pid"))
    later = project.boot()
    later.act("os-migrateLive", MIGRATE, user=project.admin)
    assert [server.run("echo reached") for server in (earlier, later)] == ["reached"] * 2


@pytest.fixture
def unmapped_network(project):
    """A network of the project, on a physical network that no host has."""
    neutron, provider = (
        project.admin.network,
        {"provider:network_type": "flat", "provider:physical_network": "unmapped"},
    )
    network = neutron.create("network", project_id=project.id, **provider)["id"]
    project.member.network.create("subnet", network_id=network, cidr="10.99.0.0/24", ip_version=4)
    yield network
    project.clear()
    neutron.delete(f"/networks/{network}")


def test_a_port_that_neutron_cannot_bind_is_named_and_released(project, unmapped_network):
    port = own_port(project, network_id=unmapped_network)
    server = project.create(networks=[{"port": port}, {"uuid": project.network}])
    wait_long(lambda: server.show()["status"] == "ERROR", explain=server.show)
    assert f"Binding failed for port {port}" in project.member.compute.get(server.path)["server"]["fault"]["message"]
    assert project.member.network.get(f"/ports?device_id={server.id}")["ports"] == []


def test_the_reconciler_repairs_what_failed_workflows_leave_in_neutron(project):
    neutron, given = User("nova", "service").network, own_port(project)
    deleted, server = project.create(networks="none").becomes("ACTIVE"), project.create().becomes("ACTIVE")
    deleted.delete()
    host, other = server.host, other_host(server.host)
    (port,) = neutron.get(f"/ports?device_id={server.id}")["ports"]
    neutron.post(f"/ports/{port['id']}/bindings", {"binding": {"host": other}})
    neutron.put(
        f"/ports/{port['id']}", {"port": {"binding:profile": port["binding:profile"] | {"migrating_to": other}}}
    )
    bound = {"device_id": deleted.id, "device_owner": "compute:nova", "binding:host_id": host}
    neutron.put(f"/ports/{given}", {"port": bound})
    ours = {"project_id": project.id, "network_id": project.network, "binding:profile": {"kilonova_server": deleted.id}}
    neutron.create("port", **bound, **ours)

    def repaired():
        output("kilonova", "reconcile", "ports")
        return not differences(project)

    wait_long(repaired, explain=lambda: differences(project))
    assert port_of(project, port["id"])["binding:profile"] == port["binding:profile"]


def test_the_servers_of_one_request_get_every_address_of_a_network_that_has_too_few(project):
    """Neutron refuses a bulk request as a whole, although some of its ports would fit."""
    network, neutron = project.new_isolated_network(), project.member.network
    (subnet,) = neutron.get(f"/subnets?network_id={network}")["subnets"]
    pool = {"start": "10.9.0.1", "end": "10.9.0.5"}  # the first is that of the metadata service
    neutron.put(f"/subnets/{subnet['id']}", {"subnet": {"allocation_pools": [pool]}})
    project.create(networks=[{"uuid": network}], flavorRef=project.new_flavor(), min_count=7)

    def list_built():
        servers = project.member.compute.get("/servers/detail")["servers"]
        return len(servers) == 7 and all(server["status"] != "BUILD" for server in servers) and servers

    servers = wait_long(list_built)
    active = [server["id"] for server in servers if server["status"] == "ACTIVE"]
    ports = [
        port for port in neutron.get(f"/ports?network_id={network}")["ports"] if "compute:" in port["device_owner"]
    ]
    assert len(active) == 4
    assert sorted(port["device_id"] for port in ports) == sorted(active)
    assert all("No fixed IP" in server["fault"]["message"] for server in servers if server["id"] not in active), servers
