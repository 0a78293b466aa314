"""Networks are as the API describes them, and a hostile guest gets nothing. Namespaces stand in for the guests."""

from __future__ import annotations

import select
import socket
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from unittest import mock

import pytest

from kilonova.embedded.network import dhcp_options, security_group_rules, subnet_checks
from kilonova.embedded.network.dataplane import device_names, port_forwards_file
from kilonova.rootless import uplink
from kilonova.rootless.client import RootlessNamespace
from tests.guests.fake_guests import DROP_TIMEOUT, METADATA, FakeGuest, NetworkHarness
from tests.guests.outside import MACHINE, OTHER_METADATA
from tests.http.network.conftest import NetworkClient
from tests.support.waiting import wait_until


@pytest.fixture(scope="module")
def site(rootless: RootlessNamespace) -> Iterator[NetworkHarness]:
    made = NetworkHarness(rootless)
    yield made
    made.close()


@pytest.fixture(scope="module")
def peer(site: NetworkHarness) -> FakeGuest:
    """A guest on the network `private` that admits everything."""
    return site.guest()


def test_a_port_is_active_while_it_has_a_tap_on_its_host(site: NetworkHarness, peer: FakeGuest) -> None:
    port = site.port()
    site.settle()

    def events() -> list[str]:
        return [one["name"] for batch in site.events.batches for one in batch if one["tag"] == port["id"]]

    assert (port["binding:vif_type"], site.status(port), events()) == ("bridge", "DOWN", [])
    site.plug(port)
    wait_until(lambda: events() == ["network-vif-plugged"])
    assert site.status(port) == "ACTIVE"
    site.change("port", port, binding__host_id="two")
    assert site.status(port) == "DOWN"
    moved = site.plug(port, "t002")
    wait_until(lambda: events().count("network-vif-plugged") == 2)
    assert events() == ["network-vif-plugged", "network-changed", "network-vif-plugged"]
    moved.dhcp()
    assert peer.pings(moved.ip)
    moved.sh("ip link del eth0")
    wait_until(lambda: site.status(port) == "DOWN")


def test_dhcp_gives_what_the_api_says(site: NetworkHarness, peer: FakeGuest) -> None:
    network = site.api.make("network", mtu=1400)
    route = {"destination": "10.9.0.0/16", "nexthop": "10.1.0.9"}
    first, second = site.subnet("10.1.0.0/24", network, host_routes=[route]), site.subnet("10.2.0.0/28", network)
    options = {"bootfile-name": "boot/x.0", "ntp-server": "x\n--dhcp-script=/bin/sh", "dns-server": "10.2.0.7"}
    extra = [{"opt_name": name, "opt_value": value} for name, value in options.items()]
    with mock.patch.object(dhcp_options, "merge", lambda old, new: new):  # earlier releases stored several lines
        one, two = site.guest(first), site.guest(second, fixed_ips=[{"subnet_id": second["id"]}], extra_dhcp_opts=extra)
    lease = one.dhcp()
    assert (lease["mtu"], lease["router"], lease["dns"]) == ("1400", "10.1.0.1", uplink.NAME_SERVER)
    assert "10.9.0.0/16 10.1.0.9" in lease["staticroutes"]
    assert two.dhcp().items() >= {"mask": "28", "bootfile": "boot/x.0", "dns": "10.2.0.7"}.items()
    assert one.seen_by(two) == one.ip
    assert two.metadata() == two.port["device_id"]  # without a router
    site.change("subnet", first, dns_nameservers=["10.1.0.53", "10.1.0.54"])
    assert one.dhcp()["dns"] == "10.1.0.53 10.1.0.54"


def test_networks_with_the_same_range_are_isolated(site: NetworkHarness, peer: FakeGuest) -> None:
    subnet = site.subnet("10.0.0.0/24")
    site.router(subnet, external=site.public)
    twin = site.guest(subnet, fixed_ips=[{"ip_address": peer.ip}])
    for guest in (peer, twin):
        assert guest.metadata() == guest.port["device_id"]
    floating = site.floating(peer)
    assert site.outer.seen_by(peer, 22, floating["floating_ip_address"]) == uplink.GATEWAY
    site.change("floatingip", floating, port_id=twin.port["id"])
    assert site.outer.seen_by(twin, 22, floating["floating_ip_address"])
    site.change("floatingip", floating, port_id=None)
    assert not site.outer.pings(floating["floating_ip_address"])


def test_groups_admit_what_their_rules_say(site: NetworkHarness, peer: FakeGuest) -> None:
    group = site.group(
        {"protocol": "6", "port_range_min": 100, "port_range_max": 102},
        {"tcp": 200, "remote_group_id": site.open["id"]},
        {"tcp": 201, "remote_group_id": site.group()["id"]},
        {"tcp": 300, "remote_ip_prefix": f"{peer.ip}/24"},
        {"tcp": 302, "remote_address_group_id": site.api.make("address_group", addresses=[f"{peer.ip}/32"])["id"]},
        {"tcp": 303, "remote_address_group_id": site.api.make("address_group")["id"]},
        {"tcp": 301, "remote_ip_prefix": "10.7.0.0/24"},
        {"protocol": "icmp", "port_range_min": 8, "port_range_max": 1},
        {"protocol": "sctp", "port_range_min": 1, "port_range_max": 103},
        {"protocol": "vrrp"},
    )
    guest = site.guest(group=group)
    tried = (102, 103, 200, 201, 300, 301, 302, 303)
    assert [port for port in tried if peer.seen_by(guest, port)] == [102, 200, 300, 302]
    assert FakeGuest(site.rootless, device_names.format_network_namespace(site.private["id"]), {}).seen_by(
        guest, 22
    )  # as `kilonova ssh`
    broadcast = partial(peer.pings, "10.0.0.255", "-b")
    assert guest.pings(peer.ip)
    assert not peer.pings(guest.ip)
    assert not guest.receives("ip protocol icmp", broadcast)
    site.rule(group, protocol="icmp", port_range_min=8)
    wait_until(lambda: peer.pings(guest.ip, "-s 4000"))
    site.rule(group, tcp=400, direction="egress")
    for rule in group["security_group_rules"]:
        site.delete("security-group-rule", rule)
    assert guest.receives("ip protocol icmp", broadcast)
    assert [port for port in (400, 401) if guest.seen_by(peer, port)] == [400]
    assert peer.seen_by(guest, 100)
    assert guest.metadata() == guest.port["device_id"]
    site.change("port", guest.port, security_groups=[site.group(stateful=False)["id"]])
    assert not guest.pings(peer.ip)


def test_a_connection_ends_with_its_rule_and_not_before(site: NetworkHarness, peer: FakeGuest) -> None:
    group = site.group()
    rule, guest = site.rule(group, tcp=22), site.guest(group=group)
    with guest.listen(22) as listener, site.rootless.connect((guest.ip, 22), netns=peer.netns) as client:
        with site.stopped():
            site.rule(group, tcp=23)
        with listener.accept()[0] as server:
            server.sendall(b"1")
            assert client.recv(1) == b"1"
            site.delete("security-group-rule", rule)
            server.sendall(b"2")
            client.sendall(b"2")
            assert select.select([client, server], [], [], DROP_TIMEOUT)[0] == []


def test_only_allowed_addresses_leave_a_port(site: NetworkHarness, peer: FakeGuest) -> None:
    guest, mac = site.guest(), "02:00:00:00:00:07"
    guest.sh("ip address add 10.0.0.200/24 dev eth0; ip address add 10.0.0.204/24 dev eth0")
    assert guest.pings(peer.ip)
    assert not peer.receives("ip saddr 10.0.0.200", lambda: guest.pings(peer.ip, "-I 10.0.0.200"))
    assert not peer.receives("arp saddr ip 10.0.0.200", lambda: peer.pings("10.0.0.200"))
    for port, passes in ((68, 0), (69, 1)):  # 68 is that of DHCP clients
        assert (
            peer.receives("ip protocol udp", partial(guest.sh, f"bash -c 'echo >/dev/udp/{peer.ip}/{port}'")) == passes
        )
    site.change("port", guest.port, allowed_address_pairs=[{"ip_address": "10.0.0.200/30"}])
    peer.sh("ip neighbour flush all")
    assert peer.seen_by(guest, at="10.0.0.200")
    assert not peer.pings("10.0.0.204")
    guest.sh(f"ip link set eth0 address {mac}")
    assert not peer.receives(f"ether saddr {mac}", lambda: guest.pings(peer.ip))
    site.change("port", guest.port, allowed_address_pairs=[{"ip_address": guest.ip, "mac_address": mac}])
    wait_until(lambda: guest.pings(peer.ip))
    site.change("port", guest.port, allowed_address_pairs=[], security_groups=[], port_security_enabled=False)
    wait_until(lambda: guest.pings(peer.ip, "-I 10.0.0.204"))


def test_a_router_of_another_project_forges_no_address_of_a_shared_network(
    site: NetworkHarness, peer: FakeGuest
) -> None:
    tenant = NetworkClient(site.app, "hostile", ("member",))
    subnet = tenant.make("subnet", network_id=tenant.make("network")["id"], cidr="10.66.0.0/24", ip_version=4)
    router, port = tenant.make("router"), tenant.make("port", network_id=site.private["id"])
    for interface in ({"subnet_id": subnet["id"]}, {"port_id": port["id"]}):
        assert tenant.call("PUT", f"/routers/{router['id']}/add_router_interface", interface)[0] == 200
    guest = site.guest(subnet, security_groups=[], port_security_enabled=False)
    guest.sh("ip address add 10.0.0.222/32 dev eth0")
    assert peer.pings(port["fixed_ips"][0]["ip_address"])
    assert peer.receives(f"ip saddr {guest.ip}", lambda: guest.pings(peer.ip))
    assert not peer.receives("ip saddr 10.0.0.222", lambda: guest.pings(peer.ip, "-I 10.0.0.222"))


def test_a_guest_gets_only_its_own_metadata_and_cannot_keep_others_from_theirs(
    site: NetworkHarness, peer: FakeGuest
) -> None:
    guest = site.guest(port_security_enabled=False, security_groups=[])
    headers = f"X-Instance-ID: {peer.port['device_id']}\r\nX-Forwarded-For: {peer.ip}\r\nContent-Length: 1"
    assert guest.metadata(f"POST / HTTP/1.1\r\n{headers}\r\n\r\n!") == guest.port["device_id"] + "!"
    assert guest.metadata("nonsense\r\n\r\n") == ""
    with ExitStack() as stack:
        idle = [stack.enter_context(site.rootless.connect((METADATA, 80), netns=guest.netns)) for _ in range(20)]
        assert idle[-1].recv(1) == b""
        assert peer.metadata() == peer.port["device_id"]
    guest.sh(f"ip address add {peer.ip}/32 dev eth0; ip route replace {METADATA} dev eth0 src {peer.ip}")
    assert not peer.receives("tcp flags & syn == syn", lambda: guest.connects(METADATA, 80))
    site.delete("port", guest.port)


def test_a_flood_of_broadcasts_is_cut_down(site: NetworkHarness, peer: FakeGuest) -> None:
    guest = site.guest()
    flood = """from socket import *
s = socket(type=SOCK_DGRAM)
s.setsockopt(SOL_SOCKET, SO_BROADCAST, 1)
for _ in range(20000): s.sendto(b"", ("10.0.0.255", 9))"""
    send = partial(site.rootless.run, [sys.executable, "-Sc", flood], netns=guest.netns)
    assert 0 < peer.receives("udp dport 9", send) < 15_000
    assert peer.dhcp()["ip"] == peer.ip


def test_guests_reach_the_outside_but_not_the_host(site: NetworkHarness, peer: FakeGuest, outside: str) -> None:
    assert peer.connects(outside, 80, timeout=10)
    external = site.api.make("network", router__external=True, port_security_enabled=False)
    bare = site.guest(site.subnet("172.25.0.0/24", external), security_groups=[])
    assert bare.connects(outside, 80, timeout=10)
    with socket.create_server(("", 0)) as of_host, site.outer.listen(port := of_host.getsockname()[1]):
        assert site.outer.connects(MACHINE, port, timeout=10)
        for guest, gateway in ((peer, "127.102.0.1"), (bare, "172.25.0.1")):
            guest.sh("echo 1 > /proc/sys/net/ipv4/conf/all/route_localnet")
            targets = (MACHINE, "127.0.0.1", gateway, uplink.GATEWAY, uplink.NAME_SERVER, uplink.ADDRESS)
            assert [one for one in targets if guest.connects(one, port)] == []


@pytest.mark.usefixtures("outside")
def test_a_guest_does_not_reach_the_metadata_service_of_the_machine(site: NetworkHarness) -> None:
    for address in (METADATA, OTHER_METADATA):
        socket.create_connection((address, 80), 10).close()
    guest = site.guest(port_security_enabled=False, security_groups=[])
    guest.sh(f"ip route replace {METADATA} via 10.0.0.1")
    assert guest.metadata() == guest.port["device_id"]
    assert not guest.connects(OTHER_METADATA, 80, timeout=1)
    site.delete("port", guest.port)


def test_a_guest_cannot_advertise_itself_as_a_router(site: NetworkHarness) -> None:
    guest, victim = site.guest(), site.guest(port_security_enabled=False, security_groups=[])
    wait_until(lambda: guest.sh("ip -6 address show eth0 -tentative"))

    def arrives(icmp_type: int) -> int:
        send = f"""from socket import *
socket(AF_INET6, SOCK_RAW, 58).sendto(bytes([{icmp_type}, *[0] * 15]), ("ff02::1", 0, 0, if_nametoindex("eth0")))"""
        run = partial(site.rootless.run, [sys.executable, "-Sc", send], netns=guest.netns)
        return victim.receives(f"icmpv6 type {icmp_type}", run)

    echo_request, router_advertisement = 128, 134
    assert arrives(echo_request)
    assert not arrives(router_advertisement)
    site.delete("port", victim.port)


def test_routers_route_and_translate(site: NetworkHarness) -> None:
    external = site.api.make("network", router__external=True)
    site.subnet("172.24.4.0/24", external)
    subnets = [site.subnet(f"10.3.{number}.0/24") for number in range(3)]
    first, second = site.router(*subnets[:2], external=external), site.router(subnets[2], external=external)
    one, two, far = map(site.guest, subnets)
    assert one.seen_by(two) == one.ip
    assert one.pings("10.3.0.1")
    assert one.pings("172.24.4.1")
    gateway = first["external_gateway_info"]["external_fixed_ips"][0]["ip_address"]
    of_two, of_far = (site.floating(guest, external)["floating_ip_address"] for guest in (two, far))
    assert (one.seen_by(far, at=of_far), two.seen_by(far, at=of_far)) == (gateway, of_two)
    assert (one.seen_by(two, at=of_two), two.seen_by(two, at=of_two)) == (gateway, of_two)
    site.change("router", second, routes=[{"destination": "10.3.0.0/24", "nexthop": gateway}])
    assert not far.pings(one.ip)
    two.sh("ip address add 10.4.0.1/32 dev eth0")
    site.change("port", two.port, allowed_address_pairs=[{"ip_address": "10.4.0.0/16"}])
    site.change("router", first, routes=[{"destination": "10.4.0.0/16", "nexthop": two.ip}])
    assert one.seen_by(two, at="10.4.0.1") == one.ip
    site.change("router", first, routes=[])
    assert "10.4." not in site.rootless.run(["ip", "route"], netns=device_names.format_router_namespace(first["id"]))
    for noun, resource in (("port", two.port), ("network", {"id": two.port["network_id"]}), ("router", first)):
        site.change(noun, resource, admin_state_up=False)
        assert not site.outer.pings(of_two)
        site.change(noun, resource, admin_state_up=True)
        wait_until(lambda: site.outer.pings(of_two))


def test_floating_ips_answer_on_the_loopback_of_the_host(site: NetworkHarness) -> None:
    wide = {"protocol": "tcp", "port_range_min": 1000, "port_range_max": 2000}
    group = site.group(
        {"tcp": 8080, "remote_ip_prefix": "127.0.0.1/32"}, {"tcp": 81, "remote_ip_prefix": "10.0.0.0/8"}, wide
    )
    guest = site.guest(group=group)
    address = site.floating(guest)["floating_ip_address"]
    with socket.create_server((address, 2222)):
        rule = site.rule(group, tcp=2222)
        site.settle()
    offered = {one.port: one.host_port or 0 for one in port_forwards_file.read(site.rootless.directory)}
    assert offered == {2222: 22222, 8080: 8080}
    for port, host_port in offered.items():
        with guest.listen(port) as listener, socket.create_connection((address, host_port), 10) as client:
            client.sendall(b"?")
            client.shutdown(socket.SHUT_WR)
            with listener.accept()[0] as server:
                server.sendall(server.recv(2, socket.MSG_WAITALL) + b"!")
            assert client.recv(2) == b"?!"
    with guest.listen(2222) as listener, socket.create_connection((address, 22222), 10) as client, listener.accept()[0]:
        site.delete("security-group-rule", rule)
        assert client.recv(1) == b""
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((address, 22222))


def test_ipv6_by_slaac_and_dhcp(site: NetworkHarness) -> None:
    networks = [site.api.make("network") for _ in range(2)]
    slaac, stateful = (
        site.subnet(f"fd00:{number + 1}::/64", networks[number], ipv6_address_mode=mode, ipv6_ra_mode=mode)
        for number, mode in enumerate(("slaac", "dhcpv6-stateful"))
    )
    site.router(slaac, stateful)
    group = site.group({"tcp": 22, "ethertype": "IPv6", "remote_group_id": site.open["id"]}, {"tcp": 23})
    ports = site.port(slaac), site.port(slaac, group), site.port(stateful)
    site.settle()
    one, two, far = guests = [site.plug(port) for port in ports]
    site.settle()
    for guest in guests:
        guest.sh("ip link set eth0 down; ip link set eth0 up")  # it asks for a router again
    wait_until(lambda: all("default" in guest.sh("ip -6 route") for guest in guests))
    asked = far.sh("dhclient -6 -1 -sf /bin/true -lf /run/lease -pf /run/pid eth0; cat /run/lease")
    assert f"iaaddr {far.ip} " in asked
    far.sh(f"ip address add {far.ip}/64 dev eth0")
    assert [port for port in (22, 23) if one.seen_by(two, port)] == [22]
    assert far.seen_by(two, 22) == far.ip
    assert two.pings(one.ip, "-s 3000")
    assert two.pings(slaac["gateway_ip"])
    assert two.metadata(at="fe80::a9fe:a9fe%eth0") == two.port["device_id"]
    assert FakeGuest(site.rootless, device_names.format_network_namespace(slaac["network_id"]), {}).seen_by(two, 23)
    two.sh("echo 1 | tee /proc/sys/net/ipv6/conf/*/proxy_ndp /proc/sys/net/ipv6/conf/eth0/forwarding")
    two.sh("echo 0 > /proc/sys/net/ipv6/neigh/eth0/proxy_delay; ip neighbour add proxy fd00:1::8 dev eth0")
    two.sh("ip address add fd00:1::9/64 dev eth0")
    assert not one.receives("ip6 saddr fd00:1::9", lambda: two.pings(one.ip, "-I fd00:1::9"))
    claimed = "ping -c 1 -W 0.1 fd00:1::8 || ip neighbour show fd00:1::8; ip neighbour flush all"
    assert "lladdr" not in one.sh(claimed)
    site.change("port", two.port, allowed_address_pairs=[{"ip_address": "fd00:1::8/127"}])
    assert "lladdr" in one.sh(claimed)


def test_a_tap_without_rules_passes_nothing(site: NetworkHarness, peer: FakeGuest) -> None:
    with site.stopped():
        guest = site.plug(site.port())
        guest.sh(f"ip address add {guest.ip}/24 dev eth0; ip route add default via 10.0.0.1")
        assert not peer.receives(f"ether saddr {guest.port['mac_address']}", lambda: guest.pings(peer.ip))
        assert not guest.receives("ether type arp", lambda: peer.pings(guest.ip))
        assert peer.pings("10.0.0.1")
    wait_until(lambda: guest.pings(peer.ip))
    assert guest.metadata() == guest.port["device_id"]


def test_drift_is_repaired(site: NetworkHarness, peer: FakeGuest) -> None:
    namespace, bridge = (
        device_names.format_network_namespace(site.private["id"]),
        peer.port["binding:vif_details"]["bridge_name"],
    )
    router = device_names.format_router_namespace(site.api.get("/routers?name=router1")["routers"][0]["id"])
    address = site.floating(peer)["floating_ip_address"]
    site.outer.sh(f"""nft flush ruleset bridge; umount /run/netns/{namespace}; ip link del {bridge}
        ip netns exec {router} nft flush ruleset; ip -n {router} -4 address flush scope global""")
    wait_until(lambda: not site.wires.reconcile(thorough=True))
    assert peer.dhcp()["ip"] == peer.ip
    assert peer.metadata() == peer.port["device_id"]
    assert site.outer.pings(address)


def test_what_is_gone_is_removed_and_a_broken_router_stops_nothing_else(site: NetworkHarness, peer: FakeGuest) -> None:
    def everything() -> set[str]:
        listed = site.outer.sh("ip -brief link | cut -d ' ' -f 1; ls /run/netns; nft list tables | cut -d . -f 1")
        return {*listed.splitlines(), *site.rootless.list_daemons()}

    before = everything()
    subnet = site.subnet("ff05::/64", enable_dhcp=False)  # the kernel refuses such an address
    router, port = site.router(subnet, external=site.public), site.port(subnet)
    assert list(site.wires.reconcile()) == [router["id"]]
    assert everything() > before
    for up, status in ((False, "DOWN"), (True, "ACTIVE")):
        site.api.put("port", peer.port["id"], admin_state_up=up)
        site.wires.reconcile()
        assert (site.status(peer.port), peer.pings(METADATA)) == (status, up)
    with site.stopped():
        site.api.call("PUT", f"/routers/{router['id']}/remove_router_interface", {"subnet_id": subnet["id"]})
        for path in (f"/routers/{router['id']}", f"/ports/{port['id']}", f"/networks/{subnet['network_id']}"):
            assert site.api.call("DELETE", path)[0] == 204
    assert everything() == before


@pytest.mark.full
def test_no_values_that_a_release_has_accepted_break_a_network(site: NetworkHarness, monkeypatch) -> None:
    monkeypatch.setattr(subnet_checks, "check", lambda *arguments: None)
    monkeypatch.setattr(security_group_rules, "check", lambda rule: None)
    network = site.api.make("network", mtu=9216)
    routes = [{"destination": f"200.200.200.{200 + n}/32", "nexthop": "100.100.100.100"} for n in range(19)]
    routes.append({"destination": "::/0", "nexthop": "10.5.0.1"})
    subnet = site.subnet("10.5.0.0/24", network, host_routes=routes, dns_nameservers=["::1", "0.0.0.0"])
    ranges = ["0.0.0.0/8", "10.6.0.0/31", "10.6.1.1/32", "127.0.0.0/8", "224.0.0.0/3", "::/96", "::ffff:0:0/96"]
    ranges += ["fd01::/48", "fd02::/127", "fd03::/100", "fe80::/64", "ff00::/8"]
    with site.stopped():
        for cidr in ranges:
            site.subnet(cidr, network, dns_nameservers=["::ffff:1.2.3.4", "255.255.255.255"])
        group = site.group(
            *(
                {"protocol": number, "ethertype": "IPv6", "remote_ip_prefix": "::/0"}
                for number in [0, *range(2, 62), 132, 255]  # in IPv6, 1 stands for 58
            ),
            *({"remote_ip_prefix": cidr, "ethertype": "IPv6" if ":" in cidr else "IPv4"} for cidr in ranges),
            *({"protocol": "icmp", "ethertype": f"IPv{v}", "port_range_min": 255, "port_range_max": 255} for v in "46"),
        )
    pairs = [{"ip_address": cidr, "mac_address": "00:00:00:00:00:01"} for cidr in ("0.0.0.0/0", "::/0", *ranges[5:-1])]
    texts = {"66": "1.2.3.4", "67": "/%&", "119": "_a-.b", "15": "a-._", "150": "0.0.0.0", "26": "9999", "3": '"'}
    options = [{"opt_name": name, "opt_value": value} for name, value in texts.items()]
    odd = {"allowed_address_pairs": pairs, "extra_dhcp_opts": options, "fixed_ips": [{"subnet_id": subnet["id"]}]}
    guest = site.guest(subnet, group, **odd)
    assert guest.metadata() == guest.port["device_id"]
    site.delete("port", guest.port)


@pytest.mark.full
def test_a_network_takes_a_hundred_guests(site: NetworkHarness, peer: FakeGuest) -> None:
    with site.stopped():
        group = site.group()
        for number in range(1, 40):
            site.rule(group, tcp=number, remote_group_id=group["id"])
        guests = [site.plug(site.port(group=group)) for _ in range(100)]
    site.settle()
    assert guests[-1].dhcp()["ip"] == guests[-1].ip
    assert guests[-1].seen_by(peer)
