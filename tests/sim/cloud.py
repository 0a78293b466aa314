"""A complete cloud for deterministic simulation, in which only one thread runs at a time.

Each process (API, scheduler, conductors, agent) has its own `ApiContext` and its own threads, started as in production.
They share databases, the bus and the embedded services. Threads may switch at yield points: the start and end of each
write transaction, bus call or cast, HTTP request and driver command.
"""

from __future__ import annotations

import shutil
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cache, partial
from pathlib import Path
from typing import Any, Final

from kilonova.agent.service import Agent
from kilonova.agent.settings import AgentSettings
from kilonova.bus.in_process import LocalBus
from kilonova.bus.interface import Handler, NoConsumer
from kilonova.bus.rpc_method import Call
from kilonova.cells.cell_databases import Cells
from kilonova.clients.rest import FixedToken, RestClient, TransportError
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import external_events
from kilonova.conductor.reconciler_loop import ReconcilerLoop
from kilonova.core import clock
from kilonova.core.context import Context
from kilonova.db.queries.hosts import AgentDirectory
from kilonova.http.transport import WsgiTransport
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database
from kilonova.virt.driver import GuestState
from kilonova.wiring.conductor_assembly import create_conductor
from kilonova.workflows.engine.settings import EngineSettings
from tests.sim.hypervisors import EFFECT, Hypervisors
from tests.sim.thread_scheduler import Process, SimulatedClock, ThreadScheduler, caller, current
from tests.workflows.cloud import DATABASES, HOSTS, PROJECT, ROLES, TOKEN, USER, Cloud, template
from tests.workflows.faulty_services import CloudSources
from tests.workflows.temp_folders import create_fast_temp_folder

CONDUCTORS: Final = ("conductor-0", "conductor-1")
COMMIT: Final = "commit"
"""The kind of the points just before and after the commit of a transaction."""

_POLL_S: Final = 5.0
"""Half as often as usual, for it is most of what an idle cloud costs."""


@dataclass
class FaultRates:
    """The probability of each random fault, from 0 to 1.

    late_casts, slow_commands: delays of some seconds. away: services that are unreachable.
    """

    lost_casts: float = 0.0
    doubled_casts: float = 0.0
    late_casts: float = 0.0
    lost_answers: float = 0.0
    failing_commands: float = 0.0
    slow_commands: float = 0.0
    away: set[str] = field(default_factory=set)


class PacedDatabase:
    """A database with yield points at the start and end of each write transaction."""

    def __init__(self, database: Database, name: str) -> None:
        self._database, self._name = database, name
        self.dialect, self.url = database.dialect, database.url
        self.read, self.now, self.dispose = database.read, database.now, database.dispose

    @contextmanager
    def write(self) -> Iterator[Connection]:
        me = current()
        runner = me.runner
        where = f"{self._name} by {caller()}" if runner.is_traced else ""
        runner.pause(f"begin {where}")
        with self._database.write() as connection:
            me.open += 1
            try:
                yield connection
                runner.pause(f"commit {where}", COMMIT)
            finally:
                me.open -= 1
        runner.pause(f"committed {where}", COMMIT)


class PacedTransport:
    """An HTTP transport with yield points before the request and after the response."""

    def __init__(self, app: Any, name: str, cloud: SimulatedCloud) -> None:
        self._inner, self._name, self._cloud = WsgiTransport(app), name, cloud
        self._service = Process(name)

    def send(self, method: str, url: str, headers: Any, body: Any) -> Any:
        status, answered, pieces = self.open(method, url, headers, body)
        return status, answered, b"".join(pieces)

    def open(self, method: str, url: str, headers: Any, body: Any) -> Any:
        runner, troubles = self._cloud.runner, self._cloud.troubles
        what = f"{method} {url.split('?')[0]}"
        runner.pause(what)
        if self._name in troubles.away:
            raise TransportError(f"{self._name} is away")
        with runner.inside(self._service, RuntimeError):
            answer = self._inner.open(method, url, headers, body)
        runner.pause(f"{what}: {answer[0]}", EFFECT if method != "GET" and answer[0] < 300 else "")
        if runner.happens(troubles.lost_answers):
            raise TransportError("the connection broke")
        return answer


class Executor:
    """Runs each function in a new simulated thread of the submitting process, or of no process for casts."""

    def __init__(self, runner: ThreadScheduler, name: str, process: Process | None = None) -> None:
        self._turns, self._name, self._process = runner, name, process

    def submit(self, function: Callable[..., object], *arguments: Any) -> None:
        about = str(getattr(arguments[0], "id", ""))[:8] if arguments else ""
        self._turns.start(f"{self._name} {about}".strip(), partial(function, *arguments), self._process)

    def close(self, seconds: float = 5.0) -> None:
        pass


class Broker:
    """Carries casts, each in a thread of its own. Some are late, so that others overtake them."""

    def __init__(self, cloud: SimulatedCloud) -> None:
        self._cloud, self._executor = cloud, Executor(cloud.runner, "cast", Process("broker"))

    def submit(self, function: Callable[..., object], *arguments: Any) -> None:
        self._executor.submit(self._carry, partial(function, *arguments))

    def close(self, seconds: float = 5.0) -> None:
        pass

    def _carry(self, deliver: Callable[[], object]) -> None:
        runner = self._cloud.runner
        if runner.happens(self._cloud.troubles.late_casts):
            runner.sleep(runner.random.uniform(0.01, 5.0))
        deliver()


class Bus(LocalBus):
    """The bus between all processes; it can lose or duplicate casts, and its servers can be killed."""

    def __init__(self, cloud: SimulatedCloud) -> None:
        super().__init__(Broker(cloud))
        self._cloud = cloud
        self._served: list[tuple[Process, Callable[[], None]]] = []

    def call(self, row: Call[Any, Any], request: Any, *, to: str = "", ctx: Context | None = None) -> Any:
        self._cloud.runner.pause(f"call {row.name}")
        answer = super().call(row, request, to=to, ctx=ctx)
        self._cloud.runner.pause(f"call {row.name}: answered")
        return answer

    def cast(self, row: Call[Any, Any], request: Any, *, to: str = "", ctx: Context | None = None) -> None:
        runner, troubles = self._cloud.runner, self._cloud.troubles
        runner.pause(f"cast {row.name}")
        times = 0 if runner.happens(troubles.lost_casts) else 2 if runner.happens(troubles.doubled_casts) else 1
        for _ in range(times):
            super().cast(row, request, to=to, ctx=ctx)

    def serve(self, topic: str, handlers: Mapping[str, Handler], *, address: str = "") -> Callable[[], None]:
        process = current().processes[-1]
        entered = {name: self._entering(process, topic, handler) for name, handler in handlers.items()}
        withdraw = super().serve(topic, entered, address=address)
        self._served.append((process, withdraw))
        return withdraw

    def forget(self, process: Process) -> None:
        """Remove the handlers of a killed process."""
        for server, withdraw in self._served:
            if server is process:
                withdraw()

    def _entering(self, process: Process, topic: str, handler: Handler) -> Handler:
        def handle(ctx: Context, request: Any) -> Any:
            with self._cloud.runner.inside(process, lambda: NoConsumer(topic=topic, address=process.name)):
                return handler(ctx, request)

        return handle


@dataclass
class SimulatedCloud(Cloud):
    """The simulated cloud. Create and use it in a thread of `runner`, in the folder that `restored` returns."""

    runner: ThreadScheduler = field(kw_only=True)
    troubles: FaultRates = field(default_factory=FaultRates)

    def __post_init__(self) -> None:
        self.context = Context(user_id=USER, project_id=PROJECT, roles=ROLES, auth_token=TOKEN, overwrite=False)
        self.users = {TOKEN: self.context}
        self.files = {name: PacedDatabase(file, name) for name, file in opened().items()}
        self.processes: dict[str, Process] = {}
        self.contexts: dict[str, ApiContext] = {}
        self.loops: list[ReconcilerLoop] = []
        self.repaired = Counter[str]()
        self.bus = Bus(self)
        self._open_services(self)
        self._start_services()
        self.driver = self.hypervisors = Hypervisors(
            str(self.folder / "guests.db"), hosts=HOSTS, sources=CloudSources(self)
        )
        self.driver.cloud = self
        self._new_context()  # which finds cell1

    def close(self) -> None:
        self.driver.close()

    @property
    def api(self) -> ApiContext:
        return self.contexts["api"]

    def guests_on(self, host: str | None) -> Sequence[GuestState]:
        return () if host is None else self.driver.guests(host)

    # -- processes -----------------------------------------------------------------------------------------------------

    def start(self, name: str) -> None:
        """Start a process, in the background; nothing when it runs."""
        if name in self.processes and self.processes[name].alive:
            return
        process = self.processes[name] = Process(name)
        begin = {"api": self._begin_api, "scheduler": self._begin_scheduler, "agent": self._begin_agent}
        self.runner.start("start", begin.get(name) or partial(self._begin_conductor, name), process)

    def kill(self, name: str) -> None:
        """Kill a process. Its sent messages, committed writes and external effects remain."""
        process = self.processes[name]
        self.bus.forget(process)
        self.runner.kill(process)

    def _begin_api(self) -> None:
        self.contexts["api"], _ = self._new_context()

    def _begin_scheduler(self) -> None:
        self._start_scheduler(self._new_context()[0])

    def _begin_agent(self) -> None:
        settings = AgentSettings(periodic_enable=False)
        Agent("agent-1", self.bus, self.driver, self.placement, settings, self.folder).start()

    def _begin_conductor(self, name: str) -> None:
        pool, settings = Executor(self.runner, "workflow"), EngineSettings(poll_s=_POLL_S)
        conductor = create_conductor(self.conf, *self._new_context(), name, self.cell1, pool=pool, settings=settings)
        self.loops.append(conductor.reconcilers)
        for part in conductor.parts:
            part.start()

    def _new_context(self) -> tuple[ApiContext, AgentDirectory]:
        return self._create_context(Cells(self.files["api"], self.files.__getitem__), self.bus)

    # -- services ------------------------------------------------------------------------------------------------------

    def _start_services(self) -> None:
        self.net.start()
        self.disks.start()

    def _rest(self, name: str, app: Any, path: str) -> RestClient:
        way, own = PacedTransport(self._behind(name, app), name, self), FixedToken("token")
        return RestClient(name, f"http://{name}{path.rstrip('/')}", way, own, service_tokens=own)

    def send(self, events: list[Any]) -> None:
        """Send external events to the Compute API, as the network service's notifier."""
        reported = [(one["name"], one["server_uuid"], one["status"], one["tag"]) for one in events]
        with self.runner.inside(self.processes["api"], lambda: TransportError("the API is down")):
            external_events.deliver(self.api, self.context, reported)

    def swap_volume(self, server: str, old: str, new: str) -> None:
        """The volume service's callback for a swap; no scenario migrates volumes."""
        raise AssertionError(f"volume {old} of server {server} migrates to {new}")

    def get_attachment_id(self, server: str, volume: str) -> str | None:
        """The volume service asks only when a call has no service token."""
        raise AssertionError(f"no service token for volume {volume} of server {server}")


# -- files -------------------------------------------------------------------------------------------------------------


@cache
def opened() -> dict[str, Database]:
    """The databases of all clouds of this process, one after another: their engines keep the compiled statements."""
    return {name: Database(f"sqlite:///{_folder()}/{name}.db", pool_size=4) for name in DATABASES}


@cache
def _folder() -> Path:
    return create_fast_temp_folder() / "cloud"


@cache
def _template() -> Path:
    """The files of a new cloud, made by a run of its own, so that no other run depends on being the first."""
    runner, found = ThreadScheduler(0), list[Path]()
    with simulated_clock(runner):
        runner.run(lambda: found.append(template()))
    return found[0]


def restored() -> Path:
    """The folder of the next cloud, with the files of a new one."""
    for database in opened().values():
        database.dispose()
    shutil.rmtree(_folder(), ignore_errors=True)
    shutil.copytree(_template(), _folder())
    return _folder()


@contextmanager
def simulated_clock(runner: ThreadScheduler) -> Iterator[None]:
    """Use the simulated time of a run during the block."""
    before = clock.install(SimulatedClock(runner))
    try:
        yield
    finally:
        clock.install(before)
