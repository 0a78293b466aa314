"""Live migrations between two simulated drivers that share nothing: the queue, the time limit, shared storage."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import pytest

from kilonova.agent.claims import Claims
from kilonova.agent.commands import CommandUnfinished
from kilonova.agent.live_migration import LiveMigrations
from kilonova.agent.settings import AgentSettings
from kilonova.bus.guest import GuestSpec
from kilonova.bus.guest_commands import CommandId
from kilonova.bus.live_migration import Migrate, ProgressReport
from kilonova.core import clock, ids, states
from kilonova.virt.live_migration import CannotMigrate, MigrationAborted
from kilonova.virt.simulated.driver import SimulatedDriver
from kilonova.virt.simulated.settings import MigrationLink, SimulatedSettings
from tests.support.clock import AdjustableClock

HERE, THERE = "a0001", "b0001"


class Hosts:
    """A source host with its agent, and a destination host. Guests have 1 GiB of memory and 1 GiB of disk."""

    def __init__(self, source: SimulatedDriver, destination: SimulatedDriver, settings: AgentSettings) -> None:
        self.source, self.destination, self.settings, self.clock = source, destination, settings, AdjustableClock()
        self.phases: dict[str, str] = {}
        self.amounts: dict[str, Any] = {}
        self.polls: list[float] = []
        self.restart_agent()

    def restart_agent(self) -> None:
        self.agent = LiveMigrations(self, self.settings, self.polls.append)

    def cast(self, _row: Any, message: Any) -> None:
        if isinstance(message, ProgressReport):
            self.phases[message.migration] = message.progress.phase
            self.amounts[message.migration] = message.progress.amounts

    def prepare(self, name: str, host: str = HERE, block: bool | None = None) -> Migrate:
        spec = GuestSpec(ids.new_uuid(), name, name, "p", "u", 1, 1024, 1)
        self.source.start(host, spec)
        plan = self.source.check(host, spec.uuid, name, self.destination.offer(THERE, name, spec, {}), block)
        return Migrate(CommandId("cell", name, "migrate", 1, 1, spec.uuid, host), plan)

    def look(self, asked: Migrate, after: float = 0) -> Any:
        self.clock.seconds += after
        try:
            return self.agent._migrate(self.source, Claims(self.source, self.settings), asked)
        except CommandUnfinished:
            return None


Make = Callable[..., Hosts]


@pytest.fixture
def make(tmp_path: Path) -> Iterator[Make]:
    def hosts(link: MigrationLink, **options: Any) -> Hosts:
        both = [SimulatedDriver(str(tmp_path / name), 2, SimulatedSettings(prefix=name, link=link)) for name in "ab"]
        source, destination = (stack.enter_context(closing(driver)) for driver in both)
        made = Hosts(source, destination, AgentSettings(**options))
        stack.callback(clock.install, clock.install(made.clock))
        return made

    with ExitStack() as stack:
        yield hosts


def test_a_guest_keeps_its_uptime_and_its_console(make: Make) -> None:
    hosts = make(MigrationLink(speed=128, dirty_rate=64))
    asked = hosts.prepare("m")
    server = asked.ticket.server
    hosts.source.crash_dump(HERE, server)
    console = hosts.source.console_output(HERE, server)
    assert (hosts.look(asked), hosts.look(asked, after=23)) == (None, None)
    left = hosts.look(asked, after=2)
    assert left["amounts"]["memory_processed"] == 2 * 2**30
    hosts.destination.land(THERE, server, "m", left["handover"])
    assert hosts.destination.diagnostics(THERE, server).uptime == 25
    assert hosts.destination.console_output(THERE, server) == console


def test_a_young_migration_is_polled_more_often_and_a_queued_one_is_not(make: Make) -> None:
    hosts = make(MigrationLink(speed=128))
    running, queued = hosts.prepare("running"), hosts.prepare("queued")
    for asked, after in ((running, 0), (queued, 0), (running, 10)):
        hosts.look(asked, after)
    assert hosts.polls == pytest.approx([0.1, 0.5], rel=0.2)


def test_each_host_has_a_queue_that_holds_after_a_restart(make: Make) -> None:
    hosts = make(MigrationLink(speed=128))
    first, second, other = hosts.prepare("first"), hosts.prepare("second"), hosts.prepare("other", "a0002")
    hosts.look(first)
    hosts.restart_agent()
    hosts.look(second)
    hosts.look(other)
    assert hosts.phases == {"first": "pre-copy", "second": "queued", "other": "pre-copy"}
    assert hosts.look(first, after=17)
    hosts.look(second)
    assert hosts.phases["second"] == "pre-copy"


def test_a_migration_that_does_not_converge_is_aborted_at_its_time_limit(make: Make) -> None:
    hosts = make(MigrationLink(speed=128, dirty_rate=128), live_migration_completion_timeout=10)
    asked = hosts.prepare("m")
    assert [hosts.look(asked, after) for after in (0, 39, 0, 2)] == [None] * 4
    with pytest.raises(MigrationAborted):
        hosts.look(asked)
    assert hosts.source.guest(HERE, asked.ticket.server).power_state == states.RUNNING


def test_the_count_of_copied_memory_fits_the_database_after_a_long_time(make: Make) -> None:
    hosts = make(MigrationLink(speed=100_000, dirty_rate=100_000), live_migration_completion_timeout=0)
    asked = hosts.prepare("m")
    assert [hosts.look(asked, after) for after in (0, 10**9)] == [None] * 2
    assert hosts.amounts["m"].memory_processed == 2**63 - 1


def test_the_time_limit_can_force_it_to_complete(make: Make) -> None:
    link = MigrationLink(speed=128, dirty_rate=128)
    hosts = make(link, live_migration_completion_timeout=10, live_migration_timeout_action="force_complete")
    asked = hosts.prepare("m")
    assert [bool(hosts.look(asked, after)) for after in (0, 41, 1, 8)] == [False, False, False, True]


def test_shared_disks_are_not_copied(make: Make) -> None:
    hosts = make(MigrationLink(shared_storage="nfs"))
    assert hosts.prepare("auto").plan.disks == ()
    with pytest.raises(CannotMigrate, match="cannot be used with shared storage"):
        hosts.prepare("block", block=True)
