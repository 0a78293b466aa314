"""Periodic tasks of an agent."""

from __future__ import annotations

import pytest

from kilonova.agent.periodic import PeriodicTasks, Task


class Killed(BaseException):
    """Ends the thread, as SystemExit does."""


def test_a_task_that_ended_its_thread_comes_again_in_the_next_one() -> None:
    seen: list[int] = []

    def beat() -> None:
        seen.append(len(seen))
        if len(seen) == 1:
            raise Killed

    timetable = PeriodicTasks([Task("beat", 0.0, beat)])
    with pytest.raises(Killed):
        timetable.run_due()
    timetable.run_due()
    assert seen == [0, 1]
