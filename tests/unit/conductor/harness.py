"""A conductor's handlers for the reports of agents, on an in-process bus."""

from __future__ import annotations

from typing import Any

from kilonova.bus import calls
from kilonova.bus.calls import AgentHeartbeat, HeartbeatReply
from kilonova.bus.in_process import LocalBus
from kilonova.bus.resource_reports import HostReport, HostReports
from kilonova.conductor.agent_reports import AgentReports
from kilonova.core import ids
from kilonova.db.queries import hosts
from kilonova.sql.engine import Database
from tests.unit.agent.fakes import InlineExecutor
from tests.unit.conftest import CELL


class ConductorHarness:
    def __init__(self, cell: Database, api: Database, **options: Any) -> None:
        self.cell, self.api = cell, api
        self.bus = LocalBus(InlineExecutor())
        self.seen: list[tuple[str, int, tuple[str, ...]]] = []
        self.changed: list[str] = []
        desk = AgentReports(cell, api, CELL, self.bus, agent_seen=self._seen, **options)
        self.bus.serve("conductor", desk.handlers())

    def _seen(self, agent: str, epoch: int, in_hand: Any) -> None:
        self.seen.append((agent, epoch, tuple(in_hand)))

    def with_scheduler(self) -> None:
        self.bus.serve("scheduler", {"hosts_changed": lambda _ctx, reported: self.changed.extend(reported.hosts)})

    def report(self, *names: str, agent: str = "a1", epoch: int = 1, **changes: Any) -> HeartbeatReply:
        reported = tuple(report(name, **changes) for name in names)
        return self.bus.call(calls.host_reports, HostReports(agent, epoch, 74, reported))

    def beat(self, epoch: int = 1, count: int = 1, **more: Any) -> HeartbeatReply:
        return self.bus.call(calls.agent_beat, AgentHeartbeat("a1", epoch, count, **more))

    def mapped(self) -> list[str]:
        with self.api.read() as connection:
            return [host for host, _ in hosts.list_mappings(connection)]


def report(host: str, **changes: Any) -> HostReport:
    values: dict[str, Any] = {
        "host": host,
        "node": host,
        "uuid": ids.derived_uuid(CELL, host),
        "hypervisor_type": "fake",
        "hypervisor_version": 1000,
        "vcpus": 8,
        "memory_mb": 4096,
        "local_gb": 100,
        "memory_mb_used": 512,
        "cpu_info": {"arch": "x86_64"},
        "supported_instances": (("x86_64", "fake", "hvm"),),
    }
    return HostReport(**(values | changes))
