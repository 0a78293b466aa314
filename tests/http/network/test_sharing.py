"""RBAC policies, and DNS attributes. tests/contract/clients has what Neutron confirms."""

import pytest

from tests.http.network.conftest import OTHER_PROJECT


def share(client, group, target, **values):
    policy = {"object_type": "security_group", "object_id": group, "action": "access_as_shared"}
    return client.call("POST", "/rbac-policies", {"rbac_policy": policy | {"target_tenant": target} | values})


def test_a_policy_stays_while_it_is_the_only_right_of_a_project_to_its_ports_group(demo, other, admin):
    group = demo.make("security_group")["id"]
    path = "/rbac-policies/" + share(demo, group, OTHER_PROJECT)[1]["rbac_policy"]["id"]
    other.make("port", network_id=other.make("network")["id"], security_groups=[group])
    assert other.call("GET", path)[0] == 404
    assert demo.call("PUT", path, {"rbac_policy": {"target_tenant": "0c" * 16}})[0] == 409
    everybody = "/rbac-policies/" + share(admin, group, "*")[1]["rbac_policy"]["id"]
    assert demo.call("DELETE", path)[0] == 204
    assert admin.call("DELETE", everybody)[0] == 409


def test_only_the_owner_shares_a_group_and_only_networks_are_external(demo, other):
    group = demo.make("security_group")["id"]
    assert share(other, group, OTHER_PROJECT)[0] == 400
    assert [share(demo, group, OTHER_PROJECT)[0] for _ in range(2)] == [201, 409]
    assert share(other, group, "0c" * 16)[0] == 400
    assert share(demo, group, OTHER_PROJECT, action="access_as_external")[0] == 400
    assert [one["name"] for one in other.get("/security-groups?shared=false")["security_groups"]] == ["default"]
    assert other.call("GET", "/security-groups?shared=perhaps")[0] == 400
    assert demo.call("DELETE", f"/security-groups/{group}")[0] == 204
    assert demo.get("/rbac-policies?object_type=security_group") == {"rbac_policies": []}


@pytest.mark.parametrize(("domain", "status"), [("Example.org.", 201), ("example.org", 400), ("-a.org.", 400)])
def test_the_domain_of_a_network_is_absolute(demo, domain, status):
    assert demo.call("POST", "/networks", {"network": {"dns_domain": domain}})[0] == status


def test_a_floating_ip_has_a_name_only_with_a_domain(demo):
    body = {"floating_network_id": demo.get("/networks?name=public")["networks"][0]["id"], "dns_name": "web"}
    assert demo.call("POST", "/floatingips", {"floatingip": body})[0] == 400
    assert demo.make("floatingip", dns_domain="example.org.", **body)["dns_name"] == "web"
