from __future__ import annotations

import sqlite3
import threading
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import msgspec
import pytest

from kilonova.agent.claims import Claims
from kilonova.agent.commands import COMMANDS, Command, check_complete
from kilonova.agent.dispatch import Dispatcher
from kilonova.agent.persistent_state import AgentState
from kilonova.agent.settings import AgentSettings
from kilonova.bus import calls, guest_commands
from kilonova.bus.calls import CommandReport, GetConsoleOutput
from kilonova.bus.guest import Disk, Image, Vif
from kilonova.bus.guest_commands import Destroy, DeviceChange, Power, Reboot
from kilonova.bus.in_process import LocalBus
from kilonova.core import states
from kilonova.virt.simulated.driver import SimulatedDriver
from kilonova.virt.simulated.faults import parse
from kilonova.virt.simulated.settings import SimulatedSettings
from tests.support.waiting import wait_until
from tests.unit.agent.fakes import spawn, ticket


class DispatchHarness:
    """An agent's command dispatcher, plus the conductor's end of the bus to collect its reports."""

    def __init__(self, bus: LocalBus, directory: Path, *faults: str, rows: tuple[Command, ...] | None = None) -> None:
        directory.mkdir(exist_ok=True)
        self.bus, self.directory = bus, directory
        self.reports: list[CommandReport] = []
        self.moved: list[str] = []
        settings = SimulatedSettings(hosts=2, faults=tuple(parse(text) for text in faults))
        self.driver = SimulatedDriver(str(directory / "guests.db"), settings=settings)
        self.commands = rows or COMMANDS
        self._withdraw = bus.serve("conductor", {"verb_report": lambda _ctx, report: self.reports.append(report)})
        self.begin()

    def begin(self) -> None:
        """Start a dispatcher on the state that the previous process left on disk."""
        claims, state = Claims(self.driver, AgentSettings()), AgentState(self.directory)
        self.dispatch = Dispatcher(self.bus, self.driver, claims, state, self.moved.append, 10)
        self._stop = self.bus.serve("agent", self.dispatch.build_handlers(self.commands), address="a1")

    def restart(self) -> None:
        self._stop()
        self.begin()

    def send(self, row: Any, message: Any) -> None:
        self.bus.cast(row, message, to="a1")


@pytest.fixture
def desk(bus: LocalBus, directory: Path) -> Iterator[DispatchHarness]:
    made = DispatchHarness(bus, directory)
    yield made
    made.driver.close()


def test_a_command_row_without_a_function_is_refused_with_what_to_add() -> None:
    with pytest.raises(TypeError, match=r"guest_dance: write a function in kilonova/agent/commands.py"):
        check_complete(["guest_spawn", "guest_dance"], COMMANDS)


def test_a_build_is_spawned_paused_started_and_reported(desk: DispatchHarness) -> None:
    asked = spawn("s1")
    desk.send(guest_commands.guest_spawn, guest_commands.Spawn(asked.ticket, asked.guest, paused=True))
    desk.send(guest_commands.guest_power, Power(ticket(step="resume"), "running"))
    assert [(r.ok, r.result) for r in desk.reports] == [
        (True, {"power_state": states.POWER_PAUSED}),
        (True, {"power_state": states.RUNNING}),
    ]
    assert desk.reports[0].ticket == asked.ticket
    assert desk.moved == ["sim-0001"]


def test_a_command_sent_twice_is_done_once_and_reported_twice_also_after_a_restart(desk: DispatchHarness) -> None:
    desk.send(guest_commands.guest_spawn, spawn("s1"))
    desk.send(guest_commands.guest_power, Power(ticket(step="reboot"), "reboot-hard"))
    desk.restart()
    desk.send(guest_commands.guest_power, Power(ticket(step="reboot"), "reboot-hard"))
    assert [r.ticket.step for r in desk.reports] == ["spawn", "reboot", "reboot"]
    assert "boot 2 at" in desk.driver.console_output("sim-0001", "s1")


def test_a_command_whose_result_was_not_recorded_before_a_kill_is_done_again_without_a_second_guest(
    desk: DispatchHarness,
) -> None:
    desk.driver.start("sim-0001", spawn("s1").guest)  # and here the agent was killed
    desk.restart()
    desk.send(guest_commands.guest_spawn, spawn("s1"))
    assert [r.ok for r in desk.reports] == [True]
    assert len(desk.driver.guests("sim-0001")) == 1


def test_a_repeated_command_is_reported_under_the_id_of_the_repeat(desk: DispatchHarness) -> None:
    desk.send(guest_commands.guest_spawn, spawn("s1", epoch=1))
    desk.send(guest_commands.guest_spawn, spawn("s1", epoch=2))
    assert [r.ticket.epoch for r in desk.reports] == [1, 2]


def test_an_older_epoch_does_nothing_and_is_not_reported_also_after_a_restart(desk: DispatchHarness) -> None:
    desk.send(guest_commands.guest_spawn, spawn("s1", epoch=2))
    desk.restart()
    desk.send(guest_commands.guest_destroy, Destroy(ticket(step="undo", epoch=1)))
    assert len(desk.reports) == 1
    assert len(desk.driver.guests("sim-0001")) == 1


def test_a_command_that_arrives_after_its_rollback_does_nothing_also_after_a_restart(desk):
    desk.send(guest_commands.guest_destroy, Destroy(ticket(step="spawn.undo", undoing=True)))
    desk.restart()
    desk.send(guest_commands.guest_spawn, spawn("s1"))
    assert [(report.ticket.step, report.ok) for report in desk.reports] == [("spawn.undo", True)]
    assert not desk.driver.guests("sim-0001")


def test_a_failure_is_reported_with_its_code_and_whether_another_host_is_worth_trying(
    bus: LocalBus, directory: Path
) -> None:
    desk = DispatchHarness(bus, directory, "spawn@1", "spawn@2!")
    for number in (1, 2):
        desk.send(guest_commands.guest_spawn, spawn("s1", attempt=number))
    assert [(r.ok, r.error_code, r.retriable) for r in desk.reports] == [
        (False, "guest_failed", True),
        (False, "guest_aborted", False),
    ]
    assert desk.reports[0].error.startswith("The hypervisor failed: ")


def test_a_command_for_another_host_is_dropped_and_a_missing_guest_is_reported(desk: DispatchHarness) -> None:
    desk.send(guest_commands.guest_spawn, spawn("s1", host="elsewhere"))
    desk.send(guest_commands.guest_device, DeviceChange(ticket(step="attach"), Disk(volume_id="v")))
    assert [r.error_code for r in desk.reports] == ["guest_not_found"]


def test_an_unexpected_error_is_reported_as_internal(bus: LocalBus, directory: Path) -> None:
    def explode(_driver: Any, _claims: Any, _asked: Any) -> dict[str, Any]:
        raise ZeroDivisionError("boom")

    desk = DispatchHarness(bus, directory, rows=(Command(guest_commands.guest_spawn, explode),))
    desk.send(guest_commands.guest_spawn, spawn("s1"))
    assert (desk.reports[0].ok, desk.reports[0].error_code) == (False, "internal")
    assert "boom" in desk.reports[0].error
    assert desk.dispatch.list_in_flight() == ()


def test_an_undelivered_report_is_sent_again_when_the_command_is_repeated(desk: DispatchHarness) -> None:
    desk._withdraw()
    desk.send(guest_commands.guest_spawn, spawn("s1"))
    desk.bus.serve("conductor", {"verb_report": lambda _ctx, report: desk.reports.append(report)})
    desk.send(guest_commands.guest_spawn, spawn("s1"))
    assert [r.ok for r in desk.reports] == [True]


class BlockingCommands:
    """Command handlers that block until released, and record their order and peak concurrency."""

    def __init__(self) -> None:
        self.go, self.lock = threading.Event(), threading.Lock()
        self.order: list[str] = []
        self.now = self.most = 0
        self.begun = threading.Semaphore(0)

    def run(self, _driver: Any, _claims: Any, asked: Any) -> dict[str, Any]:
        with self.lock:
            self.order.append(asked.ticket.id)
            self.now += 1
            self.most = max(self.most, self.now)
        self.begun.release()
        assert self.go.wait(60)
        with self.lock:
            self.now -= 1
        return {}


@pytest.fixture
def slow(bus: LocalBus, directory: Path) -> Iterator[tuple[BlockingCommands, DispatchHarness]]:
    work = BlockingCommands()
    rows = (guest_commands.guest_power, guest_commands.guest_reboot)
    commands = (Command(guest_commands.guest_spawn, work.run, build=True), *(Command(row, work.run) for row in rows))
    desk = DispatchHarness(bus, directory, rows=commands)
    desk.driver.quick = False
    desk.restart()
    yield work, desk
    work.go.set()
    desk.dispatch.stop()


def finish(work: BlockingCommands, desk: DispatchHarness, reports: int) -> None:
    work.go.set()
    wait_until(lambda: len(desk.reports) >= reports)


@pytest.mark.integration
def test_commands_of_one_server_run_one_after_the_other_in_their_order(
    slow: tuple[BlockingCommands, DispatchHarness],
) -> None:
    work, desk = slow
    desk.send(guest_commands.guest_spawn, spawn("s1"))
    for step in ("b", "c", "d"):
        desk.send(guest_commands.guest_power, Power(ticket(step=step), "running"))
    assert work.begun.acquire(timeout=60)
    assert set(desk.dispatch.list_in_flight()) == {"w1/spawn/1", "w1/b/1", "w1/c/1", "w1/d/1"}
    finish(work, desk, 4)
    assert work.order == ["w1/spawn/1", "w1/b/1", "w1/c/1", "w1/d/1"]
    assert work.most == 1


@pytest.mark.integration
def test_a_resent_running_command_is_ignored_but_reported_under_the_newer_epoch(
    slow: tuple[BlockingCommands, DispatchHarness],
) -> None:
    work, desk = slow
    desk.send(guest_commands.guest_spawn, spawn("s1", epoch=1))
    assert work.begun.acquire(timeout=60)
    desk.send(guest_commands.guest_spawn, spawn("s1", epoch=2))
    finish(work, desk, 1)
    desk.dispatch.stop()
    assert len(work.order) == 1
    assert [r.ticket.epoch for r in desk.reports] == [2]


@pytest.mark.integration
def test_a_command_that_waits_behind_another_is_dropped_when_a_newer_epoch_comes(
    slow: tuple[BlockingCommands, DispatchHarness],
) -> None:
    work, desk = slow
    desk.send(guest_commands.guest_spawn, spawn("s1", epoch=1))
    desk.send(guest_commands.guest_power, Power(ticket(step="old", epoch=1), "paused"))
    assert work.begun.acquire(timeout=60)
    desk.send(guest_commands.guest_power, Power(ticket(step="new", epoch=2), "running"))
    finish(work, desk, 2)
    assert "w1/old/1" not in work.order


@pytest.mark.integration
def test_a_command_that_waits_and_comes_again_under_a_newer_epoch_is_done(
    slow: tuple[BlockingCommands, DispatchHarness],
) -> None:
    work, desk = slow
    desk.send(guest_commands.guest_power, Power(ticket(step="first", workflow="w0"), "running"))
    desk.send(guest_commands.guest_power, Power(ticket(step="behind", epoch=1), "paused"))
    assert work.begun.acquire(timeout=60)
    desk.send(guest_commands.guest_power, Power(ticket(step="behind", epoch=2), "paused"))
    finish(work, desk, 2)
    assert [(r.ticket.step, r.ticket.epoch) for r in desk.reports][1] == ("behind", 2)


@pytest.mark.integration
def test_a_command_that_meets_a_locked_or_full_disk_is_done_later_and_those_behind_it_after_it(
    desk: DispatchHarness,
) -> None:
    with closing(sqlite3.connect(desk.directory / "guests.db", isolation_level=None)) as backup:
        backup.execute("BEGIN IMMEDIATE")
        desk.send(guest_commands.guest_spawn, spawn("s1"))
        desk.send(guest_commands.guest_power, Power(ticket(step="reboot"), "reboot-hard"))
        assert desk.reports == []
        assert len(desk.dispatch.list_in_flight()) == 2
    desk.dispatch.resume()
    assert [(r.ticket.step, r.ok) for r in desk.reports] == [("spawn", True), ("reboot", True)]


@pytest.mark.integration
def test_an_urgent_command_passes_the_one_that_runs_and_is_followed_by_those_of_others(
    slow: tuple[BlockingCommands, DispatchHarness],
) -> None:
    work, desk = slow
    desk.send(guest_commands.guest_power, Power(ticket(step="stuck", workflow="w0"), "reboot-soft"))
    assert work.begun.acquire(timeout=60)
    desk.send(guest_commands.guest_power, Power(ticket(step="given-up"), "paused"))
    desk.send(guest_commands.guest_power, Power(ticket(step="behind", workflow="w2"), "paused"))
    desk.send(guest_commands.guest_reboot, Reboot(ticket(step="now"), spawn("s1").guest))
    assert work.begun.acquire(timeout=60)
    assert work.order == ["w0/stuck/1", "w1/now/1"]
    finish(work, desk, 3)
    assert work.order == ["w0/stuck/1", "w1/now/1", "w2/behind/1"]
    assert desk.dispatch.list_in_flight() == ()


@pytest.mark.integration
def test_a_guest_that_a_passed_build_makes_after_its_removal_is_removed_again(bus: LocalBus, directory: Path) -> None:
    made, removed, go = threading.Event(), threading.Semaphore(0), threading.Event()

    def build(driver: Any, _claims: Any, asked: Any) -> dict[str, Any]:
        made.set()
        assert go.wait(60)
        driver.start(asked.ticket.host, asked.guest)
        return {}

    def remove(driver: Any, _claims: Any, asked: Any) -> dict[str, Any]:
        driver.remove(asked.ticket.host, asked.ticket.server, ())
        removed.release()
        return {}

    rows = (
        Command(guest_commands.guest_spawn, build, build=True),
        Command(guest_commands.guest_destroy, remove, removes=True),
    )
    desk = DispatchHarness(bus, directory, rows=rows)
    desk.driver.quick = False
    desk.restart()
    desk.send(guest_commands.guest_spawn, spawn("s1"))
    assert made.wait(60)
    desk.send(guest_commands.guest_destroy, Destroy(ticket(step="undo")))
    assert removed.acquire(timeout=60)
    go.set()
    assert removed.acquire(timeout=60)
    desk.dispatch.stop()
    assert desk.driver.guests("sim-0001") == []


def test_a_hard_reboot_makes_the_guest_anew_from_its_spec_and_keeps_its_disks(desk: DispatchHarness) -> None:
    asked = spawn("s1")
    desk.send(guest_commands.guest_spawn, asked)
    changed = msgspec.structs.replace(asked.guest, vifs=(Vif("port-1", "fa:16:3e:00:00:07"),))
    desk.send(guest_commands.guest_reboot, Reboot(ticket(step="reboot"), changed))
    log = desk.driver.console_output("sim-0001", "s1")
    assert "boot 2 at" in log
    assert "fa:16:3e:00:00:07" in log


def test_a_hard_reboot_of_a_conductor_one_release_older_is_understood(desk: DispatchHarness) -> None:
    desk.send(guest_commands.guest_spawn, spawn("s1"))
    desk.send(guest_commands.guest_power, Power(ticket(step="reboot"), "reboot-hard"))
    assert [report.result for report in desk.reports] == [{"power_state": states.RUNNING}] * 2
    assert "boot 2 at" in desk.driver.console_output("sim-0001", "s1")


def test_a_guest_that_is_lost_is_not_started_with_an_empty_disk(desk: DispatchHarness) -> None:
    desk.send(guest_commands.guest_power, Power(ticket(step="start"), "running", guest=spawn("s1").guest))
    assert [report.error_code for report in desk.reports] == ["guest_not_found"]


def test_a_guest_is_rescued_and_unrescued(desk: DispatchHarness) -> None:
    guest = spawn("s1").guest
    desk.send(guest_commands.guest_spawn, spawn("s1"))
    desk.send(guest_commands.guest_rescue, guest_commands.Rescue(ticket(step="rescue"), guest, Image("image-1")))
    assert "image-1" in desk.driver.console_output("sim-0001", "s1")
    desk.send(guest_commands.guest_unrescue, guest_commands.Unrescue(ticket(step="unrescue"), guest))
    assert "image-1" not in desk.driver.console_output("sim-0001", "s1")
    assert [report.ok for report in desk.reports] == [True] * 3


def test_a_rebuilt_guest_has_a_new_disk_or_still_the_old_one(bus: LocalBus, directory: Path) -> None:
    desk, guest = DispatchHarness(bus, directory, "destroy@1"), spawn("s1").guest
    desk.send(guest_commands.guest_spawn, spawn("s1"))
    desk.send(guest_commands.guest_power, Power(ticket(step="reboot"), "reboot-soft"))
    desk.send(guest_commands.guest_rebuild, guest_commands.Rebuild(ticket(step="first"), guest))
    assert desk.reports[-1].error_code == calls.DISK_KEPT
    assert "boot 2 at" in desk.driver.console_output("sim-0001", "s1")
    desk.send(guest_commands.guest_rebuild, guest_commands.Rebuild(ticket(step="second"), guest))
    assert "boot 1 at" in desk.driver.console_output("sim-0001", "s1")


def test_a_report_says_when_the_guest_is_as_it_was(bus: LocalBus, directory: Path) -> None:
    desk = DispatchHarness(bus, directory, "power@1~")
    desk.send(guest_commands.guest_spawn, spawn("s1"))
    desk.send(guest_commands.guest_power, Power(ticket(step="suspend"), "suspended"))
    assert desk.reports[1].error_code == calls.GUEST_UNHARMED


@pytest.mark.integration
def test_builds_at_once_are_bounded_and_do_not_hold_up_other_commands(
    slow: tuple[BlockingCommands, DispatchHarness],
) -> None:
    work, desk = slow
    for number in range(12):
        desk.send(guest_commands.guest_spawn, spawn(f"s{number}", workflow=f"w{number}"))
    for _ in range(10):
        assert work.begun.acquire(timeout=60)
    assert not work.begun.acquire(timeout=0.05)
    desk.send(guest_commands.guest_power, Power(ticket("other", workflow="w99"), "running"))
    assert work.begun.acquire(timeout=60)
    finish(work, desk, 13)


@pytest.mark.integration
def test_guests_that_ignore_a_shutdown_do_not_hold_up_the_commands_of_others(
    slow: tuple[BlockingCommands, DispatchHarness],
) -> None:
    work, desk = slow
    for number in range(40):
        desk.send(guest_commands.guest_power, Power(ticket(f"s{number}", workflow=f"w{number}"), "shutdown"))
        assert work.begun.acquire(timeout=60)
    finish(work, desk, 40)


def test_console_output_gives_the_last_lines_asked_for(desk: DispatchHarness) -> None:
    from kilonova.agent.commands import get_console_output

    desk.send(guest_commands.guest_spawn, spawn("s1"))

    def lines(length: int | None) -> str:
        return get_console_output(desk.driver, GetConsoleOutput("sim-0001", "s1", length)).output

    whole = lines(None)
    assert whole.endswith("login: \n")
    assert lines(1) == ""
    assert [line.endswith("login: ") for line in lines(3).split("\n")] == [False, True, False]
    assert lines(0) == ""
    assert lines(100000) == whole == lines(-1)


def test_a_command_of_a_workflow_that_another_one_has_overridden_is_not_carried_out(desk: DispatchHarness) -> None:
    desk.send(guest_commands.guest_spawn, spawn("s1"))
    old, new = ticket(step="power", workflow="w-old"), ticket(step="power", workflow="w-new", overrides=("w-old",))
    desk.send(guest_commands.guest_power, Power(new, "reboot-hard"))
    desk.restart()
    desk.send(guest_commands.guest_power, Power(old, "paused"))
    outcomes = [(report.ticket.workflow, report.error_code) for report in desk.reports[1:]]
    assert outcomes == [("w-new", ""), ("w-old", "workflow_overridden")]
    assert desk.driver.guest("sim-0001", "s1").power_state == states.RUNNING


def test_a_report_goes_to_the_conductor_of_the_workflow_and_to_any_if_that_fails(desk: DispatchHarness) -> None:
    received: list[str] = []
    desk._withdraw()
    for name in ("c1", "c2", "c3"):
        desk.bus.serve(
            "conductor", {"verb_report": lambda _ctx, _report, name=name: received.append(name)}, address=name
        )

    def send(server: str, conductor: str) -> None:
        asked = spawn(server, workflow=server)
        addressed = msgspec.structs.replace(asked.ticket, conductor=conductor)
        desk.send(guest_commands.guest_spawn, guest_commands.Spawn(addressed, asked.guest))

    for server in ("s1", "s2", "s3"):
        send(server, "c2")
    assert received == ["c2"] * 3
    received.clear()
    for _ in range(3):
        send("s1", "c2")  # again, so the first report has not arrived
    assert sorted(received) == ["c1", "c2", "c3"]
    send("s4", "in another cell")
    assert len(received) == 4


@pytest.mark.integration
@pytest.mark.parametrize(
    ("late", "afterwards", "expected"),
    [
        ("suspended", None, states.RUNNING),
        ("shutdown", "paused", states.POWER_PAUSED),
        ("running", "suspended", states.POWER_SUSPENDED),
        ("running", "shutdown", states.SHUTDOWN),
        ("shutdown", "pack", states.SHUTDOWN),  # the guest may run on another host by now
    ],
)
def test_a_power_command_that_takes_effect_after_a_hard_reboot_is_undone(desk, late, afterwards, expected):
    begun, go, power = threading.Event(), threading.Event(), desk.driver.power

    def stall_once(*arguments):
        if not begun.is_set():
            begun.set()
            assert go.wait(60)
        return power(*arguments)

    def send(row, message):
        desk.send(row, message)
        wait_until(lambda: message.ticket in [report.ticket for report in desk.reports if report.ok])

    send(guest_commands.guest_spawn, spawn("s1"))
    desk.driver.quick, desk.driver.power = False, stall_once
    desk.restart()
    desk.send(guest_commands.guest_power, Power(ticket(step="late", workflow="w2"), late))
    assert begun.wait(60)
    send(guest_commands.guest_reboot, Reboot(ticket(step="reboot", workflow="w3"), spawn("s1").guest))
    if afterwards == "pack":
        pack = ticket(step="pack", workflow="w4")
        send(guest_commands.guest_pack, guest_commands.MigrateDiskAndPowerOff(pack, "m1", Power(pack, "shutdown")))
    elif afterwards:
        send(guest_commands.guest_power, Power(ticket(step="next", workflow="w4"), afterwards))
    go.set()
    wait_until(lambda: "late" in [report.ticket.step for report in desk.reports])
    wait_until(lambda: not desk.dispatch._overtaken_power._overtaken)
    desk.dispatch.stop()
    assert desk.driver.guest("sim-0001", "s1").power_state == expected


@pytest.mark.integration
def test_stopping_waits_for_a_command_that_runs_on_a_thread_of_the_bus(bus, directory):
    def stop_meanwhile(*_arguments):
        stopper.start()
        stopper.join(0.2)
        return {"waited_for": stopper.is_alive()}

    desk = DispatchHarness(bus, directory, rows=(Command(guest_commands.guest_spawn, stop_meanwhile),))
    stopper = threading.Thread(target=desk.dispatch.stop)
    desk.send(guest_commands.guest_spawn, spawn("s1"))
    stopper.join(5)
    assert ([report.result for report in desk.reports], stopper.is_alive()) == ([{"waited_for": True}], False)
