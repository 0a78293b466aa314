"""Attributes and limits that tests/contract/clients cannot compare with the test cloud's Neutron."""

import pytest

from kilonova.embedded.network.app import make_app
from tests.http.network.conftest import NetworkClient, get_error


def names(client, collection, query):
    return [row["name"] for row in client.get(f"/{collection}?{query}")[collection]]


@pytest.mark.parametrize("noun", ["network", "router"])
def test_hints_name_the_default_zone_or_those_of_compute(database, notifier, noun):
    client = NetworkClient(make_app(database, notifier=notifier, list_compute_zones=lambda: ["az1"]), "p", ("member",))
    key = client.make(noun, availability_zone_hints=["nova", "az1"])["id"]
    shown = client.get(f"/{noun}s/{key}")[noun]
    assert shown["availability_zone_hints"] == shown["availability_zones"] == ["nova", "az1"]
    assert client.put(noun, key, availability_zone_hints=[])[0] == 400
    assert names(client, "availability_zones", f"resource={noun}") == ["az1", "nova"]


@pytest.mark.parametrize(
    ("noun", "flag"), [("network", "vlan_transparent"), ("router", "distributed"), ("router", "ha")]
)
def test_a_flag_is_stored(admin, noun, flag):
    for given, stored in (({flag: True}, True), ({}, False)):
        assert admin.get(f"/{noun}s/{admin.make(noun, **given)['id']}")[noun][flag] is stored


def test_a_subnet_stores_whether_its_addresses_are_published(demo):
    subnet = demo.make("subnet", name="s", network_id=demo.make("network")["id"], cidr="10.9.0.0/24", ip_version=4)
    assert subnet["dns_publish_fixed_ip"] is False
    demo.put("subnet", subnet["id"], dns_publish_fixed_ip=True)
    assert demo.get(f"/subnets/{subnet['id']}")["subnet"]["dns_publish_fixed_ip"] is True


def test_no_router_has_a_flavor_and_no_subnet_a_segment(admin):
    key = admin.make("network")["id"]
    assert names(admin, "subnets", f"segment_id={key}") == []
    assert admin.call("POST", "/routers", {"router": {"flavor_id": key}})[0] == 400


def test_a_vlan_gets_the_lowest_free_id_which_can_be_changed(admin):
    vlan = {"provider:network_type": "vlan", "provider:physical_network": "physnet1"}
    admin.make("network", segments=[{"provider:network_type": "vxlan"}, vlan | {"provider:segmentation_id": 1}])
    network = admin.make("network", **vlan)
    assert network["provider:segmentation_id"] == 2
    assert admin.put("network", network["id"], provider__segmentation_id=4095)[0] == 400
    assert admin.put("network", network["id"], segments=[vlan | {"provider:segmentation_id": 7}])[0] == 200
    assert admin.get(f"/networks/{network['id']}")["network"]["provider:segmentation_id"] == 7


def test_a_vlan_id_belongs_to_one_network_of_a_physical_network(admin):
    vlan = {"provider:network_type": "vlan", "provider:physical_network": "physnet1", "provider:segmentation_id": 5}
    admin.make("network", **vlan)
    admin.make("network", **vlan | {"provider:physical_network": "physnet2"})
    second = admin.make("network", **vlan | {"provider:segmentation_id": 6})["id"]
    assert get_error(admin.call("POST", "/networks", {"network": vlan})) == (409, "VlanIdInUse")
    assert get_error(admin.put("network", second, provider__segmentation_id=5)) == (409, "VlanIdInUse")


def test_there_is_one_default_external_network(admin):
    default = {"router:external": True, "is_default": True}
    conflict = (409, "DefaultExternalNetworkExists")
    assert get_error(admin.call("POST", "/networks", {"network": default})) == conflict
    assert get_error(admin.put("network", admin.make("network")["id"], **default)) == conflict


def test_additions_stop_at_the_size_of_a_list(demo):
    cidrs = [f"10.{n // 128}.{n % 128 * 2}.0/24" for n in range(1001)]
    pool, group = (
        demo.make("subnetpool", name="p", prefixes=cidrs[:100]),
        demo.make("address_group", addresses=cidrs[:1000]),
    )
    options = [{"opt_name": f"o{n}", "opt_value": "v"} for n in range(101)]
    port = demo.make("port", network_id=demo.make("network")["id"], extra_dhcp_opts=options[:100])
    assert demo.call("PUT", f"/subnetpools/{pool['id']}/add_prefixes", {"prefixes": cidrs[-1:]})[0] == 400
    assert demo.call("PUT", f"/subnetpools/{pool['id']}/remove_prefixes", {"prefixes": ["10.0.0.8/30"]})[0] == 400
    assert demo.call("PUT", f"/address-groups/{group['id']}/add_addresses", {"addresses": cidrs[-1:]})[0] == 400
    assert demo.put("port", port["id"], extra_dhcp_opts=options[100:])[0] == 400


def test_each_project_has_its_own_quota_in_a_shared_pool(admin, demo, other):
    pool = admin.make(
        "subnetpool", name="p", prefixes=["10.64.0.0/16"], default_prefixlen=24, default_quota=256, shared=True
    )

    def allocate(client):
        subnet = {"network_id": client.make("network")["id"], "ip_version": 4, "subnetpool_id": pool["id"]}
        return client.call("POST", "/subnets", {"subnet": subnet})[0]

    assert [allocate(client) for client in (demo, other, demo)] == [201, 201, 409]


def test_the_default_external_network_stays_open_to_all_projects(admin):
    (policy,) = admin.get("/rbac-policies?action=access_as_external")["rbac_policies"]
    admin.put("router", admin.get("/routers")["routers"][0]["id"], external_gateway_info={})
    assert admin.call("DELETE", f"/rbac-policies/{policy['id']}")[0] == 409
    admin.put("network", policy["object_id"], is_default=False)
    assert admin.call("DELETE", f"/rbac-policies/{policy['id']}")[0] == 204
