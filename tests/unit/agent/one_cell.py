"""A cell with the conductor's real handlers, for tests of a whole agent."""

from __future__ import annotations

from contextlib import ExitStack
from pathlib import Path
from typing import Any

from kilonova.agent.service import Agent
from kilonova.agent.settings import AgentSettings
from kilonova.bus.in_process import LocalBus
from kilonova.bus.resource_reports import HostReports
from kilonova.conductor.agent_reports import AgentReports
from kilonova.db import api_schema
from kilonova.db.queries import compute_nodes, services
from kilonova.virt.simulated.driver import SimulatedDriver
from tests.databases import create_sqlite
from tests.unit.agent.fakes import Placement
from tests.unit.conftest import CELL

RARELY = AgentSettings(report_interval=3600)  # beats are made by hand


class Cloud:
    """A cell, its conductor's handlers, a fake Placement, and agents that share one state directory."""

    def __init__(self, directory: Path, bus: LocalBus, placement: Placement) -> None:
        directory.mkdir()
        self.directory, self.bus, self.placement = directory, bus, placement
        self.reported: list[str] = []
        self.messages: list[HostReports] = []
        self.commands, self.drivers = 0, ExitStack()
        self.build()

    def build(self) -> None:
        """Create empty API and cell databases."""
        number = len(list(self.directory.glob("cell*.db")))
        self.cell, self.api = (create_sqlite(self.directory / f"{name}{number}.db", name) for name in ("cell", "api"))
        with self.api.write() as connection:
            row = {"uuid": CELL, "name": "cell1", "transport_url": "", "database_connection": ""}
            connection.execute(api_schema.cell_mappings.insert(), row)

    def conduct(self) -> None:
        """Start serving the conductor's RPC handlers."""
        handlers = AgentReports(self.cell, self.api, CELL, self.bus).handlers()
        take = handlers["host_reports"]

        def reports(ctx: Any, message: HostReports) -> Any:
            self.reported.extend(report.host for report in message.reports)
            self.messages.append(message)
            return take(ctx, message)

        own = {**handlers, "host_reports": reports, "verb_report": lambda *_: None}
        self.end_conductor = self.bus.serve("conductor", own)

    def agent(self, count: int = 3, settings: AgentSettings = RARELY) -> Agent:
        driver = SimulatedDriver(str(self.directory / "guests.db"), hosts=count)
        self.drivers.callback(driver.close)
        return Agent("a1", self.bus, driver, self.placement, settings, self.directory)

    def node(self, host: str = "sim-0001") -> compute_nodes.ComputeNode:
        with self.cell.read() as connection:
            return compute_nodes.list_for_hosts(connection, [host])[0]

    def disable(self, host: str, *, disabled: bool = True) -> None:
        with self.cell.write() as connection:
            known = services.find_service(connection, host, "nova-compute")
            services.set_disabled(connection, known.id, disabled=disabled)


def beat(agent: Agent) -> None:
    """Send a heartbeat of an agent that has not started its threads, and run the tasks that follow it."""
    agent._periodic.run_soon("beat")
    agent._periodic.run_due()
