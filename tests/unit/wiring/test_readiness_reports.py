"""A process that cannot do its work is not ready."""

import json
import threading
from unittest.mock import Mock

import pytest

from kilonova.clients.rest import RemoteForbidden, RemoteUnavailable
from kilonova.conf.load import load
from kilonova.core import readiness
from kilonova.core.concurrency import periodic
from kilonova.core.concurrency.pool import Pool
from kilonova.http.transport import WsgiTransport
from kilonova.sql.transient_errors import log_failure
from kilonova.wiring import monitoring
from kilonova.wiring.scheduler import probe_placement
from tests.support.waiting import wait_until


@pytest.fixture
def read_checks(monkeypatch):
    monkeypatch.setattr(readiness, "MAX_AGE", 0)
    conf = load(warn=False)
    monitor = monitoring.Monitor(conf, "conductor", monitoring.create_meters(conf))
    monitor.start()

    def read():
        status, _, body = WsgiTransport(monitor).send("GET", "http://h/readyz", {}, None)
        return status, json.loads(body)["checks"]

    return read


@pytest.mark.integration
def test_a_process_is_not_ready_while_a_periodic_task_is_stuck(read_checks, monkeypatch):
    monkeypatch.setattr(periodic, "_STUCK_AFTER", 0)
    release = threading.Event()
    tasks = periodic.PeriodicTasks([periodic.Task("host-monitor", 0.01, release.wait)], log_failure)
    tasks.start()
    wait_until(lambda: read_checks() == (503, {"threads": "stuck: host-monitor"}))
    release.set()
    wait_until(lambda: read_checks() == (200, {}))
    tasks.stop()


@pytest.mark.integration
def test_a_process_is_not_ready_while_work_waits_for_stuck_threads(read_checks, monkeypatch):
    monkeypatch.setattr(monitoring, "_POOL_STUCK_AFTER", 0)
    release, pools = threading.Event(), [Pool("workflow", 1), Pool("builds", 1)]
    for pool in pools:
        pool.submit(release.wait)
    assert read_checks() == (200, {})
    for pool in pools:
        pool.submit(int)
    wait_until(lambda: read_checks() == (503, {"threads": "stuck: workflow"}))
    release.set()
    wait_until(lambda: read_checks() == (200, {}))
    for pool in pools:
        pool.close()


@pytest.mark.parametrize(("error", "cause"), [(RemoteUnavailable, "unreachable"), (RemoteForbidden, "access denied")])
def test_a_scheduler_needs_placement(error, cause):
    placement = Mock(list_providers=Mock(side_effect=[error(service="placement", reason="secret"), []]))
    assert [probe_placement(placement), probe_placement(placement)] == [cause, "ok"]
