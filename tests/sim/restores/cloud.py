"""A simulated cloud with an agent on each host, whose databases can be backed up and restored."""

import copy
import shutil
import sqlite3
from contextlib import closing
from dataclasses import dataclass
from functools import partial

from kilonova.agent.service import Agent
from kilonova.agent.settings import AgentSettings
from kilonova.bus.interface import NoConsumer
from kilonova.core import clock
from kilonova.db.queries.hosts import assign_to_offline_agent
from kilonova.embedded.images import app as images
from kilonova.embedded.network import app as network
from kilonova.embedded.volumes import app as volumes
from kilonova.placement import app as placement
from kilonova.wiring.process_components import build_clients
from tests.sim.cloud import SimulatedCloud
from tests.sim.failing_hosts import Machine, QueueingBus
from tests.sim.restores.hypervisors import MarkedHypervisors
from tests.sim.restores.plan import HOSTS
from tests.sim.thread_scheduler import Process
from tests.workflows.faulty_services import CloudSources

_SERVICES = {"network": "network", "volumes": "volume", "images": "images", "placement": "placement"}
"""The service of each database that has one."""
_CLIENTS = {"glance": "images", "neutron": "network", "cinder": "volume", "placement": "placement"}


class DurableBus(QueueingBus):
    """A bus that also keeps the casts of agents while no conductor runs."""

    def cast(self, row, request, *, to="", ctx=None):
        try:
            super().cast(row, request, to=to, ctx=ctx)
        except NoConsumer:
            if row.topic != "conductor" or to:
                raise
            self.queues["conductor"].append(partial(self.cast, row, request, ctx=ctx))


@dataclass
class RestorableCloud(SimulatedCloud):
    """The cloud. lost: the hosts that never return. before_effect: is called before a hypervisor changes anything."""

    def __post_init__(self):
        self.machines = {host: Machine(host) for host in HOSTS}
        self.lost, self.broker_down, self.before_effect = set(), False, lambda: None
        self._apps, self._rest_clients, self._dumps = {}, {}, {}
        self._senders = {name: Process(f"{name} events") for name in ("network", "volumes")}
        super().__post_init__()
        self.bus = DurableBus(self)
        self.driver.close()
        self.driver = MarkedHypervisors(str(self.folder / "guests.db"), len(HOSTS), sources=CloudSources(self))
        self.hypervisors, self.driver.cloud = self.driver, self
        assign_to_offline_agent(self.files["cell1"], "agent-1", HOSTS, clock.after(-3600))

    def close(self):
        super().close()
        for dump in self._dumps.values():
            dump.close()

    # -- processes

    def is_running(self, name):
        return name in self.processes and self.processes[name].alive and (name != "api" or name in self.contexts)

    is_consuming = is_running

    def start(self, name):
        if name not in HOSTS:
            super().start(name)
        elif self.machines[name].on and not self.is_running(name):
            self.processes[name] = Process(name)
            self.runner.start("start", partial(self._begin_host, name), self.processes[name])

    def kill(self, name):
        super().kill(name)
        self.contexts.pop(name, None)

    def switch_off(self, host):
        self.machines[host].on = False
        self.kill(host)
        self.driver.lose_power(host)

    def _begin_host(self, host):
        driver, folder = copy.copy(self.driver), self.folder / host
        driver._hosts = {host: self.driver._hosts[host]}
        folder.mkdir(exist_ok=True)
        settings = AgentSettings(periodic_enable=False, sqlite_synchronous="OFF")
        Agent(host, self.bus, driver, self._build_clients().placement, settings, folder).start()
        self.bus.deliver_queued(host)

    def _begin_conductor(self, name):
        super()._begin_conductor(name)
        self.bus.deliver_queued("conductor")

    def _new_context(self):
        self.clients = self._build_clients()
        return super()._new_context()

    def _build_clients(self):
        """Return clients for one process, so that their caches end with it."""
        return build_clients(lambda name: self._rest_clients.get(_CLIENTS.get(name)))

    # -- services

    def _behind(self, name, app):
        self._apps[name] = app
        return super()._behind(name, lambda *arguments: self._apps[name](*arguments))

    def _rest(self, name, app, path):
        self._rest_clients[name] = super()._rest(name, app, path)
        return self._rest_clients[name]

    def _start_services(self):
        for name in self._senders:
            self._start_sender(name)

    def _start_sender(self, name):
        with self.runner.inside(self._senders[name], RuntimeError):
            self._apps[_SERVICES[name]].start()

    def _restart_service(self, name):
        """Replace a service, with its caches and its unsent events."""
        database = self.files[name]
        self._apps[_SERVICES[name]] = {
            "network": lambda: network.make_app(database, notifier=self),
            "volumes": lambda: volumes.make_app(database, images=lambda _, one: self.images.show(one), compute=self),
            "images": lambda: images.make_app(self._pictures()),
            "placement": lambda: placement.make_app(database),
        }[name]()
        if name in self._senders:
            self._senders[name] = Process(f"{name} events")
            self._start_sender(name)

    # -- backups

    def back_up(self, names):
        """Dump the committed state of databases, without a yield point."""
        for name in names:
            self._dumps[name] = sqlite3.connect(":memory:", check_same_thread=False)
            with closing(sqlite3.connect(self.folder / f"{name}.db")) as source:
                source.backup(self._dumps[name])
        if "images" in names:
            shutil.copytree(self.folder / "pictures", self.folder / "pictures.backup")

    def await_commits(self, names):
        """Wait until no transaction is open, and the services of these databases have answered all requests."""
        serving = {_SERVICES.get(name) for name in names}
        while any(
            worker.open or serving.intersection(process.name for process in worker.processes)
            for worker in self.runner._all
        ):
            self.runner.sleep(0.002)

    def restore(self, names):
        """Load the dumps of databases and restart their services, before any other thread runs."""
        for name in names:
            with closing(sqlite3.connect(self.folder / f"{name}.db")) as target:
                self._dumps[name].backup(target)
        if "images" in names:
            shutil.copytree(self.folder / "pictures.backup", self.folder / "pictures", dirs_exist_ok=True)
        for name in self._senders.keys() & names:
            self.runner.kill(self._senders[name])
        with self.runner.uninterrupted():
            for name in (name for name in names if name in _SERVICES):
                self._restart_service(name)
