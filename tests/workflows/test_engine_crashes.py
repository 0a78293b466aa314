"""The workflow engine on a toy workflow: any kill or step failure ends in a stable state without leaks."""

from __future__ import annotations

from pathlib import Path

import pytest

from kilonova.db import cell_schema
from kilonova.workflows.engine.step import Failure
from tests.databases import KINDS, DatabasePool
from tests.workflows.harness import (
    Faults,
    assert_repeats_are_harmless,
    assert_survives_crashes,
    assert_survives_failures,
    drive,
)
from tests.workflows.toy_cloud import toy_setup

pytestmark = pytest.mark.slow(sample=7)


@pytest.mark.parametrize("kind", KINDS)
def test_a_workflow_killed_at_any_point_of_success_is_done_afterwards(
    tmp_path: Path, shared: DatabasePool, kind: str
) -> None:
    """On each kind of database; the others on SQLite, where the same statements take a fifth of the time."""
    stage = toy_setup(ends=["done"], empty=lambda: shared.empty(kind, "cell", cell_schema.metadata))
    ids = (True, False) if kind == "sqlite" else (True,)
    assert assert_survives_crashes(stage, tmp_path, same_id=ids) > 10 * len(ids)


@pytest.mark.slow
def test_killed_at_any_point_while_it_goes_to_another_host_it_is_done_there(tmp_path: Path) -> None:
    assert_survives_crashes(toy_setup(("host-1", "host-2"), bad=["host-1"], ends=["done"]), tmp_path)


@pytest.mark.slow
def test_killed_at_any_point_of_a_failure_with_no_host_left_nothing_remains(tmp_path: Path) -> None:
    assert_survives_crashes(toy_setup(("host-1",), bad=["host-1"], ends=["undone"]), tmp_path)


@pytest.mark.slow
@pytest.mark.parametrize("step", ["schedule", "claim", "network", "spawn", "plugged"])
def test_killed_at_any_point_while_a_step_fails_nothing_remains(tmp_path: Path, step: str) -> None:
    assert_survives_crashes(toy_setup(ends=["undone"]), tmp_path, fail=step, same_id=(True,))


def test_failing_at_any_step_leaves_nothing_behind(tmp_path: Path) -> None:
    assert_survives_failures(toy_setup(("host-1", "host-2"), ends=["undone"]), tmp_path)


def test_every_do_and_undo_may_run_twice(tmp_path: Path) -> None:
    assert_repeats_are_harmless(toy_setup(), tmp_path)


def test_a_lost_command_is_resent_until_it_arrives(tmp_path: Path) -> None:
    stage = drive(toy_setup(ends=["done"], deaf=2), tmp_path / "x", Faults())
    assert stage.api.agent.received == ["w1/spawn/1"] * 3


def test_the_hook_after_undo_receives_the_failure(tmp_path: Path) -> None:
    written: list[Failure] = []
    drive(toy_setup(bad=["host-1"], ends=["undone"], written=written), tmp_path / "x", Faults())
    assert [(f.step, f.code, f.text) for f in written] == [("spawn", "no_disk", "no_disk")]


def test_the_harness_detects_a_leak(tmp_path: Path) -> None:
    """A test of the harness: an undo that forgets its port must be caught."""
    make = toy_setup(ends=["undone"], bad=["host-1"])

    def leaking(faults: Faults, folder: Path) -> object:
        stage = make(faults, folder)
        stage.api.outside.delete_port = lambda port: None
        return stage

    with pytest.raises(AssertionError):
        drive(leaking, tmp_path / "x", Faults())
