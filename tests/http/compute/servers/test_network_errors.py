"""Compute API errors when a project's networks do not allow a request. Each test has its own project."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from kilonova.http.transport import WsgiTransport
from tests.http.compute.interfaces import attach
from tests.support.compute_client import ComputeClient, login
from tests.support.resources import IDENTITY, NETWORK, boot_bare, build_server_body, create_user, delete

pytestmark = pytest.mark.slow(sample=2)


@pytest.fixture
def member(admin: ComputeClient, transport: WsgiTransport) -> Iterator[ComputeClient]:
    """The only member of a project without networks. Its servers, ports and networks are deleted afterwards."""
    made, project = create_user(admin, "bare")
    client = login(transport, "bare", "bare")
    yield client
    for server in client.get("/servers")["servers"]:
        delete(client, server["id"])
    for kind in "ports", "networks":
        for row in admin.get(f"/{kind}?project_id={project}", service=NETWORK)[kind]:
            admin.ok("DELETE", f"/{kind}/{row['id']}", service=NETWORK)
    admin.ok("DELETE", f"/users/{made}", service=IDENTITY)
    admin.ok("DELETE", f"/projects/{project}", service=IDENTITY)


@pytest.fixture
def nothing_shared(admin: ComputeClient) -> Iterator[None]:
    """The networks of other projects cannot be used."""
    shared = [row["id"] for row in admin.get("/networks?shared=True", service=NETWORK)["networks"]]
    for one in shared:
        admin.ok("PUT", f"/networks/{one}", {"network": {"shared": False}}, service=NETWORK)
    yield
    for one in shared:
        admin.ok("PUT", f"/networks/{one}", {"network": {"shared": True}}, service=NETWORK)


def network(client: ComputeClient, cidr: str = "127.102.0.0/24", **values: Any) -> str:
    """The id of a new network with a subnet."""
    made = client.ok("POST", "/networks", {"network": {"name": "n"} | values}, service=NETWORK)["network"]["id"]
    subnet = {"network_id": made, "ip_version": 4, "cidr": cidr}
    client.ok("POST", "/subnets", {"subnet": subnet}, service=NETWORK)
    return str(made)


@pytest.mark.usefixtures("nothing_shared")
def test_a_server_needs_a_network_to_get_an_interface(member: ComputeClient) -> None:
    server = boot_bare(member)
    assert f"none are available for project {member.project}" in attach(member, server, 400)


@pytest.mark.usefixtures("nothing_shared")
def test_a_shared_external_network_is_the_default_of_a_project_without_another(
    member: ComputeClient, admin: ComputeClient
) -> None:
    provider = network(admin, name="provider", shared=True, **{"router:external": True})
    servers = [boot_bare(member, networks="auto"), boot_bare(member)]
    assert list(servers[0]["addresses"]) == ["provider"]
    assert attach(member, servers[1])["net_id"] == provider
    network(member)
    assert list(boot_bare(member, networks="auto")["addresses"]) == ["n"]
    for server in servers:
        delete(member, server["id"])
    admin.ok("DELETE", f"/networks/{provider}", service=NETWORK)


def test_a_server_gets_a_security_group_once_it_is_shared_with_its_project(
    member: ComputeClient, alt: ComputeClient
) -> None:
    group = alt.ok("POST", "/security-groups", {"security_group": {"name": "web"}}, service=NETWORK)["security_group"]
    asked = {"networks": [{"uuid": network(member)}], "security_groups": [{"name": group["id"]}, {"name": "web"}]}
    assert "not found for project" in member.refused(400, "POST", "/servers", build_server_body(member, **asked))
    grant = {"object_type": "security_group", "object_id": group["id"], "action": "access_as_shared"}
    alt.ok("POST", "/rbac-policies", {"rbac_policy": grant | {"target_tenant": member.project}}, service=NETWORK)
    server = boot_bare(member, **asked)
    assert (server["status"], server["security_groups"]) == ("ACTIVE", [{"name": "web"}])
    member.ok("POST", f"/servers/{server['id']}/action", {"removeSecurityGroup": {"name": "web"}}, status=202)
    alt.ok("DELETE", f"/security-groups/{group['id']}", service=NETWORK)


def test_of_several_networks_one_must_be_chosen(member: ComputeClient) -> None:
    for cidr in "127.102.1.0/24", "127.102.2.0/24":
        network(member, cidr)
    assert "Multiple possible networks" in member.refused(409, "POST", "/servers", build_server_body(member))
    said = member.at("2.37").refused(409, "POST", "/servers", build_server_body(member, networks="auto"))
    assert "Multiple possible networks" in said


@pytest.mark.usefixtures("nothing_shared")
def test_a_network_is_not_made_automatically_without_a_default_external_one(
    member: ComputeClient, admin: ComputeClient
) -> None:
    public = admin.get("/networks?name=public", service=NETWORK)["networks"][0]["id"]
    admin.ok("PUT", f"/networks/{public}", {"network": {"is_default": False}}, service=NETWORK)
    said = member.at("2.37").refused(400, "POST", "/servers", build_server_body(member, networks="auto"))
    admin.ok("PUT", f"/networks/{public}", {"network": {"is_default": True}}, service=NETWORK)
    assert "no external network is the default one" in said


def test_the_quota_for_ports_holds_for_new_servers(member: ComputeClient, admin: ComputeClient) -> None:
    mine = network(member)
    admin.ok("PUT", f"/quotas/{member.project}", {"quota": {"port": 0, "force": True}}, service=NETWORK)
    said = member.refused(403, "POST", "/servers", build_server_body(member, networks=[{"uuid": mine}]))
    assert said.startswith("Quota exceeded for ports: Requested 1, but already used 0 of 0 ports.")
    admin.ok("DELETE", f"/quotas/{member.project}", service=NETWORK)


def test_a_port_whose_type_no_host_can_plug_is_refused(member: ComputeClient, admin: ComputeClient) -> None:
    port = {"network_id": network(member), "project_id": member.project, "binding:vnic_type": "remote-managed"}
    made = admin.ok("POST", "/ports", {"port": port}, service=NETWORK)["port"]["id"]
    said = attach(member, boot_bare(member), 400, port_id=made)
    assert "has the vnic_type remote-managed, which is not supported" in said
    assert member.refused(400, "POST", "/servers", build_server_body(member, networks=[{"port": made}])) == said


def test_an_address_can_be_added_while_the_network_has_a_free_one(member: ComputeClient) -> None:
    small = network(member, "127.102.3.0/30")
    server = boot_bare(member, networks=[{"uuid": small}])["id"]
    said = member.refused(400, "POST", f"/servers/{server}/action", {"addFixedIp": {"networkId": small}})
    assert f"Network {small} has no free address" in said


def test_a_pool_of_floating_ips_is_named_by_its_id_if_others_have_its_name(
    member: ComputeClient, admin: ComputeClient
) -> None:
    pools = [network(admin, f"127.103.{n}.0/24", name="pool", **{"router:external": True}) for n in range(2)]
    said = member.refused(400, "POST", "/os-floating-ips", {"pool": "pool"})
    assert said == "Several floating IP pools are called pool. Use the id of one."
    for pool in pools:
        admin.ok("DELETE", f"/networks/{pool}", service=NETWORK)
