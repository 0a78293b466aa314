"""Commands to agents: sending, resending after possible loss, reports, and the limit per agent."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any
from unittest.mock import Mock

import pytest

from kilonova.bus import calls, guest_commands
from kilonova.core.errors import TryAgain, Unavailable
from kilonova.workflows.engine.command_outbox import FIRST_RESEND_S, CommandOutbox
from kilonova.workflows.engine.commands import command
from kilonova.workflows.engine.context import AgentAddress
from kilonova.workflows.engine.step import NOTHING, Failure, Parked, Run, Step, Workflow
from tests.support.clock import AdjustableClock
from tests.unit.workflows.engine_harness import EngineHarness
from tests.workflows.harness import ManualPool, ManualTimers, jumping_clock
from tests.workflows.toy_cloud import CELL, SERVER, destroy, guest_of, spawn, untyped


class RecordingBus:
    """A fake bus that records casts and can be made to refuse them."""

    def __init__(self) -> None:
        self.sent: list[tuple[str, str]] = []
        self.broken = False

    def cast(self, row: Any, request: Any, *, to: str = "", ctx: Any = None) -> None:
        if self.broken:
            raise Unavailable("no broker")
        self.sent.append((to, request.ticket.id))


class OutboxHarness:
    """A command outbox with a fake bus and fake agents."""

    def __init__(self, jumping: AdjustableClock, limit: int = 2) -> None:
        self.wire, self.pool, self.timers, self.clock = RecordingBus(), ManualPool(), ManualTimers(jumping), jumping
        self.agents = {"h1": AgentAddress("a1", 1, True), "h2": AgentAddress("a2", 1, True)}
        self.outbox = CommandOutbox(self.wire, self.agents.get, self.timers, self.pool, limit=limit)

    def open(self, id_: str, host: str = "h1", epoch: int = 1, row: Any = guest_commands.guest_power) -> bool:
        request = guest_commands.Power(guest_commands.CommandId(CELL, id_, "s", 1, epoch, SERVER, host), "paused")
        return self.outbox.open((CELL, id_), host, request.ticket.id, row, request, None)

    def sent(self) -> list[str]:
        found = [f"{to}:{id_.split('/')[0]}" for to, id_ in self.wire.sent]
        self.wire.sent.clear()
        return found

    def jump(self) -> None:
        self.timers.jump()
        self.pool.run()


@pytest.fixture
def made() -> Iterator[OutboxHarness]:
    with jumping_clock() as jumping:
        yield OutboxHarness(jumping)


def test_a_command_is_sent_once_however_often_its_step_is_called(made: OutboxHarness) -> None:
    assert made.open("w1")
    assert made.open("w1")
    assert made.sent() == ["a1:w1"]


def test_a_host_that_nobody_ever_served_is_said(made: OutboxHarness) -> None:
    assert not made.open("w1", "h9")


def test_commands_are_sent_and_resent_while_the_database_cannot_name_their_agent(made, monkeypatch):
    for id_ in ("w1", "w2", "w3"):
        made.open(id_)
    made.sent()
    monkeypatch.setattr(made.outbox, "_find_agent", Mock(side_effect=TryAgain()))
    made.outbox.close_all((CELL, "w1"))
    made.outbox.close_all((CELL, "w2"))
    made.jump()
    made.jump()
    assert made.sent() == ["a1:w3"] * 3


def test_an_unreported_command_is_sent_again_with_growing_pauses_up_to_a_minute(made: OutboxHarness) -> None:
    made.open("w1")
    moments = []
    for _ in range(5):
        made.jump()
        moments.append(made.clock.seconds)
    assert [b - a for a, b in zip([0.0, *moments], moments, strict=False)] == [FIRST_RESEND_S, 30, 60, 60, 60]
    assert made.sent() == ["a1:w1"] * 6


def test_a_reported_command_is_not_sent_again(made: OutboxHarness) -> None:
    made.open("w1")
    made.outbox.close("w1/s/1")
    made.sent()
    made.jump()
    made.outbox.on_heartbeat("a1", 2, [])
    assert made.sent() == []


def test_a_restarted_agent_gets_its_open_commands_at_once_and_others_do_not(made: OutboxHarness) -> None:
    made.open("w1")
    made.open("w2", "h2")
    made.sent()
    made.outbox.on_heartbeat("a1", 1, ["w1/s/1"])
    assert made.sent() == []
    made.outbox.on_heartbeat("a1", 2, [])
    assert made.sent() == ["a1:w1"]
    made.outbox.on_heartbeat("a1", 2, ["w1/s/1"])
    assert made.sent() == []


def test_a_command_omitted_by_two_heartbeats_in_a_row_is_sent_again(made: OutboxHarness) -> None:
    made.open("w1")
    made.sent()
    for in_hand in ([], ["w1/s/1"], []):
        made.outbox.on_heartbeat("a1", 1, in_hand)
        assert made.sent() == []
    made.outbox.on_heartbeat("a1", 1, [])
    assert made.sent() == ["a1:w1"]
    made.outbox.on_heartbeat("a1", 1, [])
    assert made.sent() == []


def test_no_more_commands_are_open_at_an_agent_than_the_bound_and_the_rest_go_in_order(made: OutboxHarness) -> None:
    for number in range(1, 6):
        made.open(f"w{number}")
    made.open("w9", "h2")
    assert made.sent() == ["a1:w1", "a1:w2", "a2:w9"]
    assert made.outbox.count_open("a1") == (2, 3)
    made.outbox.close_all((CELL, "w3"))  # gives up its place in the queue
    made.outbox.close("w2/s/1")
    assert made.sent() == ["a1:w4"]
    made.outbox.close("w1/s/1")
    assert made.sent() == ["a1:w5"]
    for number in (4, 5):
        made.outbox.close(f"w{number}/s/1")
    assert made.outbox.count_open("a1") == (0, 0)
    assert made.sent() == []


def test_of_the_commands_that_wait_for_their_turn_urgent_ones_go_first(made: OutboxHarness) -> None:
    for number in range(1, 5):
        made.open(f"w{number}")
    for number in (8, 9):
        made.open(f"w{number}", row=guest_commands.guest_destroy)
    made.sent()
    assert made.outbox.count_open("a1") == (2, 4)
    for number in (1, 2, 8, 9):
        made.outbox.close(f"w{number}/s/1")
    assert made.sent() == ["a1:w8", "a1:w9", "a1:w3", "a1:w4"]


def test_an_unreachable_broker_does_not_fail_the_step(made: OutboxHarness) -> None:
    made.wire.broken = True
    assert made.open("w1")
    made.wire.broken = False
    made.jump()
    assert made.sent() == ["a1:w1"]


def test_a_host_that_moved_to_another_agent_process_is_asked_there(made: OutboxHarness) -> None:
    made.open("w1")
    made.sent()
    made.agents["h1"] = AgentAddress("a2", 5, True)
    made.jump()
    assert made.sent() == ["a2:w1"]
    assert (made.outbox.count_open("a1"), made.outbox.count_open("a2")) == ((0, 0), (1, 0))


def test_an_adopted_workflow_sends_its_command_with_the_new_epoch(made: OutboxHarness) -> None:
    made.open("w1", epoch=1)
    made.open("w1", epoch=2)
    assert made.sent() == ["a1:w1"] * 2
    assert made.outbox.count_open("a1") == (1, 0)


# -- as steps ----------------------------------------------------------------------------------------------------------


def one(do: Any, seen: list[Any], undo: Any = NOTHING) -> Workflow:
    return untyped(
        "w",
        (Step("s", do, undo=undo),),
        on_failed=lambda api, run, failure: seen.append(failure),
        on_done=lambda api, run: seen.append(run.state),
    )


def test_the_report_becomes_the_steps_outputs(lab: EngineHarness) -> None:
    seen: list[Any] = []
    lab.open(one(spawn, seen))
    lab.begin()
    assert seen == [{"host": "host-1"}]
    assert lab.api.agent.received == ["w1/s/1"]
    assert lab.engine.outbox.count_open("agent-1") == (0, 0)


@pytest.mark.parametrize("retriable", [True, False])
def test_a_failed_report_fails_the_step_with_the_agents_code(lab: EngineHarness, retriable: bool) -> None:
    seen: list[Failure] = []
    lab.api.agent.deaf = 1
    lab.open(one(spawn, seen))
    lab.begin()
    ticket = guest_commands.CommandId(CELL, "w1", "s", 1, 1, SERVER, "host-1")
    lab.engine.deliver_report(calls.CommandReport(ticket, False, {}, "no_disk", "The disk is full.", retriable))
    lab.pool.run()
    assert [(f.code, f.text, f.retriable) for f in seen] == [("no_disk", "The disk is full.", retriable)]


def test_without_a_report_the_step_fails_when_its_time_is_over_counted_from_its_start(lab: EngineHarness) -> None:
    seen: list[Failure] = []
    lab.api.agent.deaf = 1000
    lab.open(one(spawn, seen))
    lab.begin()
    lab.engine.wake(CELL, "w1")  # a needless call does not begin the time anew
    lab.driver.run()
    assert [(f.code, f.retriable) for f in seen] == [("command_timeout", True)]
    assert 600 <= lab.clock.seconds < 601


def test_a_host_without_an_agent_fails_the_step_and_no_host_means_nothing_to_do(lab: EngineHarness) -> None:
    seen: list[Any] = []
    where: list[str | None] = ["nowhere", None]
    lab.open(one(command(guest_commands.guest_spawn, build=guest_of, host=lambda run: where[0]), seen))
    lab.begin()
    assert seen == []
    lab.driver.run()
    assert [f.code for f in seen] == ["no_agent"]
    del where[0]
    lab.begin(id_="w2")
    assert seen[1:] == [{}]


def test_an_undo_is_another_command_and_its_repetition_yet_another(lab: EngineHarness) -> None:
    tickets: list[str] = []

    def build(api: Any, run: Run, ticket: guest_commands.CommandId) -> guest_commands.Destroy:
        tickets.append(ticket.id)
        return guest_commands.Destroy(ticket)

    def fail(_world: Any, run: Run) -> Any:
        if not run.event("fail"):
            return Parked((("fail", ""),), 60)
        raise ZeroDivisionError

    undo = command(guest_commands.guest_destroy, build=build, host=lambda run: "host-1", seconds=50)
    workflow = untyped("w", (Step("s", spawn, undo=undo), Step("t", fail, undo=NOTHING)))
    lab.open(workflow)
    lab.begin()
    lab.api.agent.deaf = 3  # sent at 0, 15 and 45 seconds, over at 50
    lab.event("fail")
    lab.driver.run()
    assert tickets == ["w1/s.undo/1", "w1/s.undo.1/1"]
    assert lab.states == {"w1": "undone"}
    assert lab.api.outside.guests == {}


def test_a_report_of_a_step_that_is_over_changes_nothing(lab: EngineHarness) -> None:
    seen: list[Any] = []
    workflow = untyped("w", (Step("s", spawn, undo=destroy), Step("t", lambda w, r: spawn(w, r), undo=destroy)))
    lab.open(workflow)
    lab.api.agent.deaf = 0
    lab.begin()
    assert lab.states == {"w1": "done"}
    lab.engine.deliver_report(
        calls.CommandReport(guest_commands.CommandId(CELL, "w1", "s", 1, 1, SERVER, "host-1"), True)
    )
    lab.pool.run()
    assert (lab.states, seen, lab.engine.live) == ({"w1": "done"}, [], 0)


def test_only_rows_of_commands_make_commands() -> None:
    with pytest.raises(ValueError, match="console_output"):
        command(calls.console_output, build=lambda w, r, t: None, host=lambda run: "h")
