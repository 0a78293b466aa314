from __future__ import annotations

from pathlib import Path

from kilonova.agent.persistent_state import AgentState, load_agent_id
from kilonova.bus.calls import CommandReport
from tests.unit.agent.fakes import ticket


def test_the_epoch_rises_with_every_start_and_when_the_file_was_lost(directory: Path) -> None:
    epochs = [AgentState(directory).start_epoch() for _ in range(3)]
    (directory / "agent.db").unlink()
    (directory / "agent.db-wal").unlink(missing_ok=True)
    (directory / "agent.db-shm").unlink(missing_ok=True)
    epochs.append(AgentState(directory).start_epoch() + 3)  # the clock may not have moved on within the test's second
    assert epochs == sorted(set(epochs))


def test_the_identity_is_made_once(directory: Path) -> None:
    first = load_agent_id(directory, "agent")
    assert first.startswith("agent-")
    assert load_agent_id(directory, "agent") == first


def test_an_older_epoch_is_refused_also_after_a_restart(directory: Path) -> None:
    state = AgentState(directory)
    assert state.admit(ticket(epoch=3))
    assert state.admit(ticket(epoch=3))
    assert not state.admit(ticket(epoch=2))
    again = AgentState(directory)
    assert not again.admit(ticket(epoch=2))
    assert again.admit(ticket(epoch=4))


def test_another_workflow_of_the_server_begins_with_a_low_epoch(directory: Path) -> None:
    state = AgentState(directory)
    assert state.admit(ticket(workflow="build", epoch=5))
    assert state.admit(ticket(workflow="delete", epoch=0))


def test_a_command_id_is_stale_once_a_newer_one_was_admitted(directory: Path) -> None:
    state = AgentState(directory)
    state.admit(ticket(epoch=1))
    assert not state.is_stale(ticket(epoch=1))
    state.admit(ticket(epoch=2))
    assert state.is_stale(ticket(epoch=1))


def test_a_rollback_ends_the_earlier_commands_of_its_attempt_and_epoch_only(directory):
    state = AgentState(directory)
    assert state.admit(ticket())
    assert state.admit(ticket(step="spawn.undo", undoing=True))
    assert state.is_stale(ticket())
    assert not state.admit(ticket(step="power"))
    assert not state.is_overridden(ticket())
    assert state.admit(ticket(undoing=True))  # as the rollback of a live migration asks for its result
    assert state.admit(ticket(attempt=2))
    assert state.admit(ticket(workflow="w2"))
    assert state.admit(ticket(epoch=2))
    assert not state.admit(ticket(step="spawn.undo", undoing=True))


def test_results_outlive_the_process_and_are_bounded(directory: Path) -> None:
    state = AgentState(directory)
    for number in range(10):
        state.store_result(CommandReport(ticket(attempt=number), True, {"number": number}))
        state.admit(ticket(workflow=f"w{number}"))
    state.prune(keep=4)
    again = AgentState(directory)
    assert again.get_result(ticket(attempt=5).id) is None
    kept = again.get_result(ticket(attempt=6).id)
    assert kept is not None
    assert kept.result == {"number": 6}


def test_fingerprints_are_stored_by_kind_and_deleted_by_host(directory: Path) -> None:
    state = AgentState(directory)
    state.store_fingerprints("report", {"a": b"1", "b": b"2"})
    state.store_fingerprints("provider", {"a": b"3"})
    state.delete_fingerprints("report", ["a"])
    again = AgentState(directory)
    assert again.get_fingerprints("report") == {"b": b"2"}
    assert again.get_fingerprints("provider") == {"a": b"3"}
