"""Ages of timestamps that were taken before the clock jumped or the process was suspended."""

from __future__ import annotations

import pytest

from kilonova.core.clock_jumps import SUSPENDED_AFTER, ClockJumpTracker

NOON, DAY = 1_800_000_000.0, 86_400.0


@pytest.mark.parametrize("jump", [DAY, -DAY, 0.0])
def test_an_age_does_not_count_what_the_clock_has_jumped(jump: float) -> None:
    line = ClockJumpTracker(NOON, 100)
    assert line.age(NOON - 3, NOON, 100) == pytest.approx(3)
    assert line.age(NOON, NOON + 10 + jump, 110) == pytest.approx(10)
    assert line.age(NOON + 12 + jump, NOON + 15 + jump, 115) == pytest.approx(3)
    assert line.age(NOON - 3, NOON + 15 + jump, 115) == pytest.approx(18)


def test_a_clock_that_is_set_forward_and_back_again_harms_no_age() -> None:
    line = ClockJumpTracker(NOON, 100)
    line.age(NOON, NOON + 10 + DAY, 110)
    assert line.age(NOON, NOON + 16, 116) == pytest.approx(16)
    assert line.age(NOON + 15 + DAY, NOON + 20, 120) == pytest.approx(5)
    assert line.age(NOON + 18, NOON + 20, 120) == pytest.approx(2)


def test_a_time_that_was_jumped_is_as_old_as_the_jump() -> None:
    line = ClockJumpTracker(NOON, 100)
    line.age(NOON, NOON + 10 + DAY, 110)
    assert line.age(NOON + DAY / 2, NOON + 30 + DAY, 130) == pytest.approx(20)


def test_a_time_to_come_is_negative() -> None:
    assert ClockJumpTracker(NOON, 100).age(NOON + 60, NOON, 100) == pytest.approx(-60)


def test_an_age_does_not_count_how_long_the_process_stood_still() -> None:
    line = ClockJumpTracker(NOON, 100)
    line.mark_alive(NOON, 100)
    assert line.age(NOON, NOON + SUSPENDED_AFTER, 100 + SUSPENDED_AFTER) == pytest.approx(SUSPENDED_AFTER)
    line.mark_alive(NOON + 10, 110)
    assert line.age(NOON + 5, NOON + 310, 410) == pytest.approx(5)
    line.mark_alive(NOON + 311, 411)
    assert line.age(NOON + 5, NOON + 315, 415) == pytest.approx(10)
