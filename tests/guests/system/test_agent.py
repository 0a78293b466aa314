"""`kilonova agent` with the libvirt driver on two system hosts, and the other services as separate processes."""

from __future__ import annotations

import socket
import sys
from base64 import b64encode
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from kilonova.virt.libvirt.host.hypervisor import run_locally
from tests.deploy.balancer import Balancer
from tests.deploy.deployment import Deployment, deployment
from tests.deploy.users_and_invariants import DeploymentUsers
from tests.guests.cloud import PATIENCE, output, wait_long
from tests.guests.system.machines import QEMU_USER, Machine, connect_by_ssh, two_machines
from tests.rabbitmq import broker
from tests.support.processes import KILONOVA, ROOT, Process, end
from tests.support.resources import create, delete, wait_for_status

pytestmark = [pytest.mark.root, pytest.mark.full]

EXAMPLE = ROOT / "examples/config/libvirt-agent.conf"
IMAGE, HOST = "/image/v2", "OS-EXT-SRV-ATTR:host"
STATE = "/var/lib/kilonova-compute"
WORDS = "written by the guest"
USER_DATA = f"""#!/bin/sh
ip address add 203.0.113.2/24 dev eth0
echo {WORDS} >/dev/vdb; sync
"""


@pytest.fixture
def device(tmp_path: Path) -> Iterator[Path]:
    (tmp_path / "volume").write_bytes(bytes(1 << 20))
    name = run_locally(["losetup", "--find", "--show", str(tmp_path / "volume")]).strip()
    yield Path(name)
    run_locally(["losetup", "--detach", name])


@pytest.fixture
def machines(qemu_cache: Path) -> Iterator[tuple[Machine, Machine]]:
    with two_machines(qemu_cache) as made:
        connect_by_ssh(made)
        yield made


@pytest.fixture
def people(device: Path, machines: tuple[Machine, Machine], tmp_path: Path) -> Iterator[DeploymentUsers]:
    pytest.importorskip("os_brick")

    def services(made: Deployment) -> None:
        with_device = [sys.executable, "-m", "tests.guests.system.block_volumes", str(device)]
        words = ["embedded", "--config-file", str(made.config)]
        made.processes["embedded"] = Process("embedded", words, tmp_path, with_device)
        made.add("placement", "placement", "--port", str(made.ports.placements[0]))
        made.add("api", "api", "--port", str(made.ports.apis[0]))
        made.add("scheduler", "scheduler")
        made.add("conductor", "conductor")

    with deployment("sqlite", tmp_path, services=services) as made, ExitStack() as stack:
        for agent in [_start_agent(made, machine, stack) for machine in machines]:
            agent.says("ready: ")
        found = DeploymentUsers(made)
        found.settle_in(len(machines))
        yield found


def _start_agent(made: Deployment, machine: Machine, stack: ExitStack) -> Process:
    """An agent with the documented configuration. The services appear on its machine's own loopback."""
    for port in (made.ports.embedded, made.ports.placement, urlsplit(broker()).port or 5672):
        relay = Balancer(port, [port])
        with machine.network():
            listener = socket.create_server(("127.0.0.1", port))
        relay.start(listener)
        stack.callback(relay.stop)
    machine.run(["install", "-d", "-m", "0710", "-g", QEMU_USER, STATE])
    own = machine.root / "agent.conf"
    own.write_text(
        f"[DEFAULT]\nhost = {machine.name}\nmy_ip = {machine.address}\nstate_path = {STATE}\n"
        "[libvirt]\nvirt_type = qemu\n"
    )
    words = ["agent", *(f"--config-file={file}" for file in (EXAMPLE, made.config, own))]
    agent = Process(machine.name, words, made.directory, [*machine.enter, *KILONOVA])
    agent.start()
    stack.callback(end, [agent])
    return agent


def _linux(people: DeploymentUsers, file: Path) -> str:
    output([*KILONOVA, "image", "tiny", "--output", file])
    record = {"name": "tiny", "disk_format": "qcow2", "container_format": "bare", "hw_cdrom_bus": "scsi"}
    image: str = people.demo.ok("POST", "/images", record, service=IMAGE)["id"]
    headers = {"X-Auth-Token": people.demo.token, "Content-Type": "application/octet-stream"}
    people.demo.transport.send("PUT", f"http://cloud{IMAGE}/images/{image}/file", headers, file.read_bytes())
    return image


def _ping(machine: Machine) -> None:
    """Not TCP: the userspace datapath leaves the checksums unfinished that a guest offloads."""
    machine.run(["ping", "-c1", "-w60", "203.0.113.2"])


def test_a_first_guest_has_its_port_and_volume_on_both_hosts(
    people: DeploymentUsers, machines: tuple[Machine, Machine], device: Path, tmp_path: Path
) -> None:
    admin, demo = people.admin.at("2.60"), people.demo
    admin.ok("POST", "/flavors", {"flavor": {"id": "linux", "name": "linux", "vcpus": 1, "ram": 192, "disk": 1}})
    server = create(
        demo,
        flavorRef="linux",
        imageRef=(image := _linux(people, tmp_path / "tiny")),
        config_drive=True,
        user_data=b64encode(USER_DATA.encode()).decode(),
        block_device_mapping_v2=[
            {"source_type": "image", "destination_type": "local", "uuid": image, "boot_index": 0},
            {"source_type": "blank", "destination_type": "volume", "volume_size": 1},
        ],
    )
    action = f"/servers/{server}/action"
    first = wait_for_status(admin, server, "ACTIVE", PATIENCE)[HOST]
    wait_long(lambda: "GUEST: ready" in demo.ok("POST", action, {"os-getConsoleOutput": {}})["output"])
    assert device.read_bytes().startswith(WORDS.encode())
    machines[0].run(["ip", "address", "add", "203.0.113.1/24", "dev", "br-int"])
    machines[0].run(["ip", "link", "set", "br-int", "up"])
    _ping(machines[0])

    admin.ok("POST", action, {"os-migrateLive": {"host": None, "block_migration": "auto"}})
    assert wait_for_status(admin, server, "ACTIVE", PATIENCE)[HOST] != first
    _ping(machines[0])
    admin.ok("POST", action, {"migrate": None})
    assert wait_for_status(admin, server, "VERIFY_RESIZE", PATIENCE)[HOST] == first

    delete(demo, server)
    for machine in machines:
        assert machine.run(["ovs-vsctl", "list-ports", "br-int"]).split() == ["fabric"]
        assert machine.run(["virsh", "list", "--all", "--name"]).split() == []
