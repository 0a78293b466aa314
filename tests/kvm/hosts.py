"""The emulated KVM hosts, as their operator reaches them: with SSH, systemd and a power switch."""

import fcntl
import shlex
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from tests.openstack.access import ETC, User, control, output, wait_long
from tests.openstack.project import BOOT_ID
from tests.support.doctor import parse_report

AGENT = "kilonova-libvirt-agent"
AGENT_FILE = "/etc/kilonova/libvirt-agent.conf"
INSTANCES = "/var/lib/kilonova-compute/instances"


def in_parallel(function, items):
    """Return the results of a function for each item. Each emulated host has a core of its own."""
    with ThreadPoolExecutor() as pool:
        return list(pool.map(function, items))


@contextmanager
def exclusive_nfs_server():
    """Keep the tests of the other host from using the NFS server, which one of them freezes."""
    with open("/run/nfs-server.lock", "w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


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
        self.run(f"cp -p --no-clobber {AGENT_FILE} ~/original.conf; cp -p ~/original.conf {AGENT_FILE}")
        self.append(AGENT_FILE, options)
        self.run(f"systemctl restart {AGENT}")
        self.await_agent()

    def doctor(self, user="root", changes=""):
        """Return the checks of `kilonova doctor` by name. changes: the text of a file that is read last."""
        self.run("install -m 644 /dev/null /run/changes.conf")
        self.append("/run/changes.conf", changes)
        options = f"--format json --timeout 300 --config-file {AGENT_FILE} --config-file /run/changes.conf"
        printed = self.run(f"cd /; set +e; runuser -u {user} -- kilonova doctor {options}; echo $?")
        report, _, code = printed.rpartition("\n")
        return parse_report(report, int(code))

    def reboot(self):
        with self._new_boot():
            self.run("systemd-run --quiet --on-active=2 systemctl reboot")

    def lose_power(self):
        with self._new_boot():
            control("signal", "KILL", self.name)
            control("stop", self.name)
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
