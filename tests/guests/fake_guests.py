"""The network service with its data plane in a rootless namespace, and network namespaces as fake guests."""

from __future__ import annotations

import itertools
import socket
import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from kilonova.embedded.network import topology
from kilonova.embedded.network.app import make_app
from kilonova.embedded.network.dataplane.metadata_proxy import MetadataProxy
from kilonova.embedded.network.dataplane.service import DataPlane
from kilonova.rootless.client import RootlessNamespace
from kilonova.sql.engine import Database
from tests.http.network.conftest import NetworkClient, RecordingNotifier
from tests.support.waiting import wait_until

Doc = dict[str, Any]
METADATA = "169.254.169.254"
DROP_TIMEOUT = 0.1  # seconds after which a packet counts as dropped; the kernel delivers it while it is sent
_PORTS = itertools.count(10_000)
_DHCP_SCRIPT = """#!/bin/sh
[ "$1" = bound ] || exit 0
env
ip -4 address flush dev eth0
ip address add $ip/$mask dev eth0
set -- $staticroutes
while [ $# -gt 0 ]; do ip route replace $1 via $2 dev eth0; shift 2; done
"""


def _echo_instance_id(environ: Doc, start_response: Callable[..., Any]) -> list[bytes]:
    start_response("200 OK", [])
    return [environ["HTTP_X_INSTANCE_ID"].encode(), environ["wsgi.input"].read()]


@dataclass
class FakeGuest:
    """A network namespace that acts as a guest. If `netns` is None, it is the rootless namespace itself."""

    rootless: RootlessNamespace
    netns: str | None
    port: Doc

    @property
    def ip(self) -> str:
        return str(self.port["fixed_ips"][0]["ip_address"])

    def sh(self, script: str) -> str:
        return self.rootless.run(["sh", "-ec", script], netns=self.netns)

    def dhcp(self) -> dict[str, str]:
        script = self.rootless.runtime_dir / "dhcp-script"
        script.write_text(_DHCP_SCRIPT)
        script.chmod(0o700)
        lease = self.sh(f"busybox udhcpc -fnq -t 10 -T 1 -O staticroutes -O mtu -O bootfile -s {script}")
        return dict(line.split("=", 1) for line in lease.splitlines())

    def pings(self, address: str, options: str = "") -> bool:
        return "bytes from" in self.sh(f"ping -n -c 1 -W {DROP_TIMEOUT} {options} {address} || true")

    def connects(self, address: str, port: int, timeout: float = DROP_TIMEOUT) -> bool:
        try:
            self.rootless.connect((address, port), netns=self.netns, timeout=timeout).close()
        except OSError:
            return False
        return True

    def listen(self, port: int, ipv6: bool = False) -> socket.socket:
        listener = self.rootless.listen(("::" if ipv6 else "0.0.0.0", port), netns=self.netns)
        listener.settimeout(10)
        return listener

    def seen_by(self, other: FakeGuest, port: int = 0, at: str = "") -> str | None:
        """The address from which the other gets a TCP connection of this one; None if it gets none."""
        port, at = port or next(_PORTS), at or other.ip
        with other.listen(port, ":" in at) as listener:
            if not self.connects(at, port):
                return None
            connection, peer = listener.accept()
            connection.close()
            return str(peer[0])

    def receives(self, match: str, send: Callable[[], object]) -> int:
        """How many frames that match this expression of nftables arrive during the call."""
        hook = "type filter hook ingress device eth0 priority 0"
        self.sh(f"nft 'flush ruleset; table netdev t {{ chain c {{ {hook}; {match} counter; }}; }}'")
        send()
        return int(self.sh("nft list ruleset").partition("packets")[2].split()[0])

    def metadata(self, request: str = "GET / HTTP/1.0\r\n\r\n", at: str = METADATA) -> str:
        with self.rootless.connect((at, 80), netns=self.netns) as connection, connection.makefile() as answer:
            connection.sendall(request.encode())
            return answer.read().partition("\n\n")[2]


class NetworkHarness:
    """The network service and its data plane, with helpers that change resources through the API."""

    def __init__(self, rootless: RootlessNamespace) -> None:
        self.rootless, self.events, self.outer = rootless, RecordingNotifier(), FakeGuest(rootless, None, {})
        database = Database(f"sqlite:///{rootless.directory.parent}/network.db")
        topology.bootstrap(database, admin_project="p", demo_project="p", public_cidr="127.102.0.0/16")
        self.app = make_app(database, notifier=self.events, has_dataplane=True)
        self.api = NetworkClient(self.app, "p", ("admin", "service"))
        self.api.put("quota", "p", security_group=-1, security_group_rule=-1, router=-1)
        self.public, self.private = (self.api.get(f"/networks?name={n}")["networks"][0] for n in ("public", "private"))
        self.open = self.group({}, {"ethertype": "IPv6"})
        self.app.start()
        self._start()

    def _start(self) -> None:
        proxy = MetadataProxy(self.rootless, _echo_instance_id, str)
        self.wires = DataPlane(self.rootless, self.app.api, proxy, {"one": "t001", "two": "t002"})
        self.wires.start()

    def close(self) -> None:
        self.wires.stop()
        self.app.stop()
        self.app.api.database.dispose()

    @contextmanager
    def stopped(self) -> Iterator[None]:
        self.wires.stop()
        try:
            yield
        finally:
            self._start()

    def settle(self) -> None:
        assert self.wires.reconcile() == {}

    def change(self, noun: str, resource: Doc, **values: Any) -> None:
        status, document = self.api.put(noun, resource["id"], **values)
        assert status == 200, document
        self.settle()

    def delete(self, noun: str, resource: Doc) -> None:
        assert self.api.call("DELETE", f"/{noun}s/{resource['id']}")[0] == 204
        self.settle()

    def status(self, port: Doc) -> str:
        return str(self.api.get(f"/ports/{port['id']}")["port"]["status"])

    def subnet(self, cidr: str, network: Doc | None = None, **values: Any) -> Doc:
        key = (network or self.api.make("network"))["id"]
        return self.api.make("subnet", network_id=key, cidr=cidr, ip_version=6 if ":" in cidr else 4, **values)

    def router(self, *subnets: Doc, external: Doc | None = None) -> Doc:
        router = self.api.make("router", external_gateway_info=external and {"network_id": external["id"]})
        for subnet in subnets:
            self.api.call("PUT", f"/routers/{router['id']}/add_router_interface", {"subnet_id": subnet["id"]})
        return router

    def group(self, *rules: Doc, **values: Any) -> Doc:
        group = self.api.make("security_group", **values)
        for rule in rules:
            self.rule(group, **rule)
        return group

    def rule(self, group: Doc, tcp: int = 0, **values: Any) -> Doc:
        values |= {"protocol": "tcp", "port_range_min": tcp, "port_range_max": tcp} if tcp else {}
        return self.api.make("security_group_rule", security_group_id=group["id"], **{"direction": "ingress"} | values)

    def floating(self, guest: FakeGuest, external: Doc | None = None) -> Doc:
        made = self.api.make(
            "floatingip", floating_network_id=(external or self.public)["id"], port_id=guest.port["id"]
        )
        self.settle()
        return made

    def port(self, subnet: Doc | None = None, group: Doc | None = None, **values: Any) -> Doc:
        usual = {
            "network_id": subnet["network_id"] if subnet else self.private["id"],
            "device_id": str(uuid.uuid4()),
            "device_owner": "compute:nova",
            "binding__host_id": "one",
            "security_groups": [(group or self.open)["id"]],
        }
        return self.api.make("port", **usual | values)

    def plug(self, port: Doc, prefix: str = "t001") -> FakeGuest:
        """Connect a new fake guest to the port's bridge, as the driver would."""
        tap, bridge = prefix + port["id"][:11], port["binding:vif_details"]["bridge_name"]
        self.outer.sh(f"""ip netns add {tap}
            ip link add {tap} master {bridge} up type veth peer name eth0 address {port["mac_address"]} netns {tap}""")
        guest = FakeGuest(self.rootless, tap, port)
        guest.sh("echo 0 > /proc/sys/net/ipv6/conf/eth0/accept_dad; ip link set eth0 up")
        return guest

    def guest(self, subnet: Doc | None = None, group: Doc | None = None, **values: Any) -> FakeGuest:
        """Create a fake guest that has its address from DHCP."""
        port = self.port(subnet, group, **values)
        self.settle()
        guest = self.plug(port)
        wait_until(lambda: self.status(port) == "ACTIVE")
        assert guest.dhcp()["ip"] == guest.ip
        return guest
