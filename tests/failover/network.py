"""Machines that are network namespaces, with a router between them that can drop their packets.

All of it is inside namespaces of the run's own, so no address is reachable from outside, and no process outlives the
run. The run itself is on the router, and reaches every machine also during a partition.
"""

import os
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

from tests.support.processes import KILONOVA, Process
from tests.support.waiting import wait_until

DATA = Path("/run/data")
"""The directory for servers' data. It is in memory, and every user can enter it."""
_INSIDE = "KILONOVA_TEST_FAILOVER_INSIDE"
_UNSHARE = ("unshare", "--net", "--mount", "--ipc", "--pid", "--fork", "--kill-child", "--mount-proc")


def run(*words, **options):
    """Run a command that must succeed, and return its output."""
    done = subprocess.run(list(map(str, words)), capture_output=True, text=True, **options)
    assert done.returncode == 0, f"{words}: {done.stdout}{done.stderr}"
    return done.stdout


def succeeds(*words, seconds=3):
    """Return whether a command succeeds in time."""
    with suppress(subprocess.TimeoutExpired):
        return subprocess.run(words, capture_output=True, timeout=seconds).returncode == 0
    return False


def is_isolated():
    """Return whether this process was started by `run_isolated`."""
    return _INSIDE in os.environ


def run_isolated(module, words):
    """Run a module in new namespaces, and return its exit code. The shell is their init, and reaps orphans."""
    command = [*_UNSHARE, "bash", "-c", '"$@"; exit $?', "init", sys.executable, "-m", module, *words]
    return subprocess.run(["setpriv", "--pdeathsig", "KILL", *command], env=os.environ | {_INSIDE: "1"}).returncode


class Machine:
    """A network namespace with its processes, whose output is in `logs`."""

    def __init__(self, name, address, logs):
        self.name, self.address, self._logs = name, address, logs
        self.data = DATA / name
        self.data.mkdir()
        self.processes = []

    def __repr__(self):
        return self.name

    @property
    def enter(self):
        """The words before a command that is to run on it."""
        return ("nsenter", f"--net=/run/netns/{self.name}")

    def add(self, name, *words, program=KILONOVA, user="root", **environment):
        """Return a new process, which `start` starts."""
        become = ("setpriv", f"--reuid={user}", f"--regid={user}", "--init-groups")
        variables = (f"{key}={value}" for key, value in environment.items())
        command = (*self.enter, *become, "env", *variables, *program)
        self.processes.append(Process(f"{self.name}-{name}", map(str, words), self._logs, command))
        return self.processes[-1]

    def start(self):
        """Start the processes that do not run."""
        for process in self.processes:
            if not process.is_started or process.code is not None:
                process.start()

    def send_signal(self, number):
        """Signal all processes of the machine, also the children of servers. Return their ids."""
        pids = [int(pid) for pid in run("ip", "netns", "pids", self.name).split()]
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(pid, number)
        return pids

    def kill(self):
        """Kill all processes. The kernel still resets connections."""
        wait_until(lambda: not self.send_signal(signal.SIGKILL))
        for process in self.processes:
            process.ends()

    def stop(self):
        """Stop the processes in an orderly way, the last one first."""
        for process in reversed(self.processes):
            process.terminate()
            process.ends(120)


class Network:
    """The router. It creates the machines, whose names resolve on all of them."""

    def __init__(self, logs):
        assert is_isolated()
        self._logs, self._count = logs, 0
        for directory in ("/run", "/dev/shm"):
            run("mount", "-t", "tmpfs", "-o", "mode=1777", "tmpfs", directory)
        DATA.mkdir()
        (DATA / "hosts").write_text(f"127.0.0.1 localhost {os.uname().nodename}\n")
        run("mount", "--bind", DATA / "hosts", "/etc/hosts")
        run("ip", "link", "set", "dev", "lo", "up")
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        run("nft", "add table ip faults; add chain ip faults forward { type filter hook forward priority 0; }")

    def add(self, name):
        """Return a new machine."""
        self._count += 1
        router, address = (f"198.18.{self._count}.{last}" for last in (1, 2))
        run("ip", "-batch", "-", input=(
            f"netns add {name}\nlink add name {name} type veth peer name eth0 netns {name}\n"
            f"address add {router}/24 dev {name}\nlink set dev {name} up\n"
        ))  # fmt: skip
        machine = Machine(name, address, self._logs)
        run(*machine.enter, "ip", "-batch", "-", input=(
            f"link set dev lo up\naddress add {address}/24 dev eth0\nlink set dev eth0 up\n"
            f"route add default via {router}\n"
        ))  # fmt: skip
        with (DATA / "hosts").open("a") as hosts:
            hosts.write(f"{address} {name}\n")
        return machine

    def drop(self, source=None, target=None):
        """Drop the packets from a machine to another, without a reply. None is any machine."""
        matches = [f'{key} "{one.name}"' for key, one in (("iifname", source), ("oifname", target)) if one]
        added = run("nft", "--echo", "--handle", f"add rule ip faults forward {' '.join(matches)} drop")
        return added.split("# handle ")[1].split()[0]

    def restore(self, *rules):
        """End what `drop` has returned."""
        for rule in rules:
            run("nft", f"delete rule ip faults forward handle {rule}")
