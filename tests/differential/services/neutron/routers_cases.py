"""Routers and floating IPs."""

from tests.differential.services.neutron.api import EXTERNAL, UNKNOWN, each, users

ADD, REMOVE, GATEWAY = "add_router_interface", "remove_router_interface", "external_gateway_info"


def _routes(*pairs):
    return {"routes": [{"destination": destination, "nexthop": hop} for destination, hop in pairs]}


def _connect(member, public, subnet):
    router = member.unrecorded.make("router", **{GATEWAY: {"network_id": public.id}})
    member.unrecorded.act(router, ADD, {"subnet_id": subnet.id})
    return router


def case_gateways(run):
    member, admin = users(run, "other", "admin")
    (public, public_subnet), (private, _) = admin.network("10.200.0.", **EXTERNAL), member.network()
    on_public = {"network_id": public.id}
    member.probe("router", {}, {"ha": False}, {"distributed": True}, _routes(), {"availability_zone_hints": ["nope"]})
    router = member.make("router", **{GATEWAY: on_public})
    invalid = ({"network_id": private.id}, {"network_id": UNKNOWN}, {"enable_snat": True}, "x", on_public | {"nope": 1})
    restricted = (*each("enable_snat", False, True), {"external_fixed_ips": [{"subnet_id": public_subnet.id}]})
    member.put(router, *each(GATEWAY, *invalid, *(on_public | one for one in restricted), {}, on_public, None))
    addresses = ("10.200.0.1", "10.9.0.5", "10.200.0.200", "10.200.0.201")
    fixed = (on_public | {"external_fixed_ips": [{"ip_address": address}]} for address in addresses)
    admin.put(router, *each(GATEWAY, *fixed, on_public | {"enable_snat": False}, on_public))
    (port,) = run.admin.get(f"/ports?device_id={router.id}&fields=id&fields=device_owner&fields=project_id").body[
        "ports"
    ]
    run.admin.delete(f"/ports/{port['id']}")
    _, overlapping = member.network("10.200.0.")
    member.act(router, ADD, {"subnet_id": overlapping.id})
    member.put(router, {GATEWAY: None})
    member.act(router, ADD, {"subnet_id": overlapping.id})
    member.put(router, {GATEWAY: on_public})
    empty = admin.unrecorded.make("network", **EXTERNAL)
    member.probe("router", {GATEWAY: {"network_id": empty.id}})


def case_interfaces(run):
    member, reader, other = users(run, "member", "reader", "other")
    (network, subnet), (_, same_range) = member.network(), member.network()
    no_gateway = member.unrecorded.subnet(network, "10.2.0.", gateway_ip=None)
    router, second = (member.unrecorded.make("router") for _ in range(2))
    own = {"subnet_id": subnet.id}
    member.act(
        router,
        ADD,
        {},
        *each("subnet_id", UNKNOWN, "x", no_gateway.id),
        {"port_id": UNKNOWN},
        own | {"port_id": UNKNOWN},
    )
    for user in (reader, other):
        user.act(router, ADD, own)
    member.act(router, ADD, own, own, {"subnet_id": same_range.id})
    member.act(second, ADD, own)
    (port,) = run.member.get(f"/ports?device_id={router.id}&fields=id&fields=fixed_ips&fields=device_owner").body[
        "ports"
    ]
    run.member.delete(f"/ports/{port['id']}")
    member.put(subnet, *each("gateway_ip", "10.1.0.200", None))
    member.delete(subnet, network, router)
    mismatch = {"port_id": port["id"], "subnet_id": no_gateway.id}
    member.act(
        router,
        REMOVE,
        {},
        {"subnet_id": no_gateway.id},
        {"subnet_id": UNKNOWN},
        {"port_id": UNKNOWN},
        mismatch,
        own,
        own,
    )
    member.delete(router)


def case_interfaces_by_port(run):
    (member,) = users(run, "member")
    network, subnet = member.network()
    second, router = member.unrecorded.subnet(network, "10.2.0."), member.unrecorded.make("router")
    for fields in (
        {"fixed_ips": []},
        {"device_id": "a"},
        {"fixed_ips": [{"subnet_id": subnet.id}, {"subnet_id": second.id}]},
        {"fixed_ips": [{"subnet_id": subnet.id}]},
    ):
        port = member.unrecorded.make("port", network_id=network.id, **fields)
        member.act(router, ADD, {"port_id": port.id})
    member.client.get(f"{port.path}?fields=device_id&fields=device_owner&fields=security_groups")
    member.act(router, ADD, {"port_id": port.id}, {"subnet_id": subnet.id})
    member.act(router, REMOVE, {"port_id": port.id})
    member.get(port)


def case_ipv6_interfaces(run):
    (member,) = users(run, "member")
    network, v4 = member.network()
    router = member.unrecorded.make("router")
    first, second = (member.unrecorded.slaac_subnet(network, prefix) for prefix in ("fd00:1::", "fd00:2::"))
    no_ra = member.make("subnet", network_id=network.id, ip_version=6, cidr="fd00:3::/64", ipv6_address_mode="slaac")
    member.act(router, ADD, *each("subnet_id", no_ra.id, v4.id, first.id, second.id))
    ports = f"device_id={router.id}&fields=fixed_ips"
    member.list("port", ports)
    port = member.unrecorded.make("port", network_id=network.id, fixed_ips=[{"subnet_id": no_ra.id}])
    member.act(router, ADD, {"port_id": port.id})
    member.delete(first)
    member.act(router, REMOVE, {"subnet_id": first.id})
    member.list("port", ports)


def case_interfaces_on_a_shared_network(run):
    other, admin = users(run, "other", "admin")
    (network, subnet), (_, public_subnet) = admin.network(shared=True), admin.network("10.200.0.", **EXTERNAL)
    router = other.unrecorded.make("router")
    other.act(router, ADD, {"subnet_id": public_subnet.id}, {"subnet_id": subnet.id})
    other.unrecorded.act(router, REMOVE, {"subnet_id": subnet.id})
    other.act(router, ADD, {"port_id": other.unrecorded.make("port", network_id=network.id).id})
    granted, granted_subnet = admin.network("10.3.0.")
    admin.unrecorded.share(granted, run.other_project)
    other.act(router, ADD, {"subnet_id": granted_subnet.id})
    run.delete_later(router.path)


def case_routes(run):
    (member,) = users(run, "member")
    (_, subnet), router = member.network(), member.unrecorded.make("router")
    route, another = ("10.5.0.0/24", "10.1.0.5"), ("10.6.0.0/24", "10.1.0.5")
    member.put(router, _routes(route))
    member.unrecorded.act(router, ADD, {"subnet_id": subnet.id})
    invalid = (("10.5.0.0/24", "10.1.0.1"), ("10.5.0.5/24", "10.1.0.5"), ("10.5.0.5", "10.1.0.5"), ("x", "10.1.0.5"))
    many = [(f"10.5.{n}.0/24", "10.1.0.5") for n in range(31)]
    member.put(router, *map(_routes, invalid), _routes(route, route), _routes(*many), {"routes": None}, _routes(route))
    member.act(router, "add_extraroutes", *each("router", _routes(route, another), _routes(invalid[0]), {}))
    member.act(router, REMOVE, {"subnet_id": subnet.id})
    member.act(router, "remove_extraroutes", *each("router", _routes(route), _routes(route, another)))
    member.act(router, REMOVE, {"subnet_id": subnet.id})


def case_floating_ip_fields(run):
    member, manager, admin = users(run, "member", "manager", "admin")
    (public, subnet), (private, private_subnet) = admin.network("10.200.0.", **EXTERNAL), member.network()
    empty = admin.unrecorded.make("network", **EXTERNAL)
    member.probe("floatingip", {}, *each("floating_network_id", private.id, UNKNOWN, empty.id))
    own = {"floating_network_id": public.id}
    member.probe("floatingip", *each("subnet_id", subnet.id, private_subnet.id, UNKNOWN), {"port_id": UNKNOWN}, **own)
    member.probe(
        "floatingip", {"floating_ip_address": "10.200.0.200"}, {"fixed_ip_address": "10.1.0.5"}, {"name": "a"}, **own
    )
    dns = {"dns_name": "a", "dns_domain": "example.org."}
    member.probe("floatingip", {"dns_name": "a"}, {"dns_domain": "example.org."}, dns, dns | {"dns_name": "a.b"}, **own)
    floating = manager.make("floatingip", floating_ip_address="10.200.0.200", **own)
    admin.probe(
        "floatingip",
        *each("floating_ip_address", "10.200.0.200", "10.9.0.5", "10.200.0.255", "fd00::1", "10.200.0.1"),
        **own,
    )
    member.put(
        floating, {"description": "a"}, own, {"floating_ip_address": "10.200.0.201"}, {"fixed_ip_address": "10.1.0.5"}
    )
    (port,) = run.admin.get(f"/ports?device_id={floating.id}&fields=id&fields=device_owner&fields=status").body["ports"]
    run.admin.delete(f"/ports/{port['id']}")
    admin.subnet(
        empty, "10.201.0.", enable_dhcp=False, allocation_pools=[{"start": "10.201.0.200", "end": "10.201.0.200"}]
    )
    member.make("floatingip", floating_network_id=empty.id)
    member.probe("floatingip", floating_network_id=empty.id)


def case_floating_ip_association(run):
    member, other, admin = users(run, "member", "other", "admin")
    (public, _), (network, subnet) = admin.network("10.200.0.", **EXTERNAL), member.network()

    def make_port(*addresses, **fields):
        fixed = [{"ip_address": address} for address in addresses]
        return member.unrecorded.make("port", network_id=network.id, fixed_ips=fixed, **fields)

    port, double = make_port("10.1.0.200"), make_port("10.1.0.201", "10.1.0.202")
    floating = member.make("floatingip", floating_network_id=public.id)
    member.put(floating, port_id=port.id)
    router = _connect(member, public, subnet)
    unfit = (double, make_port(), make_port("10.1.0.203", **{"binding:vnic_type": "direct-physical"}))
    dhcp = admin.unrecorded.make("port", network_id=network.id, device_owner="network:dhcp")
    member.put(floating, *each("port_id", *(one.id for one in (*unfit, dhcp))))
    member.put(floating, *each("fixed_ip_address", "10.1.0.200", "10.1.0.202"), port_id=double.id)
    member.put(floating, {"fixed_ip_address": "10.1.0.201"}, {"port_id": port.id}, {"description": "a"})
    member.probe("floatingip", floating_network_id=public.id, port_id=port.id)
    other.probe("floatingip", floating_network_id=public.id, port_id=double.id)
    member.put(port, fixed_ips=[{"ip_address": "10.1.0.204"}])
    member.put(router, {GATEWAY: None})
    member.act(router, REMOVE, {"subnet_id": subnet.id})
    member.put(floating, {}, {"port_id": port.id}, {"port_id": None}, {"port_id": port.id})
    member.delete(port)
    member.get(floating)


def case_gateway_on_a_slaac_network(run):
    (admin,) = users(run, "admin")
    public, _ = admin.network("10.200.0.", **EXTERNAL)
    admin.unrecorded.slaac_subnet(public)
    gateway = {"network_id": public.id}
    admin.probe("router", *each(GATEWAY, gateway, gateway | {"external_fixed_ips": [{"ip_address": "10.200.0.200"}]}))
    floating = admin.make("floatingip", floating_network_id=public.id)
    admin.list("port", f"device_id={floating.id}&fields=fixed_ips")
