"""`kilonova status` names a process that cannot do its work, and the reason."""

import os
from unittest.mock import Mock

import pytest
import sqlalchemy as sa

from kilonova.conf.load import load
from kilonova.core.readiness import OK, Check
from kilonova.db.queries import failed_checks
from kilonova.sql import connectivity, server_sessions
from kilonova.wiring.conductor import probe_leases
from kilonova.wiring.monitoring import Monitor, create_meters
from kilonova.wiring.readiness_reports import add_reports
from tests.scenario.scheduler_commands import SERVICE, command
from tests.support.cloud import cloud_fixture

__all__ = ["command"]
WORDS = ("status", "--os-cloud", "any", "--findings-timeout", "0")

here = cloud_fixture(hosts=1)


@pytest.fixture
def api(here):
    return here.cloud.app.main.current.api


def test_status_names_the_failed_checks_of_a_process_for_as_long_as_they_fail(here, api, command):
    conf, causes = load([], {"host": "control2"}, warn=False), {"broker": "unreachable", "cell1": OK, "cell2": OK}
    checks = [Check(name, lambda name=name: causes[name], redundant=name != "broker") for name in causes]
    monitor = add_reports(Monitor(conf, "scheduler", create_meters(conf), lambda: checks), conf, api.cells.api)
    monitor.start()
    process = f"problem: kilonova scheduler on control2 (pid {os.getpid()})"
    here.advance(11)
    assert command(*WORDS)[0] == 0, "one failure is not reported"
    here.advance(2)
    code, text = command(*WORDS)
    assert (code, text.splitlines()[-1]) == (4, f"{process} is not ready: broker: unreachable.")
    causes.update(broker=OK, cell2="no response")
    here.advance(2 * failed_checks.MAX_AGE)
    assert command(*WORDS)[1].splitlines()[-1] == f"{process} works only in part: cell2: no response."
    causes.update(cell2=OK)
    here.advance(3)
    assert command(*WORDS)[0] == 0

    causes.update(broker="unreachable")
    here.advance(15)
    monitor.stop()
    assert command(*WORDS)[0] == 4
    here.advance(failed_checks.MAX_AGE + 1)
    assert command(*WORDS)[0] == 0, "the report of a process that has ended"


def test_status_says_why_an_api_without_its_database_is_not_ready(here, api, command, monkeypatch):
    def probe(database):
        return server_sessions.READ_ONLY if database is api.cells.api else None

    here.advance(2)  # results of checks are reused for a second
    monkeypatch.setattr(connectivity, "probe", probe)
    monkeypatch.setattr(failed_checks, "list_current", Mock(side_effect=sa.exc.TimeoutError))
    code, text = command(*WORDS)
    assert (code, text.splitlines()[0]) == (1, "kilonova api is not ready: database api: the server is read-only.")


def test_a_conductor_without_a_lease_is_not_ready(here, api):
    (name,) = here.admin.get("/status", service=SERVICE)["status"]["cells"][0]["conductors"]
    assert (probe_leases(api, name), probe_leases(api, "other")) == (OK, "no lease in api, cell0, cell1")
