"""Bulk requests and cloud files take a number of calls that grows linearly with their size."""

import json

import pytest

from kilonova.all_in_one.cloud_file import networks
from kilonova.conf import cloud_file
from kilonova.embedded.network import topology
from kilonova.embedded.network.api_conventions import INTERNAL_ROLES, NetworkContext
from kilonova.embedded.network.security_groups import GROUP, RULE, delete_rule
from kilonova.embedded.resource import crud
from kilonova.embedded.resource.definition import Caller
from tests.http.network.conftest import get_error
from tests.query_cost import count_calls


def assert_linear(count, size=10):
    """Check that four times the size costs no more than four times the calls. The first run fills the caches."""
    _, small, large = count(2), count(size), count(4 * size)
    assert large < 4.1 * small


# -- pools ---------------------------------------------------------------------------------------------------------


def make_pool(client, prefix, **values):
    return client.make("subnetpool", name="p", prefixes=[prefix], default_prefixlen=24, **values)["id"]


def allocate(client, *requests):
    own = {"network_id": client.make("network")["id"], "ip_version": 4}
    return client.call("POST", "/subnets", {"subnets": [own | request for request in requests]})


@pytest.mark.parametrize("pools", ["one", "many"])
def test_subnets_from_pools_take_linear_time(demo, pools):
    def count(size):
        scope = {"address_scope_id": demo.make("address_scope", ip_version=4)["id"]}
        if pools == "one":
            ids = [make_pool(demo, "10.0.0.0/8", **scope)] * size
        else:
            ids = [make_pool(demo, f"10.{index}.0.0/16", **scope) for index in range(size)]
        statuses = []
        calls = count_calls(lambda: statuses.append(allocate(demo, *({"subnetpool_id": key} for key in ids))[0]))
        assert statuses == [201]
        return calls

    assert_linear(count)


def test_the_subnets_of_one_request_share_the_addresses_and_the_quota_of_their_pool(demo):
    pool = {"subnetpool_id": make_pool(demo, "10.0.0.0/16", default_quota=1024)}
    elsewhere = pool | {"network_id": demo.make("network")["id"], "cidr": "10.0.0.128/25"}
    assert get_error(allocate(demo, pool, elsewhere))[1] == "SubnetAllocationError"
    assert get_error(allocate(demo, *[pool] * 5))[1] == "SubnetPoolQuotaExceeded"
    made = allocate(demo, pool | {"cidr": "10.0.2.0/24"}, pool, pool)[1]["subnets"]
    assert [subnet["cidr"] for subnet in made] == ["10.0.2.0/24", "10.0.3.0/24", "10.0.0.0/24"]
    assert get_error(allocate(demo, pool, pool))[1] == "SubnetPoolQuotaExceeded"


def test_the_pools_of_one_request_must_be_of_one_address_scope(demo):
    scope = demo.make("address_scope", ip_version=4)["id"]
    first, second = ({"subnetpool_id": make_pool(demo, f"10.{n}.0.0/16", address_scope_id=scope)} for n in (1, 2))
    for last in ({"subnetpool_id": make_pool(demo, "10.3.0.0/16")}, {"cidr": "10.4.0.0/24"}):
        assert "Affinity" in get_error(allocate(demo, first, second, last))[1]


# -- routers -------------------------------------------------------------------------------------------------------


@pytest.fixture
def api(app, database):
    return NetworkContext(database, lambda events: None, topology.AUTO_CIDR)


def apply(api, **declared):
    """Apply a cloud file, and return the number of calls."""
    file = cloud_file.parse("cloud.yaml", json.dumps(declared))
    return count_calls(lambda: networks.apply(api, file, {"admin": "padmin", "demo": "pdemo"}))


def list_interfaces(client, name):
    (router,) = client.get(f"/routers?name={name}")["routers"]
    ports = client.get(f"/ports?device_id={router['id']}&device_owner=network:router_interface")["ports"]
    return sorted(len(port["fixed_ips"]) for port in ports)


@pytest.mark.parametrize("cidr", ["10.{}.0.0/24", "fd00:{}::/64"])
def test_a_router_gets_the_subnets_of_one_network_in_linear_time(api, demo, cidr):
    def count(size):
        calls = 0
        for number in (size, 2 * size):  # the second file adds to the interfaces of the first
            subnets = [{"cidr": cidr.format(index + 1)} for index in range(number)]
            calls += apply(api, networks=[{"name": f"n{size}", "gateway": "public", "subnets": subnets}])
        assert list_interfaces(demo, f"n{size}-router") == ([2 * size] if ":" in cidr else [1] * 2 * size)
        return calls

    assert_linear(count)


def declare_router(name, *cidrs):
    return {
        "networks": [{"name": f"{name}-{index}", "subnets": [{"cidr": cidr}]} for index, cidr in enumerate(cidrs)],
        "routers": [{"name": name, "gateway": "public", "subnets": [f"{name}-{n}-subnet" for n in range(len(cidrs))]}],
    }


def test_a_router_gets_the_subnets_of_many_networks_in_linear_time(api):
    assert_linear(lambda size: apply(api, **declare_router(f"r{size}", *(f"10.{n}.0.0/24" for n in range(size)))))


@pytest.mark.parametrize("last", ["10.5.0.0/24", "10.5.0.128/25", "10.4.0.0/14", "fd00::/48", "172.24.0.0/16"])
@pytest.mark.parametrize("connected", [False, True])
def test_the_subnets_of_a_router_must_not_overlap(api, last, connected):
    cidrs = ("10.9.0.0/24", "10.5.0.0/24", "fd00::/64", "10.1.0.0/24", "10.5.1.0/24")
    if connected:
        apply(api, **declare_router("r", *cidrs))
    with pytest.raises(cloud_file.CloudFileInvalid, match="overlaps with cidr"):
        apply(api, **declare_router("r", *cidrs, last))


# -- security group rules ------------------------------------------------------------------------------------------


def test_the_rules_of_a_cloud_file_take_linear_time(api):
    def count(size):
        rules = [{"protocol": "tcp", "port_range_min": n + 1, "port_range_max": n + 1} for n in range(size)]
        return apply(api, security_groups=[{"name": f"{name}{size}", "rules": rules} for name in "ab"])

    assert_linear(count)


def test_the_rules_of_one_request_must_be_for_one_group(demo):
    rules = [{"security_group_id": demo.make("security_group")["id"], "direction": "ingress"} for _ in range(2)]
    response = demo.call("POST", "/security-group-rules", {"security_group_rules": rules})
    assert get_error(response) == (400, "SecurityGroupNotSingleGroupRules")


def test_a_transaction_knows_no_rule_that_it_has_removed(api):
    caller = Caller(api, "pdemo", INTERNAL_ROLES)

    def work(c):
        group, remote = (crud.create_internal(c, caller, GROUP, {}) for _ in range(2))
        body = {"security_group_id": group["id"], "direction": "ingress", "remote_group_id": remote["id"]}
        delete_rule(c, caller, crud.create_internal(c, caller, RULE, body))
        crud.create_internal(c, caller, RULE, body)
        GROUP.delete(c, caller, remote)
        crud.create_internal(c, caller, GROUP, {}, key=remote["id"])
        crud.create_internal(c, caller, RULE, body)

    crud.commit(caller, work)
