"""Assembly of the standalone agent process, which has no access to the control plane's databases."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import Any, cast

from kilonova.agent import metrics
from kilonova.agent.image_sources import AgentSources
from kilonova.agent.persistent_state import load_agent_id
from kilonova.agent.service import Agent
from kilonova.agent.settings import AgentSettings
from kilonova.clients.images import HttpImages
from kilonova.clients.placement import HttpPlacement
from kilonova.core import liveness
from kilonova.core.readiness import OK, UNREACHABLE, Check
from kilonova.virt.driver import Driver, silent_hosts
from kilonova.wiring.broker import build_broker_check, open_bus
from kilonova.wiring.drivers import LIBVIRT, open_driver
from kilonova.wiring.key_manager import create_key_checks
from kilonova.wiring.monitoring import Monitor, create_meters
from kilonova.wiring.process_components import Cloud, Part, create_process
from kilonova.wiring.service_users import ServiceUsers


def create_agent_service(conf: Any) -> Cloud:
    """Assemble an agent process with the configured driver.

    The agent talks to its cell's message bus, Placement and the image service.
    """
    directory = Path(conf.state_path)
    directory.mkdir(parents=True, exist_ok=True)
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
        host_agent.start()

    guards = (
        libvirt_host.create_parts(cast(Any, driver).hypervisor(conf.host), directory, bus)
        if conf.compute_driver == LIBVIRT
        else []
    )
    down_time = liveness.get_down_time(conf.report_interval, conf.service_down_time)
    checks = (
        build_broker_check(bus),
        build_hypervisor_check(driver),
        Check("conductor", partial(host_agent.probe_conductor, down_time)),
    )
    meters = create_meters(conf, metrics.METRICS)
    meters.watch(host_agent.read_gauges)
    return create_process([*guards, Part(start, stop)], [], monitor=Monitor(conf, "agent", meters, lambda: checks))


def build_hypervisor_check(driver: Driver) -> Check:
    """Return the check that a driver reaches the hypervisors of all its hosts."""
    return Check("hypervisor", lambda: UNREACHABLE if silent_hosts(driver) else OK)
