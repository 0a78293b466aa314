"""Compares the rootless namespace and the hosts with a cloud's servers, independently of the driver."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

from kilonova.embedded.network.dataplane import device_names
from kilonova.rootless import libvirtd
from kilonova.virt.libvirt.host.connection import Connection
from kilonova.virt.libvirt.host.python_binding import libvirt
from tests.guests.cloud import GuestCloud
from tests.support.resources import NETWORK


def differences(cloud: GuestCloud, hosts: int) -> list[str]:
    """Return a line for each server in a transient state and each leaked or missing resource."""
    servers = cloud.admin.get("/servers/detail?all_tenants=1")["servers"]
    ports = cloud.admin.get("/ports", service=NETWORK)["ports"]
    found, allowed = [*_in_namespace(cloud), *(thing for n in range(hosts) for thing in _on_host(cloud, n + 1))], set()
    wrong = [f"twice: {thing}" for thing in set(found) if found.count(thing) > 1]
    for server in servers:
        status, task = server["status"], server["OS-EXT-STS:task_state"]
        if task or not (status in ("ACTIVE", "SHUTOFF") or server.get("fault", {}).get("message")):
            wrong.append(f"server {server['id']} is {status}, {task}")
        always, running = _of_server(server, [port for port in ports if port["device_id"] == server["id"]])
        needed = {"ACTIVE": always | running, "SHUTOFF": always}.get(status, set())
        wrong += [f"missing while {status}: {thing}" for thing in needed - set(found)]
        allowed |= always | {thing for thing in running if status != "SHUTOFF" or thing[0] not in ("qemu", "runs")}
    allowed |= {("rules", port["mac_address"]) for port in ports}
    return wrong + [f"left: {thing}" for thing in set(found) - allowed]


def processes(cloud: GuestCloud, program: str) -> Iterator[tuple[int, str]]:
    """Yield the PID and command line of each process of a program in the rootless namespace."""
    for member in cloud.rootless.layout.list_members():
        with suppress(OSError):
            argv = Path(f"/proc/{member.pid}/cmdline").read_text().split("\0")
            if program in argv[0]:
                yield member.pid, " ".join(argv)


def _of_server(server: dict[str, Any], ports: list[dict[str, Any]]) -> tuple[set[Any], set[Any]]:
    """Return the resources that a server always has, and the resources that it has only while running."""
    uuid, host = server["id"], int((server["OS-EXT-SRV-ATTR:host"] or "qemu-0").removeprefix("qemu-"))
    devices = [volume["id"] for volume in server["os-extended-volumes:volumes_attached"]]
    devices += [port["mac_address"] for port in ports]
    always = {("domain", host, uuid), ("directory", host, uuid), *(("device", host, uuid, one) for one in devices)}
    running: set[Any] = {("qemu", uuid), ("runs", host, uuid), ("files", host, uuid[:8])}
    for port in ports:
        running |= {("tap", f"t{host:03}{port['id'][:11]}"), ("rules", port["mac_address"])}
        running.add(("dhcp", port["network_id"][:11]))
    return always, running


def _in_namespace(cloud: GuestCloud) -> Iterator[tuple[object, ...]]:
    rootless = cloud.rootless
    yield from (("qemu", *re.findall(r"-uuid (\S+)", line)) for _, line in processes(cloud, libvirtd.EMULATOR))
    daemons = {pid: name.removeprefix(device_names.DHCP_PREFIX) for name, pid in rootless.list_daemons().items()}
    yield from (("dhcp", daemons.get(pid)) for pid, _ in processes(cloud, "dnsmasq"))
    links = json.loads(rootless.run(["ip", "-json", "link"]))
    yield from (("tap", link["ifname"]) for link in links if device_names.TAP.fullmatch(link["ifname"]))
    rules = rootless.run(["sh", "-c", "nft list ruleset; ip -all netns exec nft list ruleset; true"])
    yield from {("rules", mac) for mac in re.findall(r"fa:16:3e(?::\w\w){3}", rules)}


def _on_host(cloud: GuestCloud, host: int) -> Iterator[tuple[object, ...]]:
    daemon, instances = libvirtd.get_daemon(cloud.rootless, host), cloud.directory / f"hosts/qemu-{host}/instances"
    names = {}
    for domain in Connection(daemon.uri).get().listAllDomains():
        uuid = names[domain.name()] = domain.UUIDString()
        yield "domain", host, uuid
        if domain.state()[0] == libvirt.VIR_DOMAIN_RUNNING:
            yield "runs", host, uuid
        for device in re.findall(r"(?:<serial>|<mac address=')([-:\w]+)", domain.XMLDesc()):
            yield "device", host, uuid, device
    yield from (("directory", host, path.name) for path in instances.glob("[!_]*"))
    yield from (("file", path) for path in instances.rglob("*.part"))
    yield from {("files", host, path.name[:8]) for path in daemon.socket_dir.iterdir()} | {
        ("files", host, names.get(name, name)[:8])
        for path in instances.parent.rglob("*instance-0*")
        for name in re.findall(r"instance-\w+", path.name)
    }
