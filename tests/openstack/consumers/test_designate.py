"""Designate publishes the names of servers, for Neutron and from notifications. BIND answers the queries."""

import uuid

import pytest

from tests.openstack.access import ETC, control, output, wait_long

pytestmark = pytest.mark.designate


def await_answer(addresses, *question):
    def ask():
        return output("dig", "+short", "@127.0.0.1", *question).split()

    wait_long(lambda: ask() == addresses, explain=lambda: f"{question}: {ask()}")


def get_address(server):
    (port,) = server.project.member.network.get(f"/ports?device_id={server.id}")["ports"]
    return port["fixed_ips"][0]["ip_address"]


@pytest.fixture(scope="module")
def zone(module_project):
    """A zone that belongs to the member's project."""
    designate = module_project.member.dns
    made = designate.post("/zones", {"name": f"z{uuid.uuid4().hex[:8]}.test.", "email": "owner@example.test"})
    wait_long(lambda: designate.get(f"/zones/{made['id']}")["status"] == "ACTIVE")
    yield made
    designate.delete(f"/zones/{made['id']}")


@pytest.fixture(scope="module")
def published(module_project, zone):
    """A network whose fixed addresses Neutron publishes, because its segment is outside the projects' range."""
    segment = {"provider:network_type": "geneve", "provider:segmentation_id": 2000}
    neutron = module_project.admin.network
    made = neutron.create("network", project_id=module_project.id, dns_domain=zone["name"], **segment)["id"]
    module_project.member.network.create("subnet", network_id=made, cidr="10.7.0.0/24", ip_version=4)
    yield made
    neutron.delete(f"/networks/{made}")


def test_a_name_is_published_with_its_server_and_removed_with_it(project, zone, published):
    server, name = project.boot(name="Web Server", networks=[{"uuid": published}]), f"web-server.{zone['name']}"
    address = get_address(server)
    await_answer([address], name)
    await_answer([name], "-x", address)
    server.delete()
    await_answer([], name)
    await_answer([], "-x", address)


def test_a_port_of_the_user_has_the_name_only_while_it_is_attached(project, zone, published):
    port = project.new_port(network_id=published)
    server, name = project.boot(hostname="db", networks=[{"port": port}]), f"db.{zone['name']}"
    address = get_address(server)
    await_answer([address], name)
    project.member.compute.delete(f"{server.path}/os-interface/{port}")
    await_answer([], name)
    wait_long(lambda: not server.show()["addresses"])
    project.member.compute.post(f"{server.path}/os-interface", {"interfaceAttachment": {"port_id": port}})
    await_answer([address], name)
    server.delete()
    await_answer([], name)


def test_a_floating_ip_has_the_name_until_the_server_is_deleted(project, zone):
    path = f"/networks/{project.network}"
    project.member.network.put(path, {"network": {"dns_domain": zone["name"]}})
    try:
        server, name = project.boot(name="front"), f"front.{zone['name']}"
        await_answer([server.address], name)
        server.delete()
        await_answer([], name)
    finally:
        project.member.network.put(path, {"network": {"dns_domain": ""}})


def test_while_designate_is_down_servers_boot_and_deletions_wait(project, zone, published):
    """Neutron refuses to delete a port whose name it cannot remove."""
    server, name = project.boot(name="before", networks=[{"uuid": published}]), f"before.{zone['name']}"
    await_answer([get_address(server)], name)
    (port,) = project.member.network.get(f"/ports?device_id={server.id}")["ports"]
    control("stop", "designate")
    try:
        project.create(name="during", networks=[{"uuid": published}]).becomes("ACTIVE")
        project.member.compute.delete(server.path)
        wait_long(lambda: f"500 DELETE /ports/{port['id']}" in (ETC.parent / "log/neutron.log").read_text())
    finally:
        control("start", "designate")
    await_answer([], name)
    wait_long(lambda: project.member.compute.lacks(server.path), explain=server.show)


def test_the_sink_publishes_a_name_from_notifications(project, zone):
    control("call", "start_sink", zone["id"])
    try:
        server, name = project.boot(name="noticed"), f"noticed.{zone['name']}"
        await_answer([get_address(server)], name)
        server.delete()
        await_answer([], name)
    finally:
        control("stop", "designate-sink")


def test_neutrons_own_test_of_a_server_passes(run_suite):
    run_suite("neutron_tempest_plugin.scenario.test_dns_integration", "test_server_with_fip", 1)
