"""Readiness checks never hang, do not pile up, and keep error messages to the log."""

import threading

import pytest

from kilonova.core import readiness
from kilonova.core.readiness import OK, UNREACHABLE, Check, Readiness
from tests.support.waiting import wait_until


@pytest.mark.parametrize(
    ("required", "redundant", "ready"),
    [
        ([OK], [], True),
        ([OK, UNREACHABLE], [OK], False),
        ([OK], [UNREACHABLE, OK], True),
        ([OK], [UNREACHABLE, UNREACHABLE], False),
    ],
)
def test_a_process_needs_all_required_checks_and_one_redundant_check(required, redundant, ready):
    checks = [Check(f"required {n}", lambda result=result: result) for n, result in enumerate(required)]
    checks += [Check(f"cell {n}", lambda result=result: result, redundant=True) for n, result in enumerate(redundant)]
    report = Readiness(lambda: checks).run()
    assert (report.ready, list(report.results.values())) == (ready, required + redundant)


@pytest.mark.integration
def test_a_probe_that_hangs_fails_and_is_not_repeated_until_it_returns(monkeypatch):
    monkeypatch.setattr(readiness, "TIMEOUT", 0.05)
    monkeypatch.setattr(readiness, "MAX_AGE", 0)
    calls, released = [], threading.Event()

    def hang():
        calls.append(1)
        released.wait()
        return OK

    checks = Readiness(lambda: [Check("database", hang)])
    assert [checks.run().results for _ in range(3)] == [{"database": "no response"}] * 3
    assert wait_until(lambda: calls) == [1]
    released.set()
    wait_until(lambda: checks.run().ready)


@pytest.mark.integration
def test_a_recent_result_is_reused(monkeypatch):
    results = iter([OK, UNREACHABLE])
    checks = Readiness(lambda: [Check("database", lambda: next(results))])
    monkeypatch.setattr(readiness, "MAX_AGE", float("inf"))
    assert (checks.run().ready, checks.run().ready) == (True, True)
    monkeypatch.setattr(readiness, "MAX_AGE", 0)
    assert not checks.run().ready


@pytest.mark.integration
def test_the_error_of_a_probe_is_only_in_the_log(caplog):
    def fail():
        raise RuntimeError("at db.internal")

    assert Readiness(lambda: [Check("database", fail)]).run().results == {"database": "check failed, see the log"}
    assert "db.internal" in caplog.text
