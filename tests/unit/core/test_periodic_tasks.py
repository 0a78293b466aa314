"""The runner of periodic tasks."""

from unittest.mock import Mock

import pytest

from kilonova.bus.interface import BrokerUnavailable
from kilonova.core import clock
from kilonova.core.concurrency import periodic
from kilonova.core.concurrency.periodic import PeriodicTasks, Task
from kilonova.core.errors import Unavailable
from kilonova.sql import transient_errors
from tests.support.waiting import advance, run, settle


@pytest.mark.parametrize(
    ("options", "expected"),
    [({}, [10, 20]), ({"first": 0}, [0, 10, 20]), ({"adaptive": True}, [10, 17, 24])],
)
def test_a_task_runs_at_its_times_until_it_is_stopped(options, expected):
    started, times = clock.monotonic(), []
    runner = PeriodicTasks([Task("t", 10, lambda: times.append(clock.monotonic() - started) or 7, **options)], Mock())
    runner.start()
    advance(25)
    runner.stop()
    advance(25)
    assert times == pytest.approx(expected, abs=0.01)


def test_a_task_runs_again_after_a_failure_and_after_the_end_of_its_thread():
    task, log_failure = Mock(side_effect=[OSError, SystemExit, None]), Mock()
    runner = PeriodicTasks([Task("t", 10, task)], log_failure)
    runner.start()
    run("t")
    assert log_failure.call_count == 1
    with pytest.raises(SystemExit):
        advance(11)
    advance(11)
    runner.stop()
    assert task.call_count == 3


@pytest.mark.background_errors
@pytest.mark.parametrize(("error", "count"), [(KeyError, 2), (MemoryError, 0), (Unavailable, 0)])
def test_only_unexpected_failures_are_counted_for_alerts(error, count):
    runner = PeriodicTasks([Task("failing", 10, Mock(side_effect=error))], transient_errors.log_failure)
    runner.start()
    advance(25)
    runner.stop()
    assert periodic.failures.pop("failing", 0) == count


def test_an_outage_of_another_service_is_logged_without_a_traceback(caplog):
    transient_errors.log_failure(periodic.LOG, BrokerUnavailable(), "The task failed")
    assert [(record.levelname, record.exc_info) for record in caplog.records] == [("WARNING", None)]


def test_a_request_during_a_run_causes_another_run():
    task = Mock(side_effect=lambda: task.call_count == 1 and runner.run_soon("t"))
    runner = PeriodicTasks([Task("t", 10, task, first=0)], Mock())
    runner.start()
    settle()
    runner.stop()
    assert task.call_count == 2
