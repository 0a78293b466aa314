"""Records the stored data that a release leaves behind, in tests/upgrade/releases/NAME/state.tar.xz.

    python -m tests.upgrade.keep            the working tree, under its version (`make release` runs this)
    python -m tests.upgrade.keep COMMIT     an earlier commit, under that name

A cloud of `kilonova up` is filled, stopped, started again with slow hypervisors, and killed in the middle of work. The
archive has its state directory with a snapshot, a backup, recordings of API calls and of scheduling requests, and
`expected.json`: what its users saw, and what was under way.
"""

from __future__ import annotations

import json
import os
import signal
import sys
import tarfile
import tempfile
from pathlib import Path
from typing import Any

from kilonova import __version__
from tests.support import cloud_process
from tests.support.cloud_process import NETWORKS, CloudProcess
from tests.support.compute_client import BASE, ComputeClient
from tests.support.resources import (
    IMAGE,
    NETWORK,
    VOLUME,
    act,
    boot,
    create,
    delete,
    image,
    network,
    volume,
    wait_for_status,
    wait_for_volume_status,
)
from tests.support.waiting import wait_until
from tools.released import RELEASES, environment_of, export

SNAPSHOT = "kept"
HOST = "laptop"  # the name of the machine in the databases
KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIIyn7mIiAi91woU2cHSUtBxy4rLmPST7Nod1p51X0tMQ someone"
_LEFT_OUT = frozenset(("lock", "kilonova.log", "process.json", "kilonova.conf"))
_UP = (
    f"import socket, sys; socket.gethostname = lambda: {HOST!r};"
    " from kilonova.cmd.main import main; sys.exit(main(sys.argv[1:]))"
)


def up(state: Path, *options: str, end: int = signal.SIGTERM):
    """Return a context that runs `kilonova up` as on the machine of the recordings."""
    return cloud_process.up(state, "--hosts", "3", *options, end=end, command=[sys.executable, "-c", _UP])


def furnish(admin: ComputeClient, demo: ComputeClient) -> dict[str, str]:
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
    wait_for_volume_status(demo, made["disk"], "in-use")
    made["off"] = boot(demo, name="off")["id"]
    act(demo, made["off"], "os-stop")
    wait_for_status(demo, made["off"], "SHUTOFF")
    made["nowhere"] = create(demo, name="nowhere", flavorRef="huge")
    wait_for_status(demo, made["nowhere"], "ERROR")
    made |= _neighbours(demo, made["running"])
    return made


def _in_group(demo: ComputeClient, name: str, group: str) -> str:
    server = {"name": name, "flavorRef": "42", "imageRef": image(demo), "networks": "none"}
    body = {"server": server, "os:scheduler_hints": {"group": group}}
    made = str(demo.ok("POST", "/servers", body, status=202)["server"]["id"])
    wait_for_status(demo, made, "ACTIVE")
    return made


def _neighbours(demo: ComputeClient, server: str) -> dict[str, str]:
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


def seen(demo: ComputeClient) -> dict[str, Any]:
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


def begin_work(demo: ComputeClient) -> dict[str, str]:
    """What the interrupted workflows act on; ids by what is done to them."""
    names = ("doomed", "given", "halting", "resized", "unconfirmed", "shelved", "rebuilt", "imaged", "migrated")
    work = {name: boot(demo, name=name)["id"] for name in names} | {"spare": volume(demo, name="spare")}
    act(demo, work["unconfirmed"], "resize", {"flavorRef": "84"})
    wait_for_status(demo, work["unconfirmed"], "VERIFY_RESIZE")
    return work


def interrupt(admin: ComputeClient, demo: ComputeClient, work: dict[str, str]) -> dict[str, str]:
    """Order all of it; nothing is done when this returns, since every hypervisor is slow now."""
    work["built"] = create(demo, name="built")
    attachment = {"volumeAttachment": {"volumeId": work["spare"]}}
    demo.ok("POST", f"/servers/{work['given']}/os-volume_attachments", attachment)
    act(demo, work["halting"], "os-stop")
    demo.ok("DELETE", f"/servers/{work['doomed']}", status=204)
    act(demo, work["resized"], "resize", {"flavorRef": "84"})
    act(demo, work["shelved"], "shelve")
    act(demo, work["rebuilt"], "rebuild", {"imageRef": image(demo)})
    act(admin, work["migrated"], "os-migrateLive", {"host": None, "block_migration": "auto"})
    body = {"createImage": {"name": "copy"}}
    work["copy"] = demo.ok("POST", f"/servers/{work['imaged']}/action", body, status=202)["image_id"]
    wait_until(lambda: demo.get(f"/servers/{work['built']}")["server"]["OS-EXT-STS:task_state"] == "spawning")
    busy = ("halting", "doomed", "resized", "shelved", "rebuilt", "migrated", "imaged")
    idle = [name for name in busy if not demo.get(f"/servers/{work[name]}")["server"]["OS-EXT-STS:task_state"]]
    assert idle == [], f"these workflows have ended already: {idle}"
    return work


def save_files(cloud: CloudProcess, place: Path, demo: ComputeClient) -> None:
    """Make a backup, a snapshot and both kinds of recordings with the commands of the release."""
    cloud.run("backup", place / "backup")
    cloud.run("snapshot", "save", SNAPSHOT)
    cloud.run("record", place / "scheduling.json")
    cloud.run("calls", "start")
    delete(cloud.login("demo"), boot(demo, name="recorded")["id"])
    cloud.run("calls", "save", place / "calls.json")


def keep(archive: Path) -> None:
    """Make the archive."""
    with tempfile.TemporaryDirectory(prefix="kilonova-", dir="/tmp") as folder:  # the cell registry has this path
        place = Path(folder)
        state, slow = place / "state", place / "slow.conf"
        delays = "".join(f"{name}_delay = 60\n" for name in ("spawn", "destroy", "power", "disk", "snapshot"))
        slow.write_text(f"[simulated]\n{delays}migration_speed = 1\n")
        with up(state, *NETWORKS) as cloud:
            admin, demo = cloud.login("admin"), cloud.login("demo")
            made = furnish(admin, demo)
            work = begin_work(demo)
            expected: dict[str, Any] = {"made": made, "seen": seen(demo)}
            save_files(cloud, place, demo)
        with up(state, "--config-file", str(slow), end=signal.SIGKILL) as cloud:
            expected["work"] = interrupt(cloud.login("admin"), cloud.login("demo"), work)
        slow.unlink()
        (place / "expected.json").write_text(json.dumps(expected, indent=1))
        archive.parent.mkdir(parents=True, exist_ok=True)
        with tarfile.open(archive, "w:xz", preset=9) as file:
            for path in sorted(place.iterdir()):
                file.add(path, path.name, filter=_plain)


def _plain(info: tarfile.TarInfo) -> tarfile.TarInfo | None:
    info.uid = info.gid = 0
    info.uname = info.gname = ""
    return None if info.name.removeprefix("state/") in _LEFT_OUT else info


def main(commit: str | None = None) -> None:
    """Record the working tree, or a commit."""
    with tempfile.TemporaryDirectory() as folder:
        if commit:
            os.environ.update(environment_of(export(commit, Path(folder))))
        keep(RELEASES / (commit or __version__) / "state.tar.xz")


if __name__ == "__main__":
    main(*sys.argv[1:2])
