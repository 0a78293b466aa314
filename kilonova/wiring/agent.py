"""An agent as a process of its own. It knows no database."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from kilonova.agent.image_sources import AgentSources
from kilonova.agent.service import Agent
from kilonova.agent.settings import AgentSettings
from kilonova.agent.state import load_agent_id
from kilonova.clients.images import HttpImages
from kilonova.clients.placement import HttpPlacement
from kilonova.wiring.broker import open_bus
from kilonova.wiring.drivers import open_driver
from kilonova.wiring.parts import Cloud, Part, process
from kilonova.wiring.service_users import ServiceUsers


def agent(conf: Any) -> Cloud:
    """Return an agent with the configured driver. It calls its cell's bus, Placement and the image service."""
    directory = Path(conf.state_path)
    directory.mkdir(parents=True, exist_ok=True)
    bus = open_bus(conf)
    users = ServiceUsers(conf)
    capacity, images = users.rest("placement"), HttpImages(users.rest("glance"))
    driver = open_driver(conf, directory, AgentSources(bus, images))
    settings, identity = AgentSettings.from_conf(conf), load_agent_id(directory, conf.host)
    one = Agent(identity, bus, driver, HttpPlacement(capacity), settings, directory)

    def stop() -> None:
        one.stop()
        driver.close()
        bus.close()

    def start() -> None:
        bus.connect()
        one.start()

    return process([Part(start, stop)], [])
