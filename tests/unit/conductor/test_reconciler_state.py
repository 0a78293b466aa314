"""Findings are repaired after a grace period; failed repairs are retried with exponential backoff."""

from __future__ import annotations

from kilonova.conductor.reconciler_loop import RECONCILERS, get_delay
from kilonova.conductor.reconcilers.findings import Finding
from kilonova.conductor.reconcilers.state_between_runs import ReconcilerState, get_remaining_grace, select_due
from tests.workflows.harness import jumping_clock


def due_findings(memory: ReconcilerState, *keys: str, grace: float = 60) -> list[str]:
    return [one.key for one in select_due(memory, [Finding(key, "", lambda: True, grace) for key in keys])]


def test_a_finding_is_due_when_it_was_there_in_every_round_for_long_enough() -> None:
    memory = ReconcilerState()
    with jumping_clock() as jumping:
        assert due_findings(memory, "a", "b") == []
        jumping.seconds = 40
        assert due_findings(memory, "a") == []
        assert get_remaining_grace(memory, Finding("a", "", None)) == 20
        assert get_remaining_grace(memory, Finding("b", "", None)) == 60
        jumping.seconds = 60
        assert due_findings(memory, "a", "b") == ["a"]
        jumping.seconds = 100
        assert due_findings(memory, "b") == []
        jumping.seconds = 120
        assert due_findings(memory, "a", "b") == ["b"]


def test_a_persistent_finding_is_retried_with_doubling_delays() -> None:
    memory, found = ReconcilerState(), []
    with jumping_clock() as jumping:
        for minute in range(60):
            jumping.seconds = 60 * minute
            if due_findings(memory, "a"):
                found.append(minute)
    assert found == [1, 3, 7, 15, 31]


def test_a_finding_without_a_time_of_grace_is_due_each_time() -> None:
    memory = ReconcilerState()
    assert [due_findings(memory, "a", grace=0) for _ in range(2)] == [["a"], ["a"]]


def test_a_costly_sweep_rests_long_unless_there_may_be_something_to_repair() -> None:
    rows, memory = {row.name: row for row in RECONCILERS}, ReconcilerState()

    def minutes(name: str, cpu: float, uptime: float = 1000) -> int:
        return round(get_delay(rows[name], memory, took=cpu, cpu=cpu, uptime=uptime) / 60)

    assert [minutes("ports", cpu) for cpu in (0.01, 3, 30)] == [1, 20, 60]
    assert minutes("ports", 3, uptime=100) == minutes("deleted_servers", 3) == 1
    due_findings(memory, "a")
    assert minutes("ports", 3) == 1
