"""Ports: addresses, port security, options and bindings."""

from tests.differential.services.neutron.api import UNKNOWN, each, users

MAC, OTHER_MAC = "02:00:00:00:00:01", "02:00:00:00:00:02"
HOST, VNIC, PROFILE = "binding:host_id", "binding:vnic_type", "binding:profile"


def _at(*addresses):
    return {"fixed_ips": [{"ip_address": address} for address in addresses]}


def _in(*subnets):
    return {"fixed_ips": [{"subnet_id": subnet.id} for subnet in subnets]}


def case_fixed_ips(run):
    (member,) = users(run, "member")
    (network, subnet), (_, foreign) = member.network(), member.network("10.2.0.")
    port = member.make("port", network_id=network.id, **_at("10.1.0.200"))
    addresses = (
        "10.1.0.200",
        "10.1.0.0",
        "10.1.0.255",
        "10.1.0.1",
        "10.2.0.5",
        "fd00::1",
        "x",
        "10.1.0.5/32",
        "010.1.0.5",
    )
    member.probe("port", {}, *map(_at, addresses), _at("10.1.0.5", "10.1.0.5"), network_id=network.id)
    odd = (
        [],
        None,
        [{}],
        [{"subnet_id": UNKNOWN}],
        [{"subnet_id": subnet.id, "ip_address": "10.2.0.5"}],
        [{"nope": 1}],
        "x",
    )
    member.probe("port", *each("fixed_ips", *odd), _in(foreign), _in(subnet, subnet), network_id=network.id)
    member.probe("port", {}, {"network_id": UNKNOWN})
    member.put(port, _at("10.1.0.200", "10.1.0.201"), _at("10.2.0.5"), _in(foreign), _at("10.1.0.201"), _in(subnet))
    member.put(port, {"fixed_ips": None}, {"fixed_ips": []}, _at("10.1.0.202"), {"network_id": network.id})
    filters = ("ip_address=10.1.0.202", "ip_address_substr=1.0.20", f"subnet_id={foreign.id}", "nope=1")
    member.list("port", *(f"fields=id&device_owner=&fixed_ips={query}" for query in filters))


def case_exhaustion(run):
    member, admin = users(run, "member", "admin")
    network = member.unrecorded.make("network")
    member.probe("port", network_id=network.id)
    pools = [{"start": "10.1.0.200", "end": "10.1.0.200"}]
    subnet = member.subnet(network, allocation_pools=pools, enable_dhcp=False)
    member.make("port", network_id=network.id)
    member.probe("port", {}, _in(subnet), _at("10.1.0.201"), network_id=network.id)
    admin.put(subnet, service_types=["compute:nova"])
    member.probe("port", {}, network_id=network.id)
    member.delete(network)


def case_slaac(run):
    member, admin = users(run, "member", "admin")
    network, v4 = member.network()
    early = member.make("port", network_id=network.id, mac_address=OTHER_MAC, **_at("10.1.0.201"))
    bare = member.make("port", network_id=network.id, fixed_ips=[])
    slaac = member.slaac_subnet(network)
    member.get(early, bare)
    own = {"network_id": network.id, "mac_address": MAC}
    variants = (
        {},
        _at("10.1.0.200"),
        _in(v4),
        _in(slaac),
        _at("fd00:1::5"),
        _at("fd00:1::ff:fe00:1"),
        {"fixed_ips": []},
    )
    member.probe("port", *variants, _at("10.1.0.200") | {"device_owner": "compute:nova"}, **own)
    member.probe("port", _at("10.1.0.200") | {"device_owner": "network:router_interface"}, **own)
    port = member.make("port", **own, **_at("10.1.0.200"))
    member.put(port, _at("10.1.0.202"), _in(v4, slaac), _at("10.1.0.202", "fd00:1::5"), {"fixed_ips": []}, _in(slaac))
    admin.put(port, mac_address="02:00:00:00:00:03")
    stateless = member.slaac_subnet(network, "fd00:2::", "dhcpv6-stateless")
    member.subnet(network, "fd00:3::", ipv6_address_mode="dhcpv6-stateful")
    member.probe("port", {}, _at("10.1.0.203"), network_id=network.id)
    member.delete(slaac, stateless)
    member.get(early, port)


def case_fields(run):
    member, manager = users(run, "member", "manager")
    network, _ = member.network()
    port = member.make("port", network_id=network.id, mac_address=MAC)
    macs = (
        MAC,
        "02-00-00-00-00-0A",
        "0200.0000.000b",
        "01:00:00:00:00:01",
        "00:00:00:00:00:00",
        "ff:ff:ff:ff:ff:ff",
        "x",
        None,
    )
    member.probe("port", *each("mac_address", *macs), network_id=network.id)
    member.put(port, {"mac_address": OTHER_MAC}, {"status": "ACTIVE"}, {"device_id": None}, {"device_owner": "x" * 256})
    manager.put(port, {"mac_address": OTHER_MAC}, {"mac_address": None})
    member.put(port, *each("dns_name", "A-1", "a.b", "a_b", "-a", "a.example.org.", "1", "x" * 64, None, ""))
    member.put(port, *each("dns_domain", "example.org.", "example.org"), *each(VNIC, "direct", "nope", "normal"))
    option = {"opt_name": "bootfile-name", "opt_value": "a"}
    options = (
        [option], [option | {"opt_value": "b"}], [option | {"ip_version": 6}], [option | {"ip_version": 5}],
        [option | {"opt_value": None}], [option | {"opt_value": ""}], [option | {"opt_name": ""}], [{"opt_name": "a"}],
        [option | {"opt_value": "a\nb"}], [option | {"opt_name": "router", "opt_value": ""}], [option | {"nope": 1}],
        [option] * 2, [], None,
    )  # fmt: skip
    member.put(port, *each("extra_dhcp_opts", *options))
    member.probe("port", *each("extra_dhcp_opts", [option | {"opt_value": None}], [option] * 2), network_id=network.id)


def case_security(run):
    member, other = users(run, "member", "other")
    network, _ = member.network()
    group, stateless = (member.unrecorded.make("security_group", stateful=flag) for flag in (True, False))
    groups = ([group.id], [group.id] * 2, [], None, [UNKNOWN], ["default"], [group.id, stateless.id])
    pair, off = {"ip_address": "10.5.0.5"}, {"port_security_enabled": False}
    member.probe(
        "port", *each("security_groups", *groups, [other.unrecorded.make("security_group").id]), network_id=network.id
    )
    member.probe(
        "port", {}, {"security_groups": [group.id]}, {"allowed_address_pairs": [pair]}, network_id=network.id, **off
    )
    member.probe("port", network_id=network.id, fixed_ips=[], security_groups=[group.id])
    port = member.make("port", network_id=network.id, security_groups=[group.id], mac_address=MAC)
    member.put(port, off, {"security_groups": [group.id, stateless.id]})
    member.put(group, stateful=False)
    member.delete(group)
    pairs = (
        [pair], [pair] * 2, [pair, pair | {"mac_address": MAC}], [{"ip_address": "10.5.0.5/24"}], [{"ip_address": "x"}],
        [{"ip_address": "0.0.0.0/0"}], [{"ip_address": "224.0.0.5"}], [{"ip_address": "FD00::5"}],
        [{"mac_address": MAC}], [pair | {"mac_address": "01:00:5e:00:00:12"}], [pair | {"mac_address": "x"}],
        [pair | {"nope": 1}], [{"ip_address": f"10.5.0.{n}"} for n in range(100, 111)], None, [pair],
    )  # fmt: skip
    member.put(port, *each("allowed_address_pairs", *pairs))
    member.put(port, off | {"security_groups": []}, off | {"security_groups": [], "allowed_address_pairs": []})
    member.put(
        port, {"security_groups": [group.id]}, {"allowed_address_pairs": [pair]}, {"port_security_enabled": True}
    )
    member.put(network, off)
    member.probe("port", {}, {"security_groups": [group.id]}, {"port_security_enabled": True}, network_id=network.id)


def case_on_a_shared_network(run):
    owner, other, admin = users(run, "member", "other", "admin")
    network, subnet = owner.network()
    other.probe("port", network_id=network.id)
    admin.unrecorded.put(network, shared=True)
    variants = (
        _at("10.1.0.200"), _in(subnet), {"mac_address": MAC}, *each("port_security_enabled", False, True),
        {"allowed_address_pairs": [{"ip_address": "10.5.0.5"}]}, {"allowed_address_pairs": []},
        {"device_owner": "network:dhcp"}, {"device_owner": "compute:nova"}, {"fixed_ips": []},
    )  # fmt: skip
    other.probe("port", *variants, network_id=network.id)
    port = other.make("port", network_id=network.id)
    other.put(port, *variants, {"device_owner": ""})
    owner.get(port)
    owner.put(port, name="a")
    owner.delete(port)


def case_device_owners(run):
    member, reader, other, admin = users(run, "member", "reader", "other", "admin")
    network, _ = member.network()
    foreign = other.unrecorded.make("router")
    member.probe("port", *each("device_owner", "network:dhcp", "network:x", "compute:nova"), network_id=network.id)
    member.probe("port", device_owner="network:router_interface", device_id=foreign.id, network_id=network.id)
    reader.probe("port", network_id=network.id)
    port = member.make("port", network_id=network.id, device_owner="compute:nova", device_id="a")
    reader.delete(port)
    member.delete(port, network)
    admin.put(port, device_owner="network:dhcp")
    admin.delete(port)
    dhcp = admin.make("port", network_id=network.id, device_owner="network:dhcp")
    admin.put(dhcp, mac_address=MAC)
    member.delete(network)
    admin.get(dhcp)


def case_bindings(run):
    member, admin, service = users(run, "member", "admin", "service")
    network, _ = member.network()
    port = member.make("port", network_id=network.id, device_owner="compute:nova", device_id="a")
    for user in (member, admin):
        user.put(port, {PROFILE: {"a": 1}})
    member.put(port, {HOST: "host1"})
    service.put(port, *each(PROFILE, {"a": 1}, {"a": "x" * 4096}, "x", None), {HOST: "host1"})
    service.put(port, {VNIC: "direct"}, {"mac_address": MAC})
    bindings = f"{port.path}/bindings"
    for user in (run.member, run.admin):
        user.post(bindings, {"binding": {"host": "host2"}})
    for binding in ({"host": "host2"}, {"host": "host2"}, {"host": "host1"}, {}, {"host": "x", "vnic_type": "nope"}):
        run.service.post(bindings, {"binding": binding})
    run.member.get(bindings)
    run.service.get(bindings)
    for host in ("host1", "nope", "host2"):
        run.service.put(f"{bindings}/{host}/activate")
    for host in ("host1", "nope"):
        run.service.get(f"{bindings}/{host}")
        run.service.delete(f"{bindings}/{host}")
    service.put(port, {HOST: None, "device_owner": ""})
    run.service.post(bindings, {"binding": {"host": "host2"}})
