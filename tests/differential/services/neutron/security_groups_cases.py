"""Security groups, their rules, and address groups."""

from tests.differential.services.neutron.api import UNKNOWN, Resource, each, users

RULE = "security_group_rule"


def _ports(protocol, low, high):
    return {"protocol": protocol, "port_range_min": low, "port_range_max": high}


def case_groups(run):
    member, reader, other, admin = users(run, "member", "reader", "other", "admin")
    (found,) = run.member.get(f"/security-groups?project_id={run.project}").body["security_groups"]
    default = Resource("security_group", f"/security-groups/{run.name(found['id'], 'default')}", found)
    member.probe("security_group", *each("name", "default", "Default", None), {"shared": True}, {"stateful": None})
    group = member.make("security_group", name="a")
    member.put(group, *each("name", "default", "DEFAULT", "b"), {"stateful": False}, {"security_group_rules": []})
    member.put(default, *each("name", "a", "default"), {"description": "a"})
    for user in (reader, other):
        user.put(group, name="c")
        user.delete(group)
        user.probe(RULE, security_group_id=group.id, direction="ingress")
    member.delete(default)
    admin.delete(default)
    member.list("security_group", f"project_id={run.project}&fields=name")
    run.admin.unrecorded.put(f"/quotas/{run.project}", {"quota": {RULE: 7}})
    member.probe("security_group")


def case_protocols(run):
    (member,) = users(run, "member")
    own = {"security_group_id": member.unrecorded.make("security_group").id, "direction": "ingress"}
    protocols = (
        "TCP",
        6,
        "6",
        "0",
        0,
        255,
        256,
        -1,
        "any",
        "",
        "nope",
        "ip",
        "hopopt",
        "icmpv6",
        "ipv6-frag",
        "43",
        "vrrp",
        True,
    )
    member.probe(RULE, *each("protocol", *protocols), **own)
    member.probe(RULE, *each("protocol", "icmp", "icmpv6", "1", "58"), ethertype="ipv6", **own)
    ranges = ((1, 65535), ("22", "22"), (0, 0), (0, 5), (6, 5), (5, None), (None, 5), (1, 65536), (-1, -1), ("x", "x"))
    member.probe(RULE, *(_ports("tcp", *pair) for pair in ranges), **own)
    codes = ((0, 0), (8, None), (None, 0), (256, None), (8, 256), (9, 1))
    member.probe(RULE, *(_ports("icmp", *pair) for pair in codes), **own)
    member.probe(RULE, *(_ports(name, 5, 5) for name in (None, "gre", "sctp", "17")), _ports("sctp", 0, 5), **own)
    member.probe(RULE, *each("direction", "INGRESS", None), *each("ethertype", "nope", None, 4), {"name": "a"}, **own)
    member.probe(RULE, {"direction": "ingress"}, own | {"security_group_id": UNKNOWN}, own | {"security_group_id": "x"})


def case_remotes(run):
    member, other = users(run, "member", "other")
    group, peer = (member.unrecorded.make("security_group") for _ in range(2))
    own = {"security_group_id": group.id, "direction": "ingress"}
    prefixes = ("10.5.0.5/24", "10.5.0.5", "::/0", "", "x", "10.5.0.0/33", None)
    member.probe(RULE, *each("remote_ip_prefix", *prefixes), {"remote_address_group_id": UNKNOWN}, **own)
    member.probe(RULE, *each("remote_group_id", UNKNOWN, "x", other.unrecorded.make("security_group").id), **own)
    member.probe(RULE, remote_group_id=peer.id, remote_ip_prefix="10.5.0.0/24", **own)
    rule = member.make(RULE, **own, **_ports("tcp", None, None))
    repeated = ({"protocol": "6"}, {"remote_ip_prefix": "0.0.0.0/0"}, {"description": "a"}, _ports("tcp", 1, 65535))
    member.probe(RULE, *repeated, protocol="tcp", **own)
    member.put(rule, description="a")
    run.member.put(f"{rule.path}/tags", {"tags": ["a"]})
    member.get(rule)
    udp = own | {"protocol": "udp"}
    for rules in ([udp, udp], [udp, udp | {"security_group_id": peer.id}], [udp, own | {"protocol": "gre"}]):
        run.member.post("/security-group-rules", {f"{RULE}s": rules})
    referring = member.make(RULE, remote_group_id=peer.id, **own)
    member.delete(peer)
    member.get(referring)
    other.get(rule)
    other.delete(rule)
    member.list(
        RULE, f"security_group_id={group.id}&protocol=udp&fields=id", f"security_group_id={group.id}&fields=ethertype"
    )


def case_address_groups(run):
    member, other = users(run, "member", "other")
    addresses = (["10.5.0.5/24"], ["10.5.0.5"], ["10.5.0.0/24"] * 2, ["FD00::/64"], ["x"], None, "x")
    member.probe("address_group", {}, *each("addresses", *addresses))
    group = member.make("address_group", name="a", addresses=["10.5.0.0/24"])
    member.put(group, {"name": "b"}, {"addresses": []})
    member.act(group, "add_addresses", *each("addresses", ["10.6.0.0/24"], ["10.5.0.5/24"], ["x"], []), {})
    member.act(group, "remove_addresses", *each("addresses", ["10.7.0.0/24"], ["10.6.0.0/24"]))
    other.act(group, "add_addresses", {"addresses": ["10.8.0.0/24"]})
    own = {"direction": "ingress", "remote_address_group_id": group.id}
    other.probe(RULE, security_group_id=other.unrecorded.make("security_group").id, **own)
    rule = member.make(RULE, security_group_id=member.unrecorded.make("security_group").id, **own)
    member.delete(group, rule, group)
