"""Subnets, subnet pools and address scopes."""

from tests.differential.services.neutron.api import UNKNOWN, each, users


def _pools(*ranges):
    return {"allocation_pools": [{"start": f"10.1.0.{start}", "end": f"10.1.0.{end}"} for start, end in ranges]}


def _routes(*pairs):
    return {"host_routes": [{"destination": destination, "nexthop": hop} for destination, hop in pairs]}


def case_cidrs(run):
    (member,) = users(run, "member")
    network, _ = member.network("10.9.0.")
    v4 = {"network_id": network.id, "ip_version": 4}
    special = ("0.0.0.0/0", "0.0.0.0/24", "127.0.0.0/24", "224.0.0.0/24", "10.1.0.0/31", "10.1.0.0/32", "10.1.0.0/30")
    member.probe("subnet", *each("cidr", *special), **v4)
    member.probe("subnet", *each("cidr", *special[1:-1]), enable_dhcp=False, gateway_ip=None, **v4)
    invalid = ("10.1.0.5/24", "10.1.0.0", "10.1.0.0/33", "10.1.0.0/255.255.255.0", "fd00::/64", "10.9.0.0/16", "", None)
    member.probe(
        "subnet", *each("cidr", *invalid), {}, {"prefixlen": 24}, {"cidr": "10.1.0.0/24", "prefixlen": 24}, **v4
    )
    member.probe("subnet", *each("ip_version", "4", 5, None), {}, network_id=network.id, cidr="10.1.0.0/24")
    member.probe("subnet", *each("network_id", UNKNOWN, "x", None), {}, ip_version=4, cidr="10.1.0.0/24")
    v6 = ("fd00:1::/64", "FD00:0001::/120", "fd00:1::/127", "::/64", "ff02::/64")
    member.probe("subnet", *each("cidr", *v6), network_id=network.id, ip_version=6)


def case_addresses(run):
    (member,) = users(run, "member")
    own = {"network_id": member.unrecorded.make("network").id, "ip_version": 4, "cidr": "10.1.0.0/24"}
    gateways = (None, "", "10.1.0.0", "10.1.0.255", "10.1.0.100", "10.2.0.1", "fd00::1", "10.1.0.1/24", "x")
    member.probe("subnet", *each("gateway_ip", *gateways), **own)
    ranges = (
        [(5, 5)],
        [(6, 5)],
        [(0, 5)],
        [(5, 255)],
        [(1, 5)],
        [(2, 5), (5, 9)],
        [(2, 5), (2, 5)],
        [(7, 9), (2, 5)],
        [],
    )
    member.probe("subnet", *(_pools(*pools) for pools in ranges), **own)
    other = ([{"start": "10.1.0.2"}], [{"start": "fd00::2", "end": "fd00::5"}], None, "x")
    member.probe("subnet", *each("allocation_pools", *other), **own)
    servers = (["1.1.1.2", "1.1.1.1"], ["1.1.1.1"] * 2, ["fd00::1"], ["a.org"], [f"1.1.1.{n}" for n in range(6)], None)
    member.probe("subnet", *each("dns_nameservers", *servers), **own)
    route = ("10.5.0.0/24", "10.1.0.5")
    routes = (
        [route],
        [route] * 2,
        [("10.5.0.5/24", "10.7.0.5")],
        [("fd00::/64", "10.1.0.5")],
        [("10.5.0.0/24", "fd00::1")],
    )
    many = [(f"10.5.{n}.0/24", "10.1.0.5") for n in range(21)]
    member.probe("subnet", *(_routes(*pairs) for pairs in (*routes, [("10.5.0.5", "10.1.0.5")], many)), **own)


def case_ipv6_modes(run):
    (member,) = users(run, "member")
    network = member.unrecorded.make("network")
    own = {"network_id": network.id, "ip_version": 6, "cidr": "fd00:1::/64"}
    modes = ("slaac", "dhcpv6-stateful", "dhcpv6-stateless")
    member.probe("subnet", *each("ipv6_ra_mode", *modes, "x", None), *each("ipv6_address_mode", *modes), **own)
    member.probe("subnet", {"ipv6_address_mode": modes[1]}, {"enable_dhcp": False}, ipv6_ra_mode="slaac", **own)
    member.probe(
        "subnet", *each("ipv6_ra_mode", *modes), *each("ipv6_address_mode", *modes), **own | {"cidr": "fd00::/80"}
    )
    member.probe("subnet", *each("gateway_ip", "fe80::1", "fd00:1::", "fd00:1::5", "fd00:2::1"), **own)
    member.probe("subnet", network_id=network.id, ip_version=4, cidr="10.1.0.0/24", ipv6_ra_mode="slaac")
    member.put(member.slaac_subnet(network), {"enable_dhcp": False}, {"ipv6_ra_mode": "slaac"}, {"name": "a"})


def case_update(run):
    member, admin = users(run, "member", "admin")
    network, subnet = member.network()
    member.put(subnet, {"cidr": "10.1.0.0/23"}, {"ip_version": 4}, {"network_id": network.id}, {"subnetpool_id": None})
    member.put(subnet, *each("gateway_ip", "10.1.0.50", "10.1.0.255", "10.2.0.1", None, "10.1.0.1"))
    member.put(subnet, _pools((1, 99)), _pools((10, 255)), _pools((10, 50), (50, 99)), {"allocation_pools": None})
    member.put(subnet, _pools(), _pools((10, 99)), {"enable_dhcp": False}, {"enable_dhcp": True})
    member.put(subnet, *each("dns_nameservers", ["1.1.1.2", "1.1.1.1"], ["fd00::1"], None))
    member.put(subnet, _routes(("fd00::/64", "fd00::1")), _routes(("0.0.0.0/0", "10.1.0.5")), {"host_routes": None})
    member.put(subnet, service_types=["compute:nova"])
    admin.put(subnet, *each("service_types", ["compute:nova"], ["nope:x"], "x", []))
    port = member.make("port", network_id=network.id, fixed_ips=[{"ip_address": "10.1.0.1"}])
    member.put(subnet, gateway_ip="10.1.0.200")
    member.delete(subnet, port, subnet)
    tiny = member.make(
        "subnet", network_id=network.id, ip_version=4, cidr="10.3.0.0/31", enable_dhcp=False, gateway_ip=None
    )
    member.put(tiny, enable_dhcp=True)


def case_access(run):
    member, reader, other, admin = users(run, "member", "reader", "other", "admin")
    network, subnet = member.network()
    new = {"network_id": network.id, "ip_version": 4, "cidr": "10.2.0.0/24"}
    member.probe("subnet", {"service_types": ["compute:nova"]}, {"project_id": run.other_project}, **new)
    for shared in (False, True):
        admin.unrecorded.put(network, shared=shared)
        for user in (reader, other):
            user.get(subnet)
            user.probe("subnet", **new)
            user.put(subnet, name="a")
            user.delete(subnet)
    member.list(
        "subnet",
        *(
            f"network_id={network.id}&fields=id&{query}"
            for query in ("shared=true", "cidr=10.1.0.0/24", "ip_version=6", "router:external=false")
        ),
    )
    foreign = admin.subnet(network, "10.3.0.", project_id=run.other_project)
    member.put(foreign, name="a")
    member.delete(foreign)


def case_pool_fields(run):
    member, admin = users(run, "member", "admin")
    prefixes = (
        [],
        None,
        ["10.0.0.0/16", "fd00::/48"],
        ["10.0.0.0/17", "10.0.128.0/17"],
        ["10.0.0.5/16"],
        ["10.0.0.5"],
        ["x"],
    )
    member.probe("subnetpool", *each("prefixes", *prefixes, ["10.0.0.0/16"] * 2, ["fd00::/48"]), {}, name="a")
    own = {"name": "a", "prefixes": ["10.0.0.0/16"]}
    member.probe("subnetpool", {"prefixes": own["prefixes"]}, own | {"name": ""}, own | {"ip_version": 4})
    lengths = (
        *each("min_prefixlen", "24", 33, -1, None),
        *each("max_prefixlen", 7, 33),
        *each("default_prefixlen", 7, 33),
    )
    member.probe(
        "subnetpool", *lengths, *each("default_quota", 0, -1, "5", None), {"shared": True}, {"is_default": True}, **own
    )
    pool = member.make("subnetpool", **own)
    member.put(pool, *each("prefixes", ["10.1.0.0/16"], ["10.0.0.0/15"], ["10.0.0.0/15", "fd00::/48"], []))
    member.put(
        pool, {"min_prefixlen": 20}, {"min_prefixlen": 20, "default_prefixlen": 24}, {"max_prefixlen": 22}, {"name": ""}
    )
    admin.put(pool, {"shared": True}, {"is_default": True})
    admin.probe("subnetpool", is_default=True, **own)
    member.act(pool, "add_prefixes", *each("prefixes", ["10.2.0.0/16"], ["fd00::/48"], ["x"]), {})
    member.act(pool, "remove_prefixes", *each("prefixes", ["10.2.0.0/17"], ["10.9.0.0/16"]))


def case_pool_allocation(run):
    member, other = users(run, "member", "other")
    pool = member.make("subnetpool", name="a", prefixes=["10.0.0.0/23"], min_prefixlen=24, max_prefixlen=28)
    network, second = (member.unrecorded.make("network") for _ in range(2))
    own = {"network_id": network.id, "ip_version": 4, "subnetpool_id": pool.id}
    member.probe(
        "subnet",
        *each("prefixlen", 23, 29, "26"),
        *each("cidr", "10.5.0.0/24", "10.0.1.0/25"),
        {"ip_version": 6},
        **own,
    )
    member.probe(
        "subnet",
        {"gateway_ip": None},
        _pools((2, 5)),
        {"subnetpool_id": UNKNOWN},
        {"use_default_subnetpool": True},
        **own,
    )
    member.probe("subnet", network_id=network.id, ip_version=4, use_default_subnetpool=True)
    other.probe("subnet", **own | {"network_id": other.unrecorded.make("network").id})
    subnet = member.make("subnet", **own)
    member.probe("subnet", network_id=network.id, ip_version=4, cidr="10.7.0.0/24")
    member.probe("subnet", **own | {"network_id": second.id, "cidr": "10.0.0.0/25"})
    member.put(pool, default_quota=300)
    member.probe("subnet", {}, {"prefixlen": 27}, **own)
    member.put(pool, default_quota=0)
    member.make("subnet", **own)
    member.probe("subnet", **own)
    another = member.make("subnetpool", name="b", prefixes=["10.8.0.0/16"], default_prefixlen=24)
    member.probe("subnet", **own | {"subnetpool_id": another.id})
    member.act(pool, "remove_prefixes", {"prefixes": ["10.0.0.0/25"]})
    member.delete(pool, subnet)


def case_address_scopes(run):
    member, other, admin = users(run, "member", "other", "admin")
    member.probe(
        "address_scope",
        {},
        *each("ip_version", 5, "6"),
        {"ip_version": 4, "shared": True},
        {"ip_version": 4, "description": ""},
    )
    scope, second = (member.make("address_scope", name=name, ip_version=4) for name in "ab")
    own = {"name": "a", "prefixes": ["10.0.0.0/16"], "default_prefixlen": 24, "address_scope_id": scope.id}
    other.probe("subnetpool", **own)
    pool = member.make("subnetpool", **own)
    member.probe(
        "subnetpool", {}, {"prefixes": ["fd00::/48"], "default_prefixlen": 64}, {"address_scope_id": UNKNOWN}, **own
    )
    another = member.make("subnetpool", **own | {"prefixes": ["10.1.0.0/16"]})
    member.act(another, "add_prefixes", {"prefixes": ["10.0.5.0/24"]})
    network = member.unrecorded.make("network", mtu=1400)
    for source in (pool, another):
        member.make("subnet", network_id=network.id, ip_version=4, subnetpool_id=source.id)
    member.get(network)
    member.put(another, *each("address_scope_id", second.id, None))
    member.probe("subnet", network_id=network.id, ip_version=4, cidr="10.7.0.0/24")
    member.put(scope, {"ip_version": 6}, {"shared": True}, {"name": "c"})
    admin.put(scope, {"shared": True}, {"shared": False})
    other.probe("subnetpool", **own | {"prefixes": ["10.2.0.0/16"]})
    other.put(scope, name="d")
    member.delete(scope, second)
