"""Makes the archive of a state directory that a release leaves behind, for the test that later releases open it.

    python -m tests.upgrade.keep        (`make release` runs it)

A cloud of `kilonova up` is filled, stopped, started again with slow hypervisors, and killed in the middle of work. The
archive holds the state directory and `expected.json`: what its users saw, and what was under way.
"""

from __future__ import annotations

import json
import signal
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from kilonova import __version__
from kilonova.clients.rest import Body
from kilonova.http.transport import SocketTransport
from tests.http.compute.cloud import BASE, Client, login, until
from tests.scenario.stage import (
    IMAGE,
    NETWORK,
    VOLUME,
    act,
    becomes,
    boot,
    create,
    image,
    network,
    volume,
    volume_becomes,
)

HERE = Path(__file__).parent
HOST = "laptop"  # the name of the machine in the databases
LATEST = "2.96"
KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIIyn7mIiAi91woU2cHSUtBxy4rLmPST7Nod1p51X0tMQ someone"
_LEFT_OUT = frozenset(("lock", "kilonova.log", "process.json", "kilonova.conf"))
_UP = (
    f"import socket, sys; socket.gethostname = lambda: {HOST!r};"
    " from kilonova.cmd.main import main; sys.exit(main(sys.argv[1:]))"
)


class ToProcess:
    """A transport to a cloud that listens; requests name the address that `Client` has."""

    def __init__(self, url: str) -> None:
        self._url, self._socket = url, SocketTransport()

    def send(self, method: str, url: str, headers: Mapping[str, str], body: Body) -> tuple[int, dict[str, str], bytes]:
        """See `clients.rest.Transport`."""
        return self._socket.send(method, url.replace(BASE, self._url, 1), headers, body)


@contextmanager
def up(state: Path, end: signal.Signals, *options: str) -> Iterator[None]:
    """`kilonova up`, ready; it gets the signal `end` afterwards."""
    command = [sys.executable, "-c", _UP, "up", "--state-dir", str(state), "--port", "0", "--hosts", "3", *options]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            assert any(line.startswith("ready") for line in process.stdout), "it did not start"
            yield
        finally:
            process.send_signal(end)


def people(state: Path) -> tuple[Client, Client]:
    """`admin` and `demo`."""
    transport: Any = ToProcess(json.loads((state / "process.json").read_text())["url"])
    secrets = json.loads((state / "secrets.json").read_text())
    admin = login(transport, "admin", "admin", secrets["admin_password"])
    return admin.at(LATEST), login(transport, "demo", "demo", secrets["demo_password"]).at(LATEST)


def furnish(admin: Client, demo: Client) -> dict[str, str]:
    """Something of everything that a cloud keeps; ids by name."""
    admin.ok("POST", "/flavors", {"flavor": {"name": "custom", "ram": 128, "vcpus": 1, "disk": 1, "id": "custom"}})
    admin.ok("POST", "/flavors/custom/os-extra_specs", {"extra_specs": {"hw:cpu_policy": "shared"}})
    admin.ok("POST", "/flavors", {"flavor": {"name": "huge", "ram": 9999999, "vcpus": 1, "disk": 1, "id": "huge"}})
    admin.ok("PUT", f"/os-quota-sets/{demo.project}", {"quota_set": {"instances": 30, "cores": 30, "ram": -1}})
    zone = admin.ok("POST", "/os-aggregates", {"aggregate": {"name": "rack", "availability_zone": "zone-a"}})
    number = zone["aggregate"]["id"]
    admin.ok("POST", f"/os-aggregates/{number}/action", {"add_host": {"host": "sim-0003"}})
    demo.ok("POST", "/os-keypairs", {"keypair": {"name": "key", "type": "ssh", "public_key": KEY}}, status=201)
    group = demo.ok("POST", "/os-server-groups", {"server_group": {"name": "apart", "policy": "anti-affinity"}})
    apart = group["server_group"]["id"]
    made = {"apart": apart}
    for name in ("one", "two"):
        made[name] = _in_group(demo, name, apart)
    made["running"] = boot(
        demo, name="running", flavorRef="custom", key_name="key", metadata={"a": "b"}, tags=["t"], description="kept"
    )["id"]
    made["disk"] = volume(demo, name="disk")
    attachment = {"volumeAttachment": {"volumeId": made["disk"]}}
    demo.ok("POST", f"/servers/{made['running']}/os-volume_attachments", attachment)
    volume_becomes(demo, made["disk"], "in-use")
    made["off"] = boot(demo, name="off")["id"]
    act(demo, made["off"], "os-stop")
    becomes(demo, made["off"], "SHUTOFF")
    made["nowhere"] = create(demo, name="nowhere", flavorRef="huge")
    becomes(demo, made["nowhere"], "ERROR")
    made |= _neighbours(demo, made["running"])
    return made


def _in_group(demo: Client, name: str, group: str) -> str:
    server = {"name": name, "flavorRef": "42", "imageRef": image(demo), "networks": "none"}
    body = {"server": server, "os:scheduler_hints": {"group": group}}
    made = str(demo.ok("POST", "/servers", body, status=202)["server"]["id"])
    becomes(demo, made, "ACTIVE")
    return made


def _neighbours(demo: Client, server: str) -> dict[str, str]:
    """Images, volumes and networks beyond those that servers brought."""
    body = {"name": "uploaded", "disk_format": "raw", "container_format": "bare", "tags": ["t"], "colour": "blue"}
    uploaded = demo.ok("POST", "/images", body, service=IMAGE, status=201)["id"]
    data = {"X-Auth-Token": demo.token, "Content-Type": "application/octet-stream"}
    status, _, text = demo.transport.send("PUT", f"{BASE}{IMAGE}/images/{uploaded}/file", data, b"image" * 2000)
    assert status == 204, text
    queued = demo.ok("POST", "/images", {"name": "queued"}, service=IMAGE, status=201)["id"]
    bootable = volume(demo, name="bootable", imageRef=image(demo))
    snapshot = demo.ok("POST", "/snapshots", {"snapshot": {"volume_id": bootable, "name": "snap"}}, service=VOLUME)
    rules = demo.ok("POST", "/security-groups", {"security_group": {"name": "web"}}, service=NETWORK)["security_group"]
    rule = {
        "security_group_id": rules["id"],
        "direction": "ingress",
        "protocol": "tcp",
        "port_range_min": 80,
        "port_range_max": 80,
    }
    demo.ok("POST", "/security-group-rules", {"security_group_rule": rule}, service=NETWORK)
    port = demo.get(f"/ports?device_id={server}", service=NETWORK)["ports"][0]["id"]
    floating = {"floating_network_id": network(demo, "public"), "port_id": port}
    address = demo.ok("POST", "/floatingips", {"floatingip": floating}, service=NETWORK)["floatingip"]
    return {
        "uploaded": uploaded,
        "queued": queued,
        "bootable": bootable,
        "snapshot": snapshot["snapshot"]["id"],
        "web": rules["id"],
        "floating": address["id"],
    }


def seen(demo: Client) -> dict[str, Any]:
    """What the user sees, but for links, which name the address that was asked."""
    found = {
        "servers": demo.get("/servers/detail")["servers"],
        "server_groups": demo.get("/os-server-groups")["server_groups"],
        "keypairs": demo.get("/os-keypairs")["keypairs"],
        "flavors": demo.get("/flavors/detail")["flavors"],
        "images": demo.get("/images?sort=created_at:asc", service=IMAGE)["images"],
        "volumes": demo.get("/volumes/detail", service=VOLUME)["volumes"],
        "snapshots": demo.get("/snapshots/detail", service=VOLUME)["snapshots"],
        "networks": demo.get("/networks", service=NETWORK)["networks"],
        "ports": demo.get("/ports", service=NETWORK)["ports"],
        "security_groups": demo.get("/security-groups", service=NETWORK)["security_groups"],
        "floatingips": demo.get("/floatingips", service=NETWORK)["floatingips"],
    }
    return dict(without_links(found))


def without_links(value: Any) -> Any:
    """The value without its links."""
    if isinstance(value, dict):
        return {key: without_links(inner) for key, inner in value.items() if key != "links"}
    return [without_links(inner) for inner in value] if isinstance(value, list) else value


def begin_work(demo: Client) -> dict[str, str]:
    """Workflows that the kill interrupts: builds, a delete, an attachment and a stop; ids by what is done."""
    doomed, given = boot(demo, name="doomed")["id"], boot(demo, name="given")["id"]
    halting, spare = boot(demo, name="halting")["id"], volume(demo, name="spare")
    return {"doomed": doomed, "given": given, "halting": halting, "spare": spare}


def interrupt(demo: Client, work: dict[str, str]) -> dict[str, str]:
    """Order all of it; nothing is done when this returns, since every hypervisor is slow now."""
    work["built"] = create(demo, name="built")
    attachment = {"volumeAttachment": {"volumeId": work["spare"]}}
    demo.ok("POST", f"/servers/{work['given']}/os-volume_attachments", attachment)
    act(demo, work["halting"], "os-stop")
    demo.ok("DELETE", f"/servers/{work['doomed']}", status=204)
    until(lambda: demo.get(f"/servers/{work['built']}")["server"]["OS-EXT-STS:task_state"] == "spawning")
    return work


def keep(archive: Path) -> None:
    """Make the archive."""
    with tempfile.TemporaryDirectory() as place:
        state, slow = Path(place) / "state", Path(place) / "slow.conf"
        networks = ("--private-cidr", "127.100.0.0/16", "--public-cidr", "127.101.0.0/24")
        delays = "".join(f"{name}_delay = 60\n" for name in ("spawn", "destroy", "power", "disk"))
        slow.write_text(f"[simulated]\n{delays}")
        with up(state, signal.SIGTERM, *networks):
            admin, demo = people(state)
            made = furnish(admin, demo)
            work = begin_work(demo)
            expected: dict[str, Any] = {"made": made, "seen": seen(demo)}
        with up(state, signal.SIGKILL, "--config-file", str(slow)):
            expected["work"] = interrupt(people(state)[1], work)
        (Path(place) / "expected.json").write_text(json.dumps(expected, indent=1))
        with tarfile.open(archive, "w:xz") as file:
            file.add(state, "state", filter=lambda info: None if Path(info.name).name in _LEFT_OUT else _plain(info))
            file.add(Path(place) / "expected.json", "expected.json", filter=_plain)


def _plain(info: tarfile.TarInfo) -> tarfile.TarInfo:
    info.uid = info.gid = 0
    info.uname = info.gname = ""
    return info


if __name__ == "__main__":
    keep(HERE / f"{__version__}.tar.xz")
