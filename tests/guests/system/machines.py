"""Compute hosts as operators have them, made of namespaces: a system libvirtd and Open vSwitch, run by root.

Two of them have a cable for management between them, and another one between their integration bridges.
"""

from __future__ import annotations

import ctypes
import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from kilonova.virt.libvirt.host import python_binding
from kilonova.virt.libvirt.host.hypervisor import run_locally

QEMU_USER = "libvirt-qemu"
_PROGRAMS = ("libvirtd", "virtlogd", "ovs-vswitchd", "qemu-system-x86_64", "swtpm_setup")
_NAMESPACES = ("--net", "--mount", "--uts")


@dataclass(frozen=True)
class Machine:
    """A compute host made of namespaces.

    root: the directory that holds its /run and /var. pid: a process in its namespaces.
    """

    name: str
    address: str
    root: Path
    pid: int

    @property
    def uri(self) -> str:
        return f"qemu:///system?socket={self.root}/run/libvirt/libvirt-sock"

    @property
    def enter(self) -> list[str]:
        """The words before a command that is to run on it."""
        return ["nsenter", f"--target={self.pid}", *_NAMESPACES, f"--pid=/proc/{self.pid}/ns/pid_for_children"]

    def run(self, argv: Sequence[str]) -> str:
        return run_locally([*self.enter, *argv])

    @contextmanager
    def network(self) -> Iterator[None]:
        """Put this thread into the machine's network, with the sockets and threads that it makes meanwhile."""
        setns = ctypes.CDLL(None).setns
        with Path("/proc/thread-self/ns/net").open() as own, Path(f"/proc/{self.pid}/ns/net").open() as other:
            assert setns(other.fileno(), 0) == 0
            try:
                yield
            finally:
                assert setns(own.fileno(), 0) == 0


@contextmanager
def two_machines(cache: Path, qemu_user: str = QEMU_USER) -> Iterator[tuple[Machine, Machine]]:
    """Skips the test where they cannot be made. cache: a directory in which libvirt keeps what it knows of QEMU."""
    if os.geteuid() != 0 or not all(map(shutil.which, _PROGRAMS)) or python_binding.get_import_error():
        pytest.skip(f"System hosts need root, libvirt's Python binding, and {', '.join(_PROGRAMS)}.")
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="kilonova-", dir="/var/tmp")))
        directory.chmod(0o711)  # QEMU's user cannot enter the directories of pytest
        one, two = (stack.enter_context(_machine(number, directory, cache, qemu_user)) for number in (1, 2))
        for cable in ("management", "fabric"):
            run_locally(f"ip link add name {cable} netns {one.pid} type veth peer name {cable} netns {two.pid}".split())
        for machine in (one, two):
            machine.run(["ip", "address", "add", f"{machine.address}/24", "dev", "management"])
            machine.run(["ip", "link", "set", "dev", "management", "up"])
            machine.run(["ip", "link", "set", "dev", "fabric", "up"])
            machine.run(["ovs-vsctl", "add-port", "br-int", "fabric"])
        yield one, two


def connect_by_ssh(machines: Sequence[Machine]) -> None:
    """Let root of each machine log in to the others, with a new key that is their host key too."""
    key = machines[0].root / "key"
    run_locally(["ssh-keygen", "-t", "ed25519", "-N", "", "-f", str(key)])
    client = f"IdentityFile {key}\nIdentitiesOnly yes\nStrictHostKeyChecking no\nUserKnownHostsFile /run/known_hosts\n"
    server = f"HostKey {key}\nAuthorizedKeysFile {key}.pub\nStrictModes no\nPasswordAuthentication no\n"
    for machine in machines:
        (machine.root / "etc/ssh/ssh_config").write_text(client)
        (machine.root / "etc/ssh/sshd_config").write_text(server)
        machine.run(["/usr/sbin/sshd"])


@contextmanager
def _machine(number: int, directory: Path, cache: Path, qemu_user: str) -> Iterator[Machine]:
    name, script = ("one", "two")[number - 1], Path(__file__).with_name("host.sh")
    command = ["unshare", *_NAMESPACES, "--pid", "--kill-child", "--mount-proc", script, name, directory / name]
    with subprocess.Popen(
        [*map(str, command), cache, qemu_user], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as init:
        assert init.stdout.readline() == b"ready\n", f"{name} has not started"
        yield Machine(name, f"198.51.100.{number}", directory / name, init.pid)
