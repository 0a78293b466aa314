"""Assembly of a whole cloud in one process: in-memory bus, embedded services, simulated or real hypervisors.

Databases are SQLite files unless the configuration names others. Services of the process call each other through the
production clients, but without a socket.
"""

from __future__ import annotations

import logging
import threading
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any

from kilonova.agent.image_sources import AgentSources
from kilonova.agent.persistent_state import load_agent_id
from kilonova.agent.service import Agent
from kilonova.agent.settings import AgentSettings
from kilonova.all_in_one.databases import Databases
from kilonova.all_in_one.lab import create_lab, create_lab_apps, instrument_apis
from kilonova.all_in_one.process_wide_objects import SharedResources
from kilonova.bus import calls, notifications
from kilonova.bus.in_process import LocalBus
from kilonova.cells import denormalized_tables
from kilonova.cells.cell_databases import Cells
from kilonova.compute import crash_safe_call
from kilonova.compute import settings as compute_settings
from kilonova.compute.api_context import ApiContext
from kilonova.compute.initial_data import bootstrap_cells, bootstrap_flavors
from kilonova.conf import database_urls
from kilonova.conf.all_in_one import VOLUMES_DIR, AllInOneSettings
from kilonova.conf.load import ConfigError
from kilonova.consoleproxy.app import ConsoleProxy
from kilonova.core import clock, lazy_imports
from kilonova.core.concurrency import runtime
from kilonova.core.concurrency.pool import Executor
from kilonova.core.data_classes import dataclass
from kilonova.core.metrics import Meters
from kilonova.db import api_schema, cell_schema
from kilonova.db.queries import takeover
from kilonova.db.queries.hosts import AgentDirectory
from kilonova.http import middleware
from kilonova.http.noauth import NOAUTH
from kilonova.http.policy import Policy
from kilonova.http.transport import RoutedTransport, WsgiTransport
from kilonova.lab.lab_context import LabContext
from kilonova.lab.reset_and_snapshot_protocols import CloudControls
from kilonova.metadata import settings as metadata_settings
from kilonova.metadata.app import MetadataApp
from kilonova.placement import app as placement
from kilonova.placement.placement_context import load_settings as placement_settings
from kilonova.placement.store import project_usages
from kilonova.placement.store.db_sync import prepare as prepare_placement
from kilonova.sql import connectivity, denormalized_table_checks
from kilonova.sql.migrate import prepare
from kilonova.virt.driver import Driver
from kilonova.virt.simulated.driver import SimulatedDriver
from kilonova.wiring.api_context import create_api_context
from kilonova.wiring.conductor_assembly import ConductorCore, create_conductor, create_fencing, create_host_monitor
from kilonova.wiring.consoleproxy import create_console_proxy
from kilonova.wiring.drivers import open_driver
from kilonova.wiring.embedded import EmbeddedServices, EmbeddedSettings
from kilonova.wiring.metrics import create_meters
from kilonova.wiring.process_components import (
    Cloud,
    DeferredApp,
    Part,
    WsgiApp,
    build_on_first_request,
    mount_apps,
    strip_path_prefix,
)
from kilonova.wiring.scheduler_assembly import create_scheduler
from kilonova.wiring.webui import add_web_ui
from kilonova.workflows.engine.settings import EngineSettings

with lazy_imports.postpone():
    from kilonova.api.compute.app import make_app as compute_app
    from kilonova.api.scheduler import app as scheduler_api

if TYPE_CHECKING:
    from kilonova.all_in_one.qemu_guests import QemuHosts

LOG = logging.getLogger(__name__)

_STEP_THREADS = 3
"""Threads for workflow steps. Steps wait for nothing outside this process, so more threads would only slow down API
requests: with eight clients that create servers, by a third.
"""
_SLOW_POLL_ENGINE = EngineSettings(threads=_STEP_THREADS, lease_s=180.0, renew_s=60.0, poll_s=20.0)
"""Polls rarely: there may be hundreds of lab clouds, and with a seed a poll could start new workflows out of order."""
_LAB_INCIDENT_POLL_INTERVAL = 10.0  # seconds between a lab cloud's polls for `kilonova guest` incidents
_READY_TIMEOUT = 30.0  # seconds that the start waits for the hosts to be registered


@dataclass(frozen=True)
class Assembly:
    """The assembled components of one all-in-one cloud.

    cloud: starts and stops them.
    app: all its services as one WSGI application, for paths without the cloud's prefix.
    """

    cloud: Cloud
    app: WsgiApp
    consoles: ConsoleProxy
    api: ApiContext
    embedded: EmbeddedServices
    databases: Databases
    qemu_hosts: QemuHosts | None
    hosts: list[str]


def assemble(
    settings: AllInOneSettings, conf: Any, dbs: Databases, shared: SharedResources, controls: CloudControls
) -> Assembly:
    """Assemble a cloud without starting it. Raises ConfigError for an invalid configuration.

    This runs at each reset and for each lab cloud, so anything expensive to build belongs in `SharedResources`.
    """
    root = DeferredApp()
    route = partial(RoutedTransport, {settings.base_url: WsgiTransport(strip_path_prefix(settings.prefix, root))})
    policy = shared.compute_policy
    process_meters = create_meters(conf)
    embedded = EmbeddedServices(_build_embedded_settings(settings, dbs, process_meters), conf, route, policy)
    clients = embedded.create_clients()
    # With a seed, one thread handles all messages and workflow steps, so that none can overtake another.
    in_order = None if settings.seed is None else runtime.get().create_pool("in-order", 1, service="conductor")
    bus = LocalBus(in_order) if in_order else LocalBus(inline=(calls.wake_workflow, calls.command_report))
    cells, cell1 = _prepare_cells(settings, dbs)
    options = replace(compute_settings.from_conf(conf), only_compute_service=True)
    keys = (*conf.password_keys, settings.secrets.password_key)
    api, directory = create_api_context(options, cells, bus, clients, notifications.from_conf(conf), keys)
    if not settings.twin and (settings.cloud_file is None or settings.cloud_file.declared.defaults):
        bootstrap_flavors(api.cells.api)
    apps, embedded_parts = embedded.build(clients, f"{settings.base_url}/compute/v2.1")
    auth_uri = embedded.settings.identity_url
    apps["placement"] = _create_placement_app(dbs, embedded, auth_uri, shared.placement_policy)
    behind, links = embedded.build_middleware("compute"), conf.api.compute_link_prefix
    compute = partial(compute_app, api, policy, auth_uri=auth_uri, behind=behind, link_prefix=links)
    apps["compute"] = build_on_first_request(compute)
    apps["scheduler"] = _create_scheduler_app(shared, api, embedded)
    apps["metadata"] = _create_metadata_app(conf, api, _get_metadata_secret(conf, settings), process_meters)
    qemu_hosts = _create_qemu_hosts(conf, settings, api, embedded) if settings.use_qemu else None
    if qemu_hosts:
        embedded_parts += qemu_hosts.create_parts(embedded, apps["metadata"], _get_metadata_secret(conf, settings))
    agent, hypervisors = _create_agent(conf, settings, api, qemu_hosts)
    lab = create_lab(settings, api, agent, directory, controls)
    apps |= create_lab_apps(lab, embedded)
    consoles, fencing = create_console_proxy(conf, api), lab.faults.fencing if lab else None
    conductor = _create_conductor(
        conf, settings, _add_host_check(conf, api, lab), directory, cell1, process_meters, in_order
    )
    parts = [
        api.notifications,
        *create_scheduler(conf, cells, bus, clients, api.notifications, conf.host, process_meters).parts,
        Part(lambda: crash_safe_call.release_all(api), bus.close),  # no other process serves requests
        *conductor.parts,
        *embedded_parts,
        hypervisors,
        Part(conductor.service.engine.poll, lambda: None),  # what was journaled just before the last process ended
        *(create_host_monitor(conf, api, cell.uuid, process_meters, fencing) for cell in api.cells),
        Part(lambda: None, consoles.close),
        *([Part(lambda: None, lab.faults.active.clear)] if lab else []),  # releases delayed responses
        dbs,
    ]
    for database in dbs.opened:
        database.on_announced = shared.waits.notify_task_ended if shared.waits else None
    cloud = Cloud(settings.base_url, parts, dbs.opened, None)
    root.app = mount_apps(apps, lambda: cloud.ready, base_url=settings.base_url)
    root.app = add_web_ui(instrument_apis(root.app, lab), apps, conf, settings, clients)
    return Assembly(cloud, root.app, consoles, api, embedded, dbs, qemu_hosts, list(agent.hosts))


def _add_host_check(conf: Any, api: ApiContext, lab: LabContext | None) -> ApiContext:
    """Return the context of the conductor, which checks a host before an evacuation."""
    check = create_fencing(conf).check if lab is None or conf.ha.fencing_file else lab.faults.check_host
    return replace(api, check_host=check)


def _create_conductor(
    conf: Any,
    cloud: AllInOneSettings,
    api: ApiContext,
    directory: AgentDirectory,
    cell1: str,
    meters: Meters,
    in_order: Executor | None,
) -> ConductorCore:
    """Create the conductor. The agent's hosts are in cell1, except in a twin."""
    settings = _SLOW_POLL_ENGINE if cloud.temporary or in_order else EngineSettings(threads=_STEP_THREADS)
    pool = _SharedExecutor(in_order) if in_order else None
    conductor = create_conductor(
        conf, api, directory, conf.host, cell1, all_in_one=True, meters=meters, settings=settings, pool=pool
    )
    if cloud.twin:
        from kilonova.all_in_one.twin import ReportRouter

        reports = {  # the engine must see each heartbeat once
            cell: conductor.create_reports(cell, None if number else conductor.service.on_heartbeat)
            for number, cell in enumerate(dict.fromkeys(host.cell for host in cloud.twin.hosts))
        }
        conductor.handlers.update(ReportRouter(cloud.twin, reports).handlers())
    return conductor


class _SharedExecutor:
    """An `Executor` that runs tasks in a shared single-thread pool, and leaves closing the pool to its owner."""

    def __init__(self, pool: Executor) -> None:
        self.submit = pool.submit

    def close(self, seconds: float = 5.0) -> None:
        done = threading.Event()
        self.submit(done.set)
        runtime.get().wait(done, seconds)


def _build_embedded_settings(settings: AllInOneSettings, dbs: Databases, process_meters: Meters) -> EmbeddedSettings:
    file, twin = settings.cloud_file, settings.twin
    has_own_images = settings.use_qemu or (twin is not None and twin.has_images)
    return EmbeddedSettings(
        base_url=settings.base_url,
        image_dir=settings.image_dir,
        volume_dir=settings.state_dir / VOLUMES_DIR if settings.use_qemu else None,
        private_cidr=settings.private_cidr,
        public_cidr=settings.public_cidr,
        secrets=settings.secrets,
        open=dbs.open_embedded,
        reset_admin=settings.reset_admin,
        meters=process_meters,
        direct=True,
        has_dataplane=settings.use_qemu,
        starter_images=not has_own_images and (file is None or file.declared.defaults),
        declared_images=frozenset(image.name for image in file.declared.images) if file else frozenset(),
        starter_networks=twin is None and (file is None or file.keeps_default_networks),
        multiattach_type=file is None or file.declared.multiattach_type,
        region=settings.region,
        cheap_hashes=settings.temporary,
    )


def _create_placement_app(dbs: Databases, embedded: EmbeddedServices, auth_uri: str, policy: Policy) -> WsgiApp:
    database, conf = dbs.open_placement()
    if conf.api.auth_strategy == NOAUTH:
        raise ConfigError(f"[api] auth_strategy = {NOAUTH} is for a Placement of its own: compute's calls have tokens.")
    prepare_placement(database)
    denormalized_table_checks.correct_at_start(project_usages.derived_tables(database))
    app = placement.make_app(
        database, placement_settings(conf.placement), policy=policy, auth_uri=auth_uri, meters=embedded.settings.meters
    )
    return embedded.build_middleware("placement", policy)(app)


def _create_scheduler_app(shared: SharedResources, api: ApiContext, embedded: EmbeddedServices) -> WsgiApp:
    def build() -> WsgiApp:
        behind = embedded.build_middleware("scheduler", policy := shared.scheduler_policy)
        return scheduler_api.make_app(api, policy, auth_uri=embedded.settings.identity_url, behind=behind)

    return build() if shared.compute_policy.has_files else build_on_first_request(build)  # its policy checks them too


def _get_metadata_secret(conf: Any, settings: AllInOneSettings) -> str:
    return metadata_settings.from_conf(conf).secret or settings.secrets.metadata_secret


def _create_metadata_app(conf: Any, api: ApiContext, secret: str, process_meters: Meters) -> WsgiApp:
    """Create the metadata application, which requires requests to be signed with `secret`.

    All guests have the same source address here, so the address cannot identify them.
    """
    configured = metadata_settings.from_conf(conf)
    app = MetadataApp(api, replace(configured, proxy=True, secret=secret))
    return middleware.build_pipeline(
        app, service="metadata", settings=middleware.load_settings(conf, meters=process_meters)
    )


def _create_qemu_hosts(conf: Any, settings: AllInOneSettings, api: ApiContext, embedded: EmbeddedServices) -> QemuHosts:
    from kilonova.all_in_one import ssh_key
    from kilonova.all_in_one.qemu_guests import QemuHosts

    ssh_key.register(settings.state_dir, embedded.databases["identity"], api.cells.api)
    return QemuHosts(settings, conf, AgentSources(api.bus, api.images))


def _create_agent(
    conf: Any, settings: AllInOneSettings, api: ApiContext, qemu_hosts: QemuHosts | None
) -> tuple[Agent, Part]:
    """Create the agent of all hypervisors, and the component that starts and stops it."""
    directory = settings.state_dir
    all_hosts = settings.seed is not None or settings.temporary or bool(qemu_hosts or settings.cloud_file)
    driver, agent_settings = _open_hosts(conf, settings, AgentSources(api.bus, api.images), qemu_hosts)
    if settings.temporary and isinstance(driver, SimulatedDriver):
        driver.look_each = _LAB_INCIDENT_POLL_INTERVAL
    identity = load_agent_id(directory, "all-in-one", conf.sqlite_synchronous)
    agent = Agent(identity, api.bus, driver, api.placement, agent_settings, directory)
    return agent, Part(lambda: _start_agent(agent, all_hosts), lambda: _stop_agent(agent, driver))


def _open_hosts(
    conf: Any, settings: AllInOneSettings, sources: AgentSources, qemu_hosts: QemuHosts | None
) -> tuple[Driver, AgentSettings]:
    if settings.twin:
        from kilonova.all_in_one import twin

        agent_settings = twin.build_agent_settings(conf, settings.twin)
        return twin.open_driver(conf, settings.twin, settings.state_dir, sources), agent_settings
    driver = qemu_hosts.driver if qemu_hosts else open_driver(conf, settings.state_dir, sources)
    return driver, AgentSettings.from_conf(conf)


def _start_agent(agent: Agent, all_hosts: bool) -> None:
    """Start the agent and wait until it is ready; with `all_hosts`, until Placement knows every host."""
    deadline = clock.monotonic() + _READY_TIMEOUT
    agent.start()
    if not agent.wait_ready(_READY_TIMEOUT):
        LOG.warning("The hypervisors are not all known after %g seconds; see the log", _READY_TIMEOUT)
    while all_hosts and not agent.settled and clock.monotonic() < deadline:
        clock.sleep(0.01)


def _stop_agent(agent: Agent, driver: Driver) -> None:
    if isinstance(driver, SimulatedDriver):
        driver.end_delays()
    agent.stop()
    driver.close()


def _prepare_cells(settings: AllInOneSettings, dbs: Databases) -> tuple[Cells, str]:
    api = dbs.open_api()
    prepare(api, api_schema.metadata, "kilonova.db.migrations.api")
    takeover.require_not_copy(api)
    if settings.twin:
        from kilonova.all_in_one import twin

        cell1 = twin.register_cells(api, settings.twin, settings.database_dir)
    else:
        cell1_url = database_urls.get_url(dbs.conf, "database")
        cell1 = bootstrap_cells(api, database_urls.get_cell0_url(dbs.conf), cell1_url, "local:///")
    cells = Cells(api, dbs.open_cell)
    for cell in cells.list_all():
        connectivity.wait(cell.database)
        prepare(cell.database, cell_schema.metadata, "kilonova.db.migrations.cell")
    denormalized_table_checks.correct_at_start(denormalized_tables.list_all_tables(cells))
    return cells, cell1
