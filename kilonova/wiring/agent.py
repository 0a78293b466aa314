"""Assembly of the standalone agent process, which has no access to the control plane's databases."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, cast

from kilonova.agent import metrics
from kilonova.agent.image_sources import AgentSources
from kilonova.agent.persistent_state import load_agent_id
from kilonova.agent.service import Agent
from kilonova.agent.settings import AgentSettings
from kilonova.agent.startup_heartbeat import StartupHeartbeat
from kilonova.clients.images import HttpImages
from kilonova.clients.placement import HttpPlacement
from kilonova.conf.database_urls import relax_durability_if_simulated
from kilonova.conf.load import ConfigError
from kilonova.core import liveness
from kilonova.core.readiness import OK, Check
from kilonova.virt.driver import Driver, HypervisorUnreachable
from kilonova.virt.health_details import read_faults
from kilonova.wiring.broker import build_broker_check, open_bus
from kilonova.wiring.drivers import LIBVIRT, open_driver
from kilonova.wiring.key_manager import create_key_checks
from kilonova.wiring.monitoring import Monitor, create_meters
from kilonova.wiring.process_components import Cloud, Part, create_process
from kilonova.wiring.service_users import ServiceUsers


class AgentBuilder:
    """Assembles an agent process, in several attempts if need be, and sends heartbeats until it has started."""

    def __init__(self) -> None:
        self._heartbeat: StartupHeartbeat | None = None

    def __call__(self, conf: Any) -> Cloud:
        """Make one attempt. Raises Unavailable to retry, also if a registered host's hypervisor does not answer."""
        if self._heartbeat is None:
            self._heartbeat = StartupHeartbeat(partial(open_bus, conf), Path(conf.state_path), conf.report_interval)
        try:
            return create_agent_service(conf, self._heartbeat.close)
        except ConfigError as error:
            if self._heartbeat.has_hosts and _is_due_to_hypervisor(error):
                raise HypervisorUnreachable(str(error)) from error
            raise


def _is_due_to_hypervisor(error: BaseException) -> bool:
    cause = error.__cause__  # `open_driver` wraps the ConfigError of a factory in another
    return cause is not None and (isinstance(cause, HypervisorUnreachable) or _is_due_to_hypervisor(cause))


def create_agent_service(conf: Any, before_start: Callable[[], None] = lambda: None) -> Cloud:
    """Assemble an agent process with the configured driver.

    The agent talks to its cell's message bus, Placement and the image service.
    """
    directory = Path(conf.state_path)
    directory.mkdir(parents=True, exist_ok=True)
    relax_durability_if_simulated(conf)
    if conf.compute_driver == LIBVIRT:
        from kilonova.wiring import libvirt_host

        libvirt_host.adopt_if_due(conf, directory)
    bus = open_bus(conf)
    users = ServiceUsers(conf)
    placement_client, images = users.create_client("placement"), HttpImages(users.create_client("glance"))
    driver = open_driver(conf, directory, AgentSources(bus, images))
    settings, identity = AgentSettings.from_conf(conf), load_agent_id(directory, conf.host)
    key_checks = create_key_checks(conf, images, driver.name)
    host_agent = Agent(identity, bus, driver, HttpPlacement(placement_client), settings, directory, key_checks)

    def stop() -> None:
        host_agent.stop()
        driver.close()
        bus.close()

    def start() -> None:
        bus.connect()
        before_start()
        host_agent.start()

    guards = (
        libvirt_host.create_parts(cast(Any, driver).hypervisor(conf.host), directory, bus)
        if conf.compute_driver == LIBVIRT
        else []
    )
    down_time = liveness.get_down_time(conf.report_interval, conf.service_down_time)
    checks = (
        build_broker_check(bus),
        Check("hypervisor", host_agent.probe_hypervisors),
        Check("conductor", partial(host_agent.probe_conductor, down_time)),
    )
    meters = create_meters(conf, metrics.METRICS)
    meters.watch(host_agent.read_gauges)
    return create_process([*guards, Part(start, stop)], [], monitor=Monitor(conf, "agent", meters, lambda: checks))


def build_hypervisor_check(driver: Driver) -> Check:
    """Return the check that a driver reaches the hypervisors of all its hosts."""
    return Check("hypervisor", lambda: ", ".join(sorted(set(read_faults(driver).values()))) or OK)
