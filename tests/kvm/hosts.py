"""The emulated KVM hosts, as their operator reaches them: with SSH, systemd and a power switch."""

import shlex
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from tests.openstack.access import ETC, User, control, output, wait_long
from tests.openstack.project import BOOT_ID

AGENT = "kilonova-libvirt-agent"
AGENT_FILE = "/etc/kilonova/libvirt-agent.conf"
INSTANCES = "/var/lib/kilonova-compute/instances"


def in_parallel(function, items):
    """Return the results of a function for each item. Each emulated host has a core of its own."""
    with ThreadPoolExecutor() as pool:
        return list(pool.map(function, items))


class Host:
    def __init__(self, name):
        self.name, self.ssh = name, ("ssh", f"-F{ETC}/ssh_config", name)
        self._compute = User("admin", "admin").compute

    def run(self, script):
        """Return what a shell script prints. It runs as root, and all its commands must succeed."""
        return output(*self.ssh, f"set -e; {script}")

    def copy(self, source, path):
        with source.open("rb") as file:
            subprocess.run([*self.ssh, f"cat >{path}"], stdin=file, check=True)

    def append(self, path, text):
        self.run(f"echo {shlex.quote(text)} >>{path}")

    @property
    def service(self):
        (service,) = self._compute.get(f"/os-services?host={self.name}&binary=nova-compute")["services"]
        return service

    def await_enabled(self):
        """Wait until the host takes servers. Under emulation, a guest's slow start can disable it for a while."""
        wait_long(lambda: {"state": "up", "status": "enabled"}.items() <= self.service.items(), explain=self._explain)

    def _explain(self):
        return str(self.service)

    def await_agent(self):
        control("call", "await_agent", self.name)
        self.await_enabled()

    def configure(self, options):
        """Restart the agent with its original options, and those in the text of a configuration file."""
        self.run(f"cp -p --no-clobber {AGENT_FILE} /root/original.conf; cp -p /root/original.conf {AGENT_FILE}")
        self.append(AGENT_FILE, options)
        self.run(f"systemctl restart {AGENT}")
        self.await_agent()

    def reboot(self):
        with self._new_boot():
            self.run("systemd-run --quiet --on-active=2 systemctl reboot")

    def lose_power(self):
        with self._new_boot():
            control("signal", "KILL", self.name)
            wait_long(lambda: f"{self.name} stopped" in control("status"))
            control("start", self.name)

    @contextmanager
    def _new_boot(self):
        before = self.run(BOOT_ID)
        yield
        subprocess.run([*self.ssh, "-Oexit"], capture_output=True, check=False)
        ask = [*self.ssh, "-oControlPath=none", BOOT_ID]
        wait_long(
            lambda: subprocess.run(ask, capture_output=True, text=True).stdout.strip() not in ("", before), interval=10
        )
        self.await_agent()
