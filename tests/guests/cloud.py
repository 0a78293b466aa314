"""A cloud with QEMU guests, started and used as a user would, and its guests."""

from __future__ import annotations

import json
import os
import re
import socket
import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, TypeVar

from kilonova.rootless.client import RootlessNamespace
from tests.support import resources
from tests.support.cloud_process import CloudProcess
from tests.support.compute_client import ComputeClient
from tests.support.processes import KILONOVA
from tests.support.resources import NETWORK
from tests.support.waiting import wait_until

T = TypeVar("T")
PATIENCE = float(os.environ.get("KILONOVA_TEST_PATIENCE", "120"))
"""Seconds after which any waiting fails."""
_SSH_OPTIONS = ("BatchMode=yes", "StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null", "LogLevel=ERROR")


wait_long = partial(wait_until, seconds=PATIENCE, backoff=1)
"""`wait_until` with a timeout and polling intervals that suit QEMU guests."""


def output(command: Sequence[str | Path]) -> str:
    """Run a command, assert that it succeeds, and return its output."""
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=PATIENCE)
    assert done.returncode == 0, f"{command} ended with {done.returncode}:\n{done.stdout}{done.stderr}"
    return done.stdout.strip()


class GuestCloud:
    """`kilonova up --guests qemu` in a process of its own. The functions of `stage` work with `admin` and `demo`."""

    def __init__(self, directory: Path, options: Sequence[str]) -> None:
        self.directory, self._options, self.control_plane = directory, options, CloudProcess(directory)
        self.guests: list[Guest] = []

    def start(self) -> None:
        """Start the control plane, also after it was stopped or killed."""
        began = time.monotonic()
        self.greeting = self.kilonova("up", "--detach", "--guests=qemu", "--port=0", *self._options)
        self.start_seconds = time.monotonic() - began
        process = json.loads((self.directory / "process.json").read_bytes())
        self.pid: int = process["pid"]
        self.url = process["url"]
        self.admin, self.demo = self.login("admin"), self.login("demo")

    def login(self, user: str) -> ComputeClient:
        """A client of admin, demo or alt_demo."""
        return self.control_plane.login(user, "2.1")

    def command(self, *words: str | Path) -> list[str | Path]:
        """The command line of `kilonova` for this cloud."""
        return ["env", f"KILONOVA_STATE_DIR={self.directory}", *KILONOVA, *words]

    def kilonova(self, *words: str | Path) -> str:
        """Run `kilonova`, assert that it succeeds, and return its output."""
        return output(self.command(*words))

    @property
    def rootless(self) -> RootlessNamespace:
        return RootlessNamespace(self.directory / "yard")

    @property
    def image(self) -> str:
        """The id of the image tiny."""
        return resources.image(self.demo, "tiny")

    def add(self, kind: str, **values: Any) -> str:
        """Create a resource of the network service as demo; its id."""
        return str(self.demo.ok("POST", f"/{kind.replace('_', '-')}s", {kind: values}, service=NETWORK)[kind]["id"])

    def open_port(self, group: str, port: int, **more: str) -> str:
        """Add a rule for a TCP port to a security group; the rule's id."""
        rule = {"direction": "ingress", "protocol": "tcp", "port_range_min": port, "port_range_max": port}
        return self.add("security_group_rule", security_group_id=group, **rule, **more)

    def create(self, name: str, **values: Any) -> Guest:
        """Ask for a server of demo: m1.nano, tiny, on the network private, with only port 22 open."""
        image = {} if "block_device_mapping_v2" in values else {"imageRef": self.image}
        usual = {"name": name, "key_name": "kilonova", "security_groups": [{"name": "ssh"}], **image}
        self.guests.append(Guest(self, resources.create(self.demo, **usual | values), name))
        return self.guests[-1]

    def boot(self, name: str, **values: Any) -> Guest:
        """A new guest that is ready for a login."""
        return self.create(name, **values).booted()


@contextmanager
def running(directory: Path, *options: str) -> Iterator[GuestCloud]:
    """A new cloud with the image tiny and the security group ssh. options: those of `kilonova up`."""
    cloud = GuestCloud(directory, options)
    try:
        cloud.start()
        cloud.kilonova("image", "tiny")
        cloud.open_port(cloud.add("security_group", name="ssh"), 22)
        yield cloud
    finally:
        subprocess.run(cloud.command("down", "--guests"), stdout=subprocess.DEVNULL, timeout=PATIENCE)


@dataclass
class Guest:
    """A server of the image tiny."""

    cloud: GuestCloud
    id: str
    name: str
    _boot_ids: frozenset[str] = frozenset()
    _floating_ip: str = ""

    def show(self) -> dict[str, Any]:
        """The server as an administrator sees it."""
        return dict(self.cloud.admin.get(f"/servers/{self.id}")["server"])

    @property
    def host(self) -> str:
        return str(self.show()["OS-EXT-SRV-ATTR:host"])

    @property
    def port(self) -> dict[str, Any]:
        return dict(self.cloud.demo.get(f"/ports?device_id={self.id}", service=NETWORK)["ports"][0])

    @property
    def fixed_ip(self) -> str:
        return str(self.port["fixed_ips"][0]["ip_address"])

    @property
    def floating_ip(self) -> str:
        """Is created at its first use."""
        return self._floating_ip or self.add_floating_ip("public")

    def add_floating_ip(self, network: str) -> str:
        """Create the floating IP for logins in the external network of this name, and return its address."""
        external = resources.network(self.cloud.demo, network)
        made = self.cloud.add("floatingip", floating_network_id=external, port_id=self.port["id"])
        shown = self.cloud.demo.get(f"/floatingips/{made}", service=NETWORK)["floatingip"]
        self._floating_ip = shown["floating_ip_address"]
        return self._floating_ip

    def becomes(self, status: str) -> Guest:
        """Wait until the server has this status and no task."""

        def reached() -> bool:
            shown = self.show()
            assert status == "ERROR" or shown["status"] != "ERROR", shown.get("fault")
            return shown["status"] == status and shown["OS-EXT-STS:task_state"] is None

        wait_long(reached, explain=self.show)
        return self

    def act(self, action: str, value: Any = None, then: str = "ACTIVE") -> Guest:
        """Send an action as the administrator, and wait for the status that follows."""
        self.cloud.admin.ok("POST", f"/servers/{self.id}/action", {action: value})
        return self.becomes(then)

    def console(self) -> str:
        """Return the guest's serial console output; empty while the server has no console."""
        answer = self.cloud.demo.request("POST", f"/servers/{self.id}/action", {"os-getConsoleOutput": {}})
        return str(answer.body["output"]) if answer.status == 200 else ""

    def says(self, pattern: str, times: int = 1) -> Any:
        """Wait until a regular expression occurs so often on the console; its last match, as `re.findall` has it."""
        return wait_long(lambda: re.findall(pattern, self.console())[times - 1 :], explain=self.console)[-1]

    def booted(self, status: str = "ACTIVE") -> Guest:
        """Wait for the end of a boot that no earlier call has seen."""
        self.becomes(status)
        ready = re.compile(r"GUEST: ready .* boot id ([-\w]{36})")
        self._boot_ids |= wait_long(lambda: set(ready.findall(self.console())) - self._boot_ids, explain=self.console)
        return self

    def ssh(self, command: str) -> list[str]:
        """The command line of a login through the floating IP, once the guest answers there."""
        port = wait_long(lambda: next((port for port in (20022, 22) if _greets(self.floating_ip, port)), None))
        options = [f"-o{option}" for option in _SSH_OPTIONS]
        key = self.cloud.directory / "ssh/id_ed25519"
        return ["ssh", "-F/dev/null", *options, f"-i{key}", f"-p{port}", f"root@{self.floating_ip}", command]

    def run(self, command: str) -> str:
        """Run a shell command in the guest, assert that it succeeds, and return its output."""
        return output(self.ssh(command))

    def qemu(self) -> list[int]:
        """The ids of the guest's QEMU processes."""
        found = []
        for file in Path("/proc").glob("[0-9]*/cmdline"):
            with suppress(OSError):
                if f"\0-uuid\0{self.id}\0".encode() in file.read_bytes():
                    found.append(int(file.parent.name))
        return found

    def boots(self) -> int:
        """How often the guest has booted from its disk, by its own count."""
        return int(self.run("cat /var/lib/boots"))

    def delete(self) -> None:
        """Delete the server, if it exists, and wait until it is gone."""
        self.cloud.demo.request("DELETE", f"/servers/{self.id}")
        wait_long(lambda: self.cloud.demo.status("GET", f"/servers/{self.id}") == 404, explain=self.show)


def _greets(address: str, port: int) -> bool:
    try:
        with socket.create_connection((address, port), timeout=5) as connection:
            return connection.recv(64).startswith(b"SSH-2.0-dropbear")
    except OSError:
        return False
