"""A single-threaded cloud for crash tests: the real components, on SQLite files copied from a template.

Placement, network, volumes and images are the embedded services behind their real clients. The agent, simulated driver,
scheduler and conductor are assembled as in every deployment. The clock jumps, casts run on demand, and a kill
discards the in-memory state. Every external side effect is counted by `Faults` as a possible crash point.
"""

from __future__ import annotations

import shutil
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from contextlib import ExitStack, closing
from contextvars import copy_context
from dataclasses import dataclass, field, replace
from functools import cache
from pathlib import Path
from typing import Any

from kilonova.agent.service import Agent
from kilonova.agent.settings import AgentSettings
from kilonova.bus.in_process import LocalBus
from kilonova.bus.notifications import Notifications
from kilonova.cells.cell_databases import Cells
from kilonova.clients.rest import FixedToken, RestClient
from kilonova.compute.api_context import ApiContext
from kilonova.compute.initial_data import bootstrap_cells, bootstrap_flavors
from kilonova.compute.servers import external_events
from kilonova.compute.settings import ComputeSettings
from kilonova.conductor.service import Conductor
from kilonova.conf.load import load
from kilonova.conf.overrides import Overlay
from kilonova.core import clock, ids
from kilonova.core.concurrency import runtime
from kilonova.core.context import Context, preserved, service_context
from kilonova.db import api_schema, cell_schema
from kilonova.db.queries.hosts import AgentDirectory
from kilonova.embedded.external_events import Event
from kilonova.embedded.images import app as images
from kilonova.embedded.images.bootstrap import bootstrap as bootstrap_images
from kilonova.embedded.network import app as network
from kilonova.embedded.network.topology import bootstrap as bootstrap_network
from kilonova.embedded.volumes import app as volumes
from kilonova.embedded.volumes import server_events
from kilonova.placement import app as placement
from kilonova.placement.store.db_sync import prepare as prepare_placement
from kilonova.sql.engine import Database
from kilonova.sql.migrate import prepare
from kilonova.virt.driver import GuestState
from kilonova.virt.simulated.driver import SimulatedDriver
from kilonova.virt.simulated.settings import SimulatedSettings
from kilonova.wiring.api_context import create_api_context
from kilonova.wiring.conductor_assembly import create_conductor
from kilonova.wiring.process_components import build_clients
from kilonova.wiring.scheduler_assembly import create_scheduler
from kilonova.workflows.catalogue import WORKFLOWS
from kilonova.workflows.engine.step import Workflow
from tests.support.clock import AdjustableClock
from tests.support.stepper import Stepper
from tests.workflows.fake_cyborg import Cyborg
from tests.workflows.fake_manila import Manila
from tests.workflows.faulty_services import (
    SERVICE,
    CloudSources,
    ComputeForVolumes,
    FaultyDriver,
    FaultyTransport,
    LossyBus,
    SlowNetwork,
    wrap_with_agent_kill,
    wrap_with_fake_auth,
)
from tests.workflows.harness import (
    Change,
    Crash,
    Faults,
    FaultyDatabase,
    ManualPool,
    ManualTimers,
    _changed,
    end_holds,
    expire_leases,
    live_rows,
)
from tests.workflows.temp_folders import create_fast_temp_folder

PROJECT, USER = "d" * 32, "u" * 32
HOSTS = 4
DATABASES = ("api", "cell0", "cell1", "network", "volumes", "images", "placement")
KEY = ids.new_key()
TOKEN, ROLES = "the-token-of-the-user", ["member", "reader"]
QUOTAS = {**ComputeSettings().quotas, "instances": -1, "cores": -1, "ram": -1}


@dataclass
class Process:
    """The in-memory state of the cloud's process, which a kill discards."""

    pool: ManualPool
    bus: LocalBus
    api: ApiContext
    directory: AgentDirectory
    agent: Agent | None = None
    conductor: Conductor | None = None
    timers: ManualTimers | None = None


@dataclass
class Cloud:
    """A test cloud: databases and external services that survive a kill, and the current process."""

    folder: Path
    settings: ComputeSettings = field(default_factory=lambda: ComputeSettings(quotas=QUOTAS, shelved_offload_time=-1))
    slow_plug: bool = False
    faults: Faults = field(default_factory=Faults)
    change: Change | None = None
    away: set[str] = field(default_factory=set)
    refuse: dict[tuple[str, str], tuple[str, int, bytes]] = field(default_factory=dict)
    bad_hosts: set[str] = field(default_factory=set)
    fatal_hosts: set[str] = field(default_factory=set)
    bad_names: set[str] = field(default_factory=set)
    failing_spawns: int = 0
    calls: list[str] = field(default_factory=list)
    spawns: list[tuple[str, str]] = field(default_factory=list)
    password_keys: tuple[str, ...] = (KEY,)
    passwords: list[str | None] = field(default_factory=list)
    own_volumes: frozenset[str] = frozenset()
    hold_events: bool = False
    number: int = 0
    hosts: SimulatedSettings = field(default_factory=lambda: SimulatedSettings(assume_guest_agent=True))
    agent_settings: AgentSettings = field(default_factory=lambda: AgentSettings(periodic_enable=False))
    options: dict[str, Any] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.clock = AdjustableClock(clock.utcnow(), tick=1e-6)
        self._installed = ExitStack()
        self._installed.callback(clock.install, clock.install(self.clock))
        self._installed.enter_context(runtime.use(Stepper(self.clock)))  # never stepped: tests choose each periodic run
        self.context = Context(user_id=USER, project_id=PROJECT, roles=ROLES, auth_token=TOKEN, overwrite=False)
        self.users = {TOKEN: self.context}
        self.files = {name: Database(f"sqlite:///{self.folder}/{name}.db", pool_size=2) for name in DATABASES}
        self._open_services()
        bootstrap_cells(self.files["api"], "cell0", "cell1", "local:///")
        self.process = self._process()
        self.start_agent()
        self.start_conductor()
        self.settle()

    def close(self) -> None:
        """Close all files, so that the folder can be removed."""
        self.stop_agent()
        for database in self.files.values():
            database.dispose()
        self._installed.close()

    # -- parts ---------------------------------------------------------------------------------------------------------

    def _open_services(self, compute: Any = None) -> None:
        compute = compute or ComputeForVolumes(self)  # which gets no events: `pump` takes them from the outboxes
        self.net = network.make_app(self.files["network"], notifier=compute)
        self.disks = volumes.make_app(
            self.files["volumes"], images=lambda _ctx, image: self.images.show(image), compute=compute
        )
        self.placement_app, self.cyborg, self.manila = placement.make_app(self.files["placement"]), Cyborg(), Manila()
        rest = {
            "glance": self._rest("images", images.make_app(self._pictures()), "/"),
            "neutron": self._rest("network", self.net, ""),
            "cinder": self._rest("volume", self.disks, "/v3"),
            "placement": self._rest("placement", self.placement_app, ""),
            "cyborg": self._rest("accelerator", self.cyborg, ""),
            "manila": self._rest("shared-file-system", self.manila, ""),
        }
        self.clients = build_clients(rest.get)
        if self.slow_plug:
            self.clients = replace(self.clients, network=SlowNetwork(rest["neutron"]))
            self.clients.network.plugged = set()
        for name in ("images", "network", "volumes", "placement", "accelerators", "shares"):
            setattr(self, name, getattr(self.clients, name))

    @property
    def conf(self) -> Overlay:
        return Overlay(_load_defaults(), self.options)

    def _create_context(self, cells: Cells, bus: LocalBus) -> tuple[ApiContext, AgentDirectory]:
        (self.cell1,) = (cell.uuid for cell in cells)
        return create_api_context(self.settings, cells, bus, self.clients, Notifications(None), self.password_keys)

    def _start_scheduler(self, api: ApiContext) -> None:
        for part in create_scheduler(self.conf, api.cells, api.bus, self.clients, api.notifications, "scheduler").parts:
            part.start()

    def _pictures(self) -> Any:
        return images.make_context(self.files["images"], self.folder / "pictures")

    def _behind(self, name: str, app: Any) -> Any:
        return wrap_with_fake_auth(app, "", self.users if name in ("volume", "images") else None)

    def _rest(self, name: str, app: Any, path: str) -> RestClient:
        way, own = FaultyTransport(self._behind(name, app), name, self), FixedToken("token")
        return RestClient(name, f"http://{name}{path.rstrip('/')}", way, own, service_tokens=own)

    def _process(self) -> Process:
        pool = ManualPool()
        bus = LossyBus(pool, self)
        api, directory = self._create_context(Cells(self._faulty("api"), self._faulty), bus)
        self._start_scheduler(api)
        return Process(pool, bus, api, directory)

    def _faulty(self, name: str) -> FaultyDatabase:
        return _CloudFaultyDatabase(self.files[name], self)

    def start_agent(self) -> None:
        """Start the agent, which then accepts commands and sends heartbeats."""
        driver = FaultyDriver(str(self.folder / "guests.db"), HOSTS, self.hosts, sources=CloudSources(self))
        driver.cloud = self
        self.driver = driver
        self._agent_work = Stepper(self.clock)
        with runtime.use(self._agent_work):
            agent = Agent("agent-1", self.process.bus, driver, self.placement, self.agent_settings, self.folder)
        agent._state.store_result = wrap_with_agent_kill(self, agent._state.store_result)
        agent.start()
        self.process.agent = agent

    def stop_agent(self) -> None:
        """Kill the agent; its guests keep running."""
        agent, self.process.agent = self.process.agent, None
        if agent is not None:
            self._agent_work.loops.clear()
            runtime.get().loops.clear()
            agent._stop_accepting()
            agent._state.close()
            self.driver.close()

    def guests_on(self, host: str | None) -> Sequence[GuestState]:
        """The guests of a host, also while its agent is down."""
        if host is None:
            return ()
        if self.process.agent is not None:
            return self.driver.guests(host)
        with closing(SimulatedDriver(str(self.folder / "guests.db"), hosts=HOSTS)) as driver:
            return driver.guests(host)

    def start_conductor(self, *, me: str = "conductor-0") -> None:
        """Start a conductor with no in-memory state."""
        p = self.process
        workflows: Sequence[Workflow] = [_changed(one, self.change) if self.change else one for one in WORKFLOWS]
        p.timers = ManualTimers(self.clock)
        conductor = create_conductor(
            self.conf, p.api, p.directory, me, self.cell1, workflows=workflows, pool=p.pool, timers=p.timers
        )
        p.conductor, self.rounds = conductor.service, conductor.reconcilers
        p.conductor.serve(p.bus, conductor.handlers)
        self.recovered = False

    # -- death ---------------------------------------------------------------------------------------------------------

    def kill(self, *, whole: bool) -> None:
        """Kill the whole process; or only the conductor, and another one takes over after its lease."""
        agent_in_it = self.process.agent is not None
        if whole:
            self.stop_agent()
            for waiting in self._waiting():
                waiting.clear()
            self.process = self._process()
            self._tell_again()
            if agent_in_it:
                self.start_agent()
            self.start_conductor(me=f"conductor-{self.number}")
            return
        conductor = self.process.conductor
        conductor._stop_serving()
        self.process.pool.tasks.clear()
        for name in self.process.api.databases():
            expire_leases(*self.process.api.database(name))
        if agent_in_it and self.process.agent is not None and self.process.agent._dispatcher.list_in_flight():
            self.stop_agent()  # it was killed in the middle of a command
            self.start_agent()
        self.number += 1
        self.start_conductor(me=f"conductor-{self.number}")

    def _tell_again(self) -> None:
        """Queue lost events again, as the network and volume services do at startup (`AppWithEvents.start`)."""
        for service, waiting in zip((self.net, self.disks), self._waiting(), strict=True):
            waiting.extend(service.lost())

    def _waiting(self) -> list[deque[Event]]:
        """The events that the network service and the volume service have not sent yet."""
        return [service.outbox._queue for service in (self.net, self.disks) if service.outbox is not None]

    # -- life ----------------------------------------------------------------------------------------------------------

    def run(self, *, whole: bool = True, until: Callable[[], bool] | None = None, most: int = 4000) -> None:
        """Run until all workflows finish or `until` is true, restarting after any crash that `faults` injects."""
        for _ in range(most):
            try:
                if until is not None and until():
                    return
                if self.step():
                    return
            except Crash:
                self.kill(whole=whole)
        raise AssertionError(f"no end: {live_rows(self.process.api)}")

    def step(self) -> bool:
        """Run one round of pending work and return whether all workflows have finished."""
        p = self.process
        with preserved():
            self._begin_round()
            if p.pool.run() or p.conductor.engine.poll() or p.pool.run() or self.pump():
                return False
            if any(end_holds(*found) for found in self.databases()):  # no request runs here
                return False
            if not p.conductor.engine.live and not live_rows(p.api):
                return True
            assert p.timers.jump(), f"stuck with {live_rows(p.api)}"
            p.conductor.engine.renew()
            if self.faults.lost_wakeups:  # other tests must not need this
                p.conductor.engine.sweep()
        return False

    def _begin_round(self) -> None:
        service_context()
        if not self.recovered:
            self.process.conductor.engine.recover()
            self.recovered = True
        self.beat()

    settle = run

    def work(self) -> None:
        """Run what can run now; time does not move."""
        p = self.process
        with preserved():
            self._begin_round()
            while p.pool.run() or p.conductor.engine.poll() or p.pool.run() or self.pump():
                self.beat()  # a conductor that has just started asks for a heartbeat

    def beat(self) -> None:
        """Run the agent's periodic tasks that are due."""
        if self.process.agent is not None:
            self._agent_work.settle()

    def pump(self) -> bool:
        """Deliver the other services' pending events unless `hold_events` is set; return whether any were sent."""
        waiting = self._waiting()
        if self.hold_events or not (any(waiting) or self.cyborg.binding):
            return False
        batch = [queue.popleft() for queue in waiting for _ in range(len(queue))]
        batch += self.cyborg.resolve()
        if isinstance(self.network, SlowNetwork):
            self.network.plugged |= {one["tag"] for one in batch if one["name"] == "network-vif-plugged"}
        reported = [(one["name"], one["server_uuid"], one["status"], one["tag"]) for one in batch]
        external_events.deliver(self.process.api, self.context, reported)
        server_events.mark_delivered(self.files["volumes"], [one for one in batch if one["name"].startswith("volume-")])
        return True

    # -- for tests -----------------------------------------------------------------------------------------------------

    @property
    def api(self) -> ApiContext:
        return self.process.api

    def databases(self) -> Iterable[tuple[Any, Any]]:
        return [self.process.api.database(name) for name in self.process.api.databases()]


class _CloudFaultyDatabase(FaultyDatabase):
    """A faulty database that reads the cloud's current faults at each write, since a test may replace them."""

    def __init__(self, database: Database, cloud: Cloud) -> None:
        super().__init__(database, cloud.faults)
        self._cloud = cloud

    def write(self) -> Any:
        self._faults = self._cloud.faults
        return super().write()


@cache
def _load_defaults() -> Any:
    return load([], {"host": "controller", "scheduler.discover_hosts_in_cells_interval": 60}, warn=False)


@cache
def template() -> Path:
    """Return a folder with the databases of a cloud whose hosts are all registered; built once per process."""
    return copy_context().run(_build_template)


def _build_template() -> Path:
    ids.seed(10**9)  # no test has this seed, so none draws the ids of the template's resources again
    folder = create_fast_temp_folder() / "template"
    folder.mkdir()
    files = {name: Database(f"sqlite:///{folder}/{name}.db") for name in DATABASES}
    prepare(files["api"], api_schema.metadata, "kilonova.db.migrations.api")
    for name in ("cell0", "cell1"):
        prepare(files[name], cell_schema.metadata, "kilonova.db.migrations.cell")
    bootstrap_flavors(files["api"])
    bootstrap_images(images.make_context(files["images"], folder / "pictures"), owner=PROJECT)
    bootstrap_network(
        files["network"],
        admin_project=SERVICE,
        demo_project=PROJECT,
        private_cidr="127.100.0.0/16",
        public_cidr="127.200.0.0/24",
    )
    volumes.make_app(files["volumes"], images=lambda _ctx, _image: {})
    prepare_placement(files["placement"])
    for database in files.values():
        database.dispose()
    Cloud(folder).close()
    return folder


def new_cloud(folder: Path, **options: Any) -> Cloud:
    """A cloud of its own in a folder that does not exist yet."""
    shutil.copytree(template(), folder)
    return Cloud(folder, **options)
