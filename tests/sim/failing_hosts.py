"""A simulated cloud whose hosts each have an agent, a power switch and a network link that can fail."""

import copy
from collections import defaultdict
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import partial

from kilonova.agent.service import Agent
from kilonova.agent.settings import AgentSettings
from kilonova.clients.fencing import FencingFailed
from kilonova.conductor.ha.attempt import CHECK_VALID_S
from kilonova.conf.overrides import Overlay
from kilonova.core import clock, states
from kilonova.core.errors import TryAgain, Unavailable
from kilonova.core.metrics import OFF
from kilonova.db.queries.hosts import assign_to_offline_agent
from kilonova.virt.simulated.settings import SimulatedSettings, generate_host_names
from kilonova.wiring.conductor_assembly import create_host_monitor
from tests.sim.cloud import Bus, SimulatedCloud
from tests.sim.hypervisors import Hypervisors
from tests.sim.thread_scheduler import Process, current
from tests.workflows.faulty_services import CloudSources

HOSTS = generate_host_names(7)
"""Two of them are within `max_silent_percent`, and three are not."""
STARTUP_DELAY, DOWN_TIME = 70.0, 60.0
SERVER_MB = 192


@dataclass
class Machine:
    """A host. cut: nothing reaches it. no_broker: it only fails to reach the broker. since: its last return.

    responded_at: when it last responded to a check while its agent was killed.
    """

    name: str
    on: bool = True
    cut: bool = False
    no_broker: bool = False
    since: float = 0.0
    responded_at: float = float("-inf")
    devices: tuple[str, ...] = ("works",)

    @property
    def responds(self):
        return self.on and not self.cut


class WatchedHypervisors(Hypervisors):
    """Hypervisors that check after each command that no server runs twice."""

    def start(self, host, guest, *, paused=False):
        with self._watched():
            return super().start(host, guest, paused=paused)

    def power(self, host, server, state, timeout):
        with self._watched():
            return super().power(host, server, state, timeout)

    def land(self, host, server, migration, handover):
        with self._watched():
            return super().land(host, server, migration, handover)

    def has_shared_files(self, host, _server):
        return host in self.cloud.sharing

    @contextmanager
    def _watched(self):
        try:
            yield
        finally:
            running = self.list_running()
            if twice := {server: hosts for server, hosts in running.items() if len(hosts) > 1}:
                self.cloud.violations.append(f"at {self.cloud.runner.seconds:.1f} s servers run twice: {twice}")

    def list_running(self):
        running = defaultdict(list)
        for host in HOSTS:
            for guest in self._store.list_guests(host):
                if guest.power_state == states.RUNNING:
                    running[guest.spec.uuid].append(host)
        return running

    def lose_power(self, host):
        for guest in self._store.list_guests(host):
            self._store.update(replace(guest, power_state=states.SHUTDOWN))


class QueueingBus(Bus):
    """A bus that keeps the casts to an unreachable agent, as a broker does, also while its host reboots."""

    def __init__(self, cloud):
        super().__init__(cloud)
        self.queues = defaultdict(list)

    def call(self, row, request, *, to="", ctx=None):
        self._require_broker()
        if to in HOSTS and not self._cloud.is_consuming(to):
            self._cloud.runner.sleep(5)
            raise Unavailable("The agent has not replied.")
        reply = super().call(row, request, to=to, ctx=ctx)
        self._require_broker()
        return reply

    def cast(self, row, request, *, to="", ctx=None):
        self._require_broker()
        if to in HOSTS and not self._cloud.is_consuming(to):
            self.queues[to].append(partial(self.cast, row, request, to=to, ctx=ctx))
        else:
            super().cast(row, request, to=to, ctx=ctx)

    def deliver_queued(self, host):
        for cast in self.queues.pop(host, ()):
            try:
                cast()
            except Unavailable:
                self.queues[host].append(cast)

    def _require_broker(self):
        sender = self._cloud.machines.get(current().processes[-1].name) if current().processes else None
        if self._cloud.broker_down or (sender and (sender.cut or sender.no_broker)):
            raise Unavailable("The broker is unreachable.")


@dataclass
class FenceDevice:
    """A fence device whose name says what it does: works, fails or hangs."""

    cloud: "FailingCloud"
    machine: Machine
    name: str

    def power_off(self):
        cloud, machine = self.cloud, self.machine
        cloud.fenced.append(machine.name)
        if machine.responds and cloud.runner.seconds - machine.since > CHECK_VALID_S:
            cloud.violations.append(f"at {cloud.runner.seconds:.1f} s the reachable host {machine.name} is fenced")
        if cloud.runner.seconds - machine.responded_at < DOWN_TIME:
            cloud.violations.append(f"at {cloud.runner.seconds:.1f} s {machine.name} is fenced soon after a response")
        cloud.runner.sleep(60 if self.name == "hangs" else cloud.runner.random.uniform(0.1, 4))
        if self.name != "works":
            raise FencingFailed(reason=f"The device {self.name}.")
        cloud.switch_off(machine.name)
        cloud.on_fenced(machine.name)
        cloud.runner.sleep(cloud.runner.random.uniform(0, 2))


@dataclass
class FailingCloud(SimulatedCloud):
    """The cloud, which is also the conductors' `Fencing`.

    slots: for how many servers the hosts have room that are smaller than usual. sharing: the hosts on one NFS share.
    """

    slots: dict[str, int] = field(default_factory=dict, kw_only=True)
    sharing: tuple[str, ...] = field(default=(), kw_only=True)

    def __post_init__(self):
        self.machines = {host: Machine(host) for host in HOSTS}
        self.violations, self.fenced = [], []
        self.broker_down = self.database_down = False
        self.on_fenced = lambda host: None
        super().__post_init__()
        self.bus = QueueingBus(self)
        self.driver.close()
        memory = {host: 513 + SERVER_MB * count for host, count in self.slots.items()}  # 512 MiB are reserved
        settings = SimulatedSettings(named_hosts=tuple(f"{host}::{memory.get(host, '')}:" for host in HOSTS))
        self.driver = WatchedHypervisors(str(self.folder / "guests.db"), None, settings, CloudSources(self))
        self.hypervisors, self.driver.cloud, self.driver.look_each = self.driver, self, 1e6
        assign_to_offline_agent(self.files["cell1"], "agent-1", HOSTS, clock.after(-3600))
        self.files["cell1"].write = partial(self._write, self.files["cell1"].write)

    def _write(self, write):
        if self.database_down:
            raise TryAgain("The database is read-only.")
        return write()

    def start(self, name):
        if name not in HOSTS:
            super().start(name)
        elif self.machines[name].on and not (name in self.processes and self.processes[name].alive):
            self.processes[name] = Process(name)
            self.runner.start("start", partial(self._begin_host, name), self.processes[name])

    def _begin_host(self, host):
        driver, folder = copy.copy(self.driver), self.folder / host
        driver._hosts = {host: self.driver._hosts[host]}
        folder.mkdir(exist_ok=True)
        settings = AgentSettings(periodic_enable=False, sqlite_synchronous="OFF")
        Agent(host, self.bus, driver, self.placement, settings, folder).start()
        self.bus.deliver_queued(host)

    def _begin_conductor(self, name):
        super()._begin_conductor(name)
        conf = Overlay(self.conf, {"ha.startup_delay": STARTUP_DELAY})
        create_host_monitor(conf, self._new_context()[0], self.cell1, OFF, self).start()

    def is_consuming(self, host):
        machine, agent = self.machines[host], self.processes.get(host)
        is_running = agent is not None and agent.alive and agent.stalled_until <= self.runner.seconds
        return is_running and machine.responds and not machine.no_broker

    def switch_off(self, host):
        self.machines[host].on = False
        self.kill(host)
        self.driver.lose_power(host)

    def repair(self, host):
        """Reconnect a host, switch it on, and start its agent."""
        machine = self.machines[host]
        if not machine.responds:
            machine.since = self.runner.seconds
        machine.on, machine.cut, machine.no_broker, machine.responded_at = True, False, False, float("-inf")
        self.processes[host].stalled_until = 0
        if self.processes[host].alive:
            self.bus.deliver_queued(host)
        self.start(host)

    def check(self, host, _address):
        if not self.machines[host].responds:
            self.runner.sleep(3)
        if self.machines[host].responds and not self.processes[host].alive:
            self.machines[host].responded_at = self.runner.seconds
        return "It responds." if self.machines[host].responds else None

    def list_devices(self, host):
        return [FenceDevice(self, self.machines[host], name) for name in self.machines[host].devices]
