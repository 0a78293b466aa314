"""What Terraform and Ansible ask of the network API, with the embedded network service and with Neutron.

tests/http/network/test_attributes.py has the cases for which the test cloud's Neutron is not configured.
"""

import pytest

from tests.contract.clients.cases import ABSENT, fields
from tests.contract.clients.neutron_api import open_accounts

pytestmark = pytest.mark.slow(sample=2)
EXTERNAL = "access_as_external"


@pytest.fixture
def accounts(cloud, undo):
    return open_accounts(cloud, undo)


@pytest.fixture
def member(accounts):
    return accounts.member


@pytest.fixture
def other(accounts):
    return accounts.other


@pytest.fixture
def admin(accounts):
    return accounts.admin


@pytest.fixture
def external(admin):
    network = admin.create("network", router__external=True)
    admin.create_subnet(network, cidr="198.18.2.0/28")
    return network


def connect(client, router, subnet, undo):
    path, body = f"routers/{router['id']}", {"subnet_id": subnet["id"]}
    assert "port_id" in client.send("PUT", f"{path}/add_router_interface", body)
    undo(client.send, "PUT", f"{path}/remove_router_interface", body)


# -- attributes ----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("noun", ["network", "router"])
def test_zone_hints_may_be_empty_but_not_unknown(member, noun):
    fields(member.create(noun, availability_zone_hints=[]), {"availability_zone_hints": [], "availability_zones": []})
    assert member.create(noun, availability_zone_hints=["nowhere"]) == (404, "AvailabilityZoneNotFound")


def test_a_network_has_one_segment_or_several(admin):
    flat = {"provider:network_type": "flat", "provider:physical_network": "unmapped", "provider:segmentation_id": 0}
    tunnel = {"provider:network_type": "geneve", "provider:physical_network": "", "provider:segmentation_id": 901}
    one = admin.create("network", segments=[tunnel])
    fields(one, tunnel | {"provider:physical_network": None})
    assert "segments" not in one
    assert admin.update("network", one, provider__network_type="flat")[0] == 400
    admin.delete("network", one)
    several = admin.show("network", admin.create("network", segments=[flat, tunnel]))
    assert several["segments"] == [
        flat | {"provider:segmentation_id": None},
        tunnel | {"provider:physical_network": None},
    ]
    assert "provider:network_type" not in several
    assert admin.create("network", segments=[tunnel], provider__network_type="geneve")[0] == 400


def test_a_port_can_name_a_subnet_twice_and_shows_its_addresses_sorted(member):
    network = member.create("network")
    subnet = {"subnet_id": member.create_subnet(network, cidr="198.18.0.0/28")["id"]}
    port = member.create("port", network_id=network["id"], fixed_ips=[subnet, subnet])
    assert len({fixed["ip_address"] for fixed in port["fixed_ips"]}) == 2
    member.delete("port", port)
    addresses = [subnet | {"ip_address": f"198.18.0.{last}"} for last in (9, 8)]
    port = member.create("port", network_id=network["id"], fixed_ips=addresses)
    assert member.show("port", port)["fixed_ips"] == addresses[::-1]
    assert (
        member.create("port", network_id=network["id"], fixed_ips=[subnet | {"ip_address": "198.18.0.7"}] * 2)[0] == 400
    )


def test_service_types_reserve_a_subnet_for_device_owners(member):
    network = member.create("network")
    reserved = member.create_subnet(network, cidr="198.18.0.0/28", service_types=["compute:x"])
    assert reserved["service_types"] == ["compute:x"]
    assert member.create("port", network_id=network["id"])[0] == 409
    plain = member.create_subnet(network, cidr="198.18.1.0/28")
    for owner, subnet in (("compute:x", reserved), ("compute:y", plain)):
        port = member.create("port", network_id=network["id"], device_owner=owner)
        assert [fixed["subnet_id"] for fixed in port["fixed_ips"]] == [subnet["id"]]
    assert member.update("subnet", reserved, service_types=[])["service_types"] == []
    assert member.update("subnet", reserved, service_types=["x"])[0] == 400


def test_an_update_changes_only_the_dhcp_options_that_it_names(member):
    def options(**values):
        return [{"opt_name": name, "opt_value": value} for name, value in values.items()]

    port = member.create(
        "port", network_id=member.create("network")["id"], extra_dhcp_opts=options(a="1", b="2", c="3")
    )
    changed = member.update("port", port, extra_dhcp_opts=options(b=None, c="4", d="5"))["extra_dhcp_opts"]
    expected = [option | {"ip_version": 4} for option in options(a="1", c="4", d="5")]
    assert sorted(changed, key=lambda option: option["opt_name"]) == expected


def test_a_port_has_a_dns_domain(member):
    port = member.create("port", network_id=member.create("network")["id"], dns_domain="Example.org.")
    assert member.show("port", port)["dns_domain"] == "example.org."
    assert member.update("port", port, dns_domain="example.org")[0] == 400


def test_routes_are_added_and_removed_and_hold_their_interface(member, undo):
    subnet, router = member.create_subnet(cidr="198.18.0.0/28"), member.create("router")
    connect(member, router, subnet, undo)
    first, second = ({"destination": f"10.{n}.0.0/16", "nexthop": "198.18.0.5"} for n in (1, 2))
    undo(member.update, "router", router, routes=[])

    def change(verb, *routes):
        body = member.send("PUT", f"routers/{router['id']}/{verb}_extraroutes", {"router": {"routes": list(routes)}})
        return sorted(body["router"]["routes"], key=str)

    assert change("add", first) == [first]
    assert change("add", first, second) == [first, second]
    assert change("remove", first) == change("remove", first) == [second]
    removal = member.send("PUT", f"routers/{router['id']}/remove_router_interface", {"subnet_id": subnet["id"]})
    assert removal == (409, "RouterInterfaceInUseByRoute")


def test_a_gateway_changes_under_a_floating_ip_that_shows_its_port(member, admin, external, undo):
    policy = admin.create("policy", name="gateway")
    subnet = member.create_subnet(cidr="198.18.0.0/28")
    router = member.create("router", external_gateway_info={"network_id": external["id"]})
    connect(member, router, subnet, undo)
    port = member.create("port", network_id=subnet["network_id"], name="web")
    address = member.create("floatingip", floating_network_id=external["id"])
    assert address["port_details"] is None
    member.update("floatingip", address, port_id=port["id"])
    names = ("name", "network_id", "mac_address", "admin_state_up", "status", "device_id", "device_owner")
    assert member.show("floatingip", address)["port_details"] == {name: port[name] for name in names}

    taken = {address["floating_ip_address"], router["external_gateway_info"]["external_fixed_ips"][0]["ip_address"]}
    free = min({f"198.18.2.{n}" for n in (7, 8, 9)} - taken)
    gateway = {
        "network_id": external["id"],
        "qos_policy_id": policy["id"],
        "external_fixed_ips": [{"ip_address": free}],
    }
    admin.update("router", router, external_gateway_info=gateway)
    shown = admin.show("router", router)["external_gateway_info"]
    assert (shown["qos_policy_id"], shown["external_fixed_ips"][0]["ip_address"]) == (policy["id"], free)
    assert admin.delete("policy", policy) == (409, "QosPolicyInUse")


def test_if_match_refuses_a_stale_revision(member):
    network = member.show("network", member.create("network"))
    path, current = f"networks/{network['id']}", f"revision_number={network['revision_number']}"
    assert member.send("PUT", path, {"network": {"name": "a"}}, If_Match=current)["network"]["name"] == "a"
    assert member.send("PUT", path, {"network": {"name": "b"}}, If_Match=current)[0] == 412
    assert member.send("DELETE", path, If_Match=current)[0] == 412
    assert member.send("DELETE", path, If_Match="revision_number=x")[0] == 400
    assert member.show("network", network)["name"] == "a"


def test_tags_are_added_to_those_that_exist(member):
    pool = member.create("subnetpool", name="tagged", prefixes=["10.64.0.0/16"])
    member.send("PUT", f"subnetpools/{pool['id']}/tags", {"tags": ["contract-a"]})
    assert member.send("POST", f"subnetpools/{pool['id']}/tags", {"tags": ["b"]}) == {"tags": ["b"]}
    assert member.list_ids("subnetpool", "tags=contract-a,b") == [pool["id"]]


def test_qos_rules_are_filtered(admin):
    path = f"qos/policies/{admin.create('policy', name='filtered')['id']}/bandwidth_limit_rules"
    for rate, direction in ((1000, "egress"), (2000, "ingress")):
        admin.send("POST", path, {"bandwidth_limit_rule": {"max_kbps": rate, "direction": direction}})
    assert [rule["direction"] for rule in admin.send("GET", f"{path}?max_kbps=2000")["bandwidth_limit_rules"]] == [
        "ingress"
    ]


# -- subnet pools, address scopes and address groups ---------------------------------------------------------------


def test_a_pool_merges_its_prefixes_and_has_default_lengths(member):
    pool = member.create("subnetpool", name="pool", prefixes=["10.64.1.0/24", "10.64.0.0/24"])
    lengths = {"min_prefixlen": "8", "default_prefixlen": "8", "max_prefixlen": "32"}
    rest = {"default_quota": None, "address_scope_id": None, "is_default": False, "shared": False, "tags": []}
    fields(member.show("subnetpool", pool), {"prefixes": ["10.64.0.0/23"], "ip_version": 4} | lengths | rest)
    assert member.list_ids("subnetpool", "name=pool&ip_version=4&min_prefixlen=8&is_default=false") == [pool["id"]]
    assert member.update("subnetpool", pool, prefixes=["10.64.0.0/24"]) == (400, "IllegalSubnetPoolPrefixUpdate")
    assert member.update("subnetpool", pool, min_prefixlen=9) == (400, "IllegalSubnetPoolPrefixBounds")
    for prefixes in ([], ["10.64.0.0/16", "2001:db8::/48"]):
        assert member.create("subnetpool", name="bad", prefixes=prefixes)[0] == 400
    six = member.create("subnetpool", name="six", prefixes=["2001:db8::/48"])
    assert member.create_subnet(subnetpool_id=six["id"], ip_version=6)["cidr"] == "2001:db8::/64"
    assert member.create_subnet(subnetpool_id=six["id"])[0] == 400


def test_a_pool_allocates_the_smallest_free_range_within_its_quota(member, other):
    lengths = {"default_prefixlen": 26, "min_prefixlen": 24, "max_prefixlen": 28}
    pool = member.create("subnetpool", name="pool", prefixes=["10.64.0.0/23"], default_quota=192, **lengths)
    network = member.create("network")

    def allocate(**values):
        return member.create_subnet(network, subnetpool_id=pool["id"], **values)

    assert allocate(cidr="10.64.1.64/26")["cidr"] == "10.64.1.64/26"
    fields(allocate(), {"cidr": "10.64.1.0/26", "gateway_ip": "10.64.1.1", "subnetpool_id": pool["id"]})
    assert allocate(prefixlen=28)["cidr"] == "10.64.1.128/28"
    assert allocate() == (409, "SubnetPoolQuotaExceeded")
    assert allocate(cidr="10.65.0.0/28")[1] == "SubnetAllocationError"  # Neutron's status is 500, ours 409
    assert [allocate(prefixlen=29)[0], allocate(prefixlen=28, cidr="10.64.0.0/28")[0]] == [400, 400]
    assert member.create_subnet(network, cidr="10.9.0.0/24") == (400, "NetworkSubnetPoolAffinityError")
    assert other.create_subnet(subnetpool_id=pool["id"]) == (404, "SubnetPoolNotFound")
    assert member.delete("subnetpool", pool) == (400, "SubnetPoolDeleteError")

    def change(verb, prefix):
        return member.send("PUT", f"subnetpools/{pool['id']}/{verb}_prefixes", {"prefixes": [prefix]})

    assert change("remove", "10.64.1.0/24") == (400, "IllegalSubnetPoolPrefixUpdate")
    assert change("remove", "10.64.0.0/24") == {"prefixes": ["10.64.1.0/24"]}
    assert change("add", "10.64.0.0/24") == {"prefixes": ["10.64.0.0/23"]}


def test_an_ip_version_has_one_default_pool(member, admin):
    default = {"name": "default", "prefixes": ["2001:db8::/48"], "is_default": True, "shared": True}
    assert member.create_subnet(use_default_subnetpool=True, ip_version=6)[0] == 400
    pool = admin.create("subnetpool", **default)
    assert admin.create("subnetpool", **default) == (400, "InvalidInput")
    assert member.create_subnet(use_default_subnetpool=True, ip_version=6)["subnetpool_id"] == pool["id"]
    assert member.create_subnet(use_default_subnetpool=True, subnetpool_id=pool["id"], ip_version=6)[0] == 400


def test_the_pools_of_a_scope_do_not_overlap_and_may_share_a_network(member, admin):
    scope = member.create("address_scope", name="scope", ip_version=4)

    def create_pool(prefix, **values):
        values = {"address_scope_id": scope["id"], "default_prefixlen": 24} | values
        return member.create("subnetpool", name="pool", prefixes=[prefix], **values)

    pools = [create_pool("10.64.0.0/16"), create_pool("10.65.0.0/16")]
    outside = create_pool("10.66.0.0/16", address_scope_id=None)
    assert create_pool("10.64.3.0/24") == (409, "AddressScopePrefixConflict")
    assert create_pool("2001:db8::/48", default_prefixlen=64)[0] == 400
    assert create_pool("10.67.0.0/16", address_scope_id=ABSENT) == (404, "AddressScopeNotFound")
    network = member.create("network")
    assert [member.create_subnet(network, subnetpool_id=pool["id"])["cidr"][:5] for pool in pools] == ["10.64", "10.65"]
    fields(member.show("network", network), {"ipv4_address_scope": scope["id"], "ipv6_address_scope": None})
    assert member.create_subnet(network, subnetpool_id=outside["id"]) == (400, "NetworkAddressScopeAffinityError")
    assert member.delete("address_scope", scope) == (409, "AddressScopeInUse")
    assert admin.update("address_scope", scope, shared=True)["shared"] is True
    assert admin.update("address_scope", scope, shared=False) == (400, "AddressScopeUpdateError")


def test_a_rule_refers_to_an_address_group(member, other):
    group = member.create("address_group", name="office", addresses=["192.0.2.7/24"])
    assert group["addresses"] == ["192.0.2.0/24"]

    def change(verb, address):
        return member.send("PUT", f"address-groups/{group['id']}/{verb}_addresses", {"addresses": [address]})

    assert change("add", "192.0.2.0/24") == (400, "AddressesAlreadyExist")
    assert change("remove", "10.0.0.0/8") == (404, "AddressesNotFound")
    change("add", "2001:db8::/64")
    assert change("remove", "192.0.2.0/24")["address_group"]["addresses"] == ["2001:db8::/64"]

    def create_rule(client, **values):
        values |= {"security_group_id": client.create("security_group", name="web")["id"], "direction": "ingress"}
        return client.create("security_group_rule", remote_address_group_id=group["id"], **values)

    assert create_rule(member)["remote_address_group_id"] == group["id"]
    assert create_rule(member, remote_ip_prefix="10.0.0.0/8")[0] == 400
    assert create_rule(other) == (404, "AddressGroupNotFound")
    assert member.delete("address_group", group) == (409, "AddressGroupInUse")


# -- RBAC ----------------------------------------------------------------------------------------------------------


def test_a_network_is_shared_with_one_project_while_that_has_ports_on_it(member, other):
    network = member.create("network")
    subnet = member.create_subnet(network, cidr="198.18.0.0/28")
    assert other.show("network", network) == (404, "NetworkNotFound")
    policy = member.grant("network", network, other.project)
    assert [client.show("network", network)["shared"] for client in (member, other)] == [False, True]
    assert other.send("GET", f"networks?id={network['id']}&shared=true&fields=shared") == {
        "networks": [{"shared": True}]
    }
    assert other.list_ids("network", f"id={network['id']}&shared=false") == []
    assert other.list_ids("subnet", f"network_id={network['id']}") == [subnet["id"]]
    assert other.update("network", network, name="mine")[0] == 403
    port = other.create("port", network_id=network["id"])
    assert member.delete("rbac_policy", policy) == (409, "RbacPolicyInUse")
    other.delete("port", port)
    assert member.delete("rbac_policy", policy) is None
    assert other.show("subnet", subnet) == (404, "SubnetNotFound")


def test_the_shared_flag_is_a_policy_for_all_projects(admin, member):
    network = admin.create("network", shared=True)
    (policy,) = admin.send("GET", f"rbac-policies?object_id={network['id']}")["rbac_policies"]
    fields(policy, {"object_type": "network", "action": "access_as_shared", "target_tenant": "*"})
    admin.update("rbac_policy", policy, target_tenant=member.project)
    assert [client.show("network", network)["shared"] for client in (admin, member)] == [False, True]
    everybody = admin.grant("network", network, "*")
    assert admin.show("network", network)["shared"] is True
    admin.update("network", network, shared=False)
    assert admin.show("rbac_policy", everybody) == (404, "RbacPolicyNotFound")


def test_a_network_is_external_for_the_projects_of_its_policies(admin, member, other):
    network = admin.create("network")
    admin.create_subnet(network, cidr="198.18.2.0/28")
    policy = admin.grant("network", network, member.project, EXTERNAL)
    fields(member.show("network", network), {"router:external": True, "shared": False})
    assert other.create("floatingip", floating_network_id=network["id"])[0] == 404
    assert member.create("port", network_id=network["id"])[0] == 403
    router = member.create("router", external_gateway_info={"network_id": network["id"]})
    assert admin.delete("rbac_policy", policy) == (409, "RbacPolicyInUse")
    assert admin.update("network", network, router__external=False) == (409, "ExternalNetworkInUse")
    member.delete("router", router)
    assert admin.delete("rbac_policy", policy) is None
    assert admin.show("network", network)["router:external"] is False


def test_a_pool_is_shared_only_together_with_its_scope(member, other):
    scope = member.create("address_scope", name="scope", ip_version=4)
    pool = member.create("subnetpool", name="pool", prefixes=["10.0.0.0/8"], address_scope_id=scope["id"])
    assert member.grant("subnetpool", pool, other.project) == (400, "InvalidInput")
    member.grant("address_scope", scope, other.project)
    policy = member.grant("subnetpool", pool, other.project)
    assert other.list_ids("address_scope", "name=scope") == [scope["id"]]
    assert other.create_subnet(subnetpool_id=pool["id"], prefixlen=24)["cidr"] == "10.0.0.0/24"
    assert member.delete("rbac_policy", policy) == (409, "RbacPolicyInUse")


def test_qos_policies_and_address_groups_are_shared_while_they_are_used(admin, member):
    qos, group = admin.create("policy", name="shared"), admin.create("address_group", name="shared")
    assert member.create("network", qos_policy_id=qos["id"]) == (404, "QosPolicyNotFound")
    policies = [admin.grant("qos_policy", qos, member.project), admin.grant("address_group", group, member.project)]
    assert member.create("network", qos_policy_id=qos["id"])["qos_policy_id"] == qos["id"]
    rule = {"security_group_id": member.create("security_group", name="web")["id"], "direction": "ingress"}
    assert member.create("security_group_rule", remote_address_group_id=group["id"], **rule)["direction"] == "ingress"
    assert [admin.delete("rbac_policy", policy) for policy in policies] == [(409, "RbacPolicyInUse")] * 2
