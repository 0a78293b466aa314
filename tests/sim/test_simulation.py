"""Seeded simulations of a complete cloud, and proof that they find injected bugs.

They run in processes of their own: the simulation replaces what the product takes from `threading`.
"""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.sim.known_faults import FAULTS, HOST_FAILURE_FAULTS, RESTORE_FAULTS, inject_bug
from tests.sim.scenario import IMAGING, KEEPING, LIVE, MOVING

pytestmark = pytest.mark.integration
RESTORE_SEEDS = [
    60, 144, 179, 192, 208, 249, 311, 312, 314, 419, 435, 481, 488, 502, 526, 590, 609, 638, 653, 674, 709, 730, 775,
    784, 788, 935, 969, 973, 984, 1016,
]  # fmt: skip
"""The seeds of `--restores` that have found a fault."""


def run(*options: object) -> str:
    """Return the output of `python -m tests.sim`; fail the test if a seed fails."""
    command = [sys.executable, "-m", "tests.sim", *map(str, options)]
    done = subprocess.run(command, cwd=Path(__file__).parents[2], capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{done.stdout}\n{done.stderr}"
    return done.stdout


@pytest.mark.parametrize(("first", "count"), [(0, 10), pytest.param(10, 90, marks=pytest.mark.full)])
def test_invariants_hold_under_concurrent_requests_and_faults(first, count):
    assert f"0 of {count} seeds failed" in run("--first", first, "--seeds", count)


@pytest.mark.full
def test_no_image_of_a_server_is_left_half_made() -> None:
    assert "0 of 15 seeds failed" in run("--first", IMAGING.start, "--seeds", 15)


@pytest.mark.full
def test_restorable_servers_end_in_their_last_requested_state() -> None:
    assert "0 of 15 seeds failed" in run("--first", KEEPING, "--seeds", 15)


@pytest.mark.full
def test_a_live_migration_leaves_everything_on_one_host() -> None:
    assert "0 of 15 seeds failed" in run("--first", LIVE.start, "--seeds", 15)


@pytest.mark.full
def test_moved_servers_end_in_their_last_requested_state() -> None:
    assert "0 of 15 seeds failed" in run("--first", MOVING.start, "--seeds", 15)


@pytest.mark.full
@pytest.mark.parametrize("first", [IMAGING.start, KEEPING, LIVE.start, MOVING.start])
def test_more_seeds_of_each_kind(first):
    assert "0 of 100 seeds failed" in run("--first", first + 15, "--seeds", 100)


@pytest.mark.parametrize("seed", [40_066, 40_118])
def test_a_resize_ends_although_its_server_is_reset_or_deleted(seed: int) -> None:
    assert "0 of 1 seeds failed" in run("--seed", seed)


@pytest.mark.full
def test_a_failed_detach_does_not_attach_a_volume_that_another_request_has_detached() -> None:
    assert "0 of 1 seeds failed" in run("--seed", 154)


def test_a_seed_gives_the_same_journal_in_every_process_and_after_other_seeds() -> None:
    alone = run("--seed", 11, "--trace")
    after_others = run("--first", 10, "--seeds", 2, "--trace")
    story = alone[: alone.index("1 seeds failed")].rpartition("\n")[0]
    assert re.search(r"journal [0-9a-f]{64}", story)
    assert story in after_others


@pytest.mark.parametrize("name", [*FAULTS, *HOST_FAILURE_FAULTS, *RESTORE_FAULTS])
def test_each_known_fault_patches_a_name_that_exists(name):
    with inject_bug(name):  # raises AttributeError after a refactoring that only the last tier would notice
        pass


@pytest.mark.full
def test_the_simulation_finds_each_known_fault_that_is_put_in() -> None:
    """The rarest one needs some hundred simulations."""
    assert "no seed finds it" not in run("--known-faults", "--seeds", "400")


def test_no_server_runs_twice_when_hosts_fail():
    """`make host-failures` runs 1,000 seeds."""
    assert "0 of 3 seeds failed" in run("--host-failures", "--seeds", 3)


@pytest.mark.full
def test_the_simulation_of_host_failures_finds_each_known_fault_that_is_put_in():
    assert "no seed finds it" not in run("--host-failures", "--known-faults", "--seeds", 200)


def test_no_restore_harms_a_guest():
    """`make restores` runs 1,000 seeds."""
    assert "0 of 3 seeds failed" in run("--restores", "--seeds", 3)


def test_the_faults_that_restores_have_found_stay_fixed():
    assert f"0 of {len(RESTORE_SEEDS)} seeds failed" in run("--restores", "--only", *RESTORE_SEEDS)


def test_a_seed_of_restores_tells_the_same_story_after_other_seeds():
    story = run("--restores", "--seed", 2, "--trace").removesuffix("0 of 1 seeds failed\n")
    assert "RESTORE" in story
    assert story in run("--restores", "--only", 1, 2, "--trace")


@pytest.mark.full
def test_each_rule_of_restores_fails_with_a_bug_that_breaks_it():
    assert "no seed finds it" not in run("--restores", "--known-faults", "--seeds", 100)
