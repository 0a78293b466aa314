"""The endpoints for liveness, readiness and metrics, on a service's port and on its monitoring port."""

import json
import socket
import sys
import threading
from contextlib import closing

import pytest

from kilonova.conductor import cloud_metrics
from kilonova.conf.load import ConfigError, load
from kilonova.core import readiness
from kilonova.core.readiness import Readiness
from kilonova.db.schema_sync import prepare_api
from kilonova.http.transport import WsgiTransport
from kilonova.sql.engine import Database
from kilonova.wiring.agent import build_hypervisor_check
from kilonova.wiring.metadata import create_metadata_app
from kilonova.wiring.monitoring import Monitor, MonitoringPort, create_meters
from kilonova.wiring.placement import create_placement_app
from kilonova.wsgi.lazy_application import VARIABLE, LazyApplication
from tests.ports import free_port
from tests.support.monitoring import fetch, list_failed_checks
from tests.support.processes import Process, end
from tests.support.waiting import wait_until
from tests.unit.core.metric_values import read_samples, values

LOGIN = "[keystone_authtoken]\nauth_type = password\nauth_url = http://127.0.0.1:1\nusername = x\npassword = x\n"


def ask(app, path):
    status, _, body = WsgiTransport(app).send("GET", f"http://h{path}", {}, None)
    return status, body.decode()


@pytest.fixture
def configure(tmp_path, monkeypatch):
    """A function that writes the configuration file, also for WSGI applications, and returns its path."""
    path = tmp_path / "kilonova.conf"
    monkeypatch.setenv(VARIABLE, str(path))
    monkeypatch.setattr("kilonova.core.log.setup", lambda *_: None)

    def write(text):
        path.write_text(f"[DEFAULT]\nstate_path = {tmp_path}\n{LOGIN}{text}")
        return path

    return write


def test_a_scrape_shows_the_last_collected_values_and_none_of_a_collector_that_fails():
    conf, reads = load(warn=False), iter([[(cloud_metrics.WORKFLOWS, 3, "cell1", "waiting")]])
    monitor = Monitor(conf, "conductor", create_meters(conf, cloud_metrics.METRICS))
    monitor.add_collector(lambda: next(reads))
    monitor.refresh()
    assert [read_samples(monitor)["kilonova_workflows", "cell1 waiting"] for _ in range(2)] == [3, 3]
    monitor.refresh()
    assert ("kilonova_workflows", "cell1 waiting") not in read_samples(monitor)


@pytest.mark.integration
def test_a_port_responds_without_metrics_and_only_on_loopback():
    port = free_port()
    conf = load([], {"prometheus.scheduler_port": port - 2, "prometheus.enabled": False}, warn=False)
    with closing(MonitoringPort(conf, "scheduler", instance=3)):
        assert [fetch(port, path)[0] for path in ("/livez", "/readyz", "/healthz", "/metrics")] == [200, 503, 503, 404]
        socket.create_server(("127.0.0.2", port)).close()


@pytest.mark.integration
def test_a_port_that_cannot_be_used_is_refused():
    with socket.create_server(("127.0.0.2", 0)) as taken:
        options = {"prometheus.conductor_port": taken.getsockname()[1], "prometheus.listen": "127.0.0.2"}
        with pytest.raises(ConfigError, match=r"conductor_port: .* http://127.0.0.2:\d+: address already in use"):
            MonitoringPort(load([], options, warn=False), "conductor")
    with pytest.raises(ConfigError, match="the invalid port 65536"):
        MonitoringPort(load([], {"prometheus.scheduler_port": 65535}, warn=False), "scheduler", instance=2)


def test_an_agent_is_not_ready_while_its_hypervisor_is_unreachable(monkeypatch):
    class Driver:
        silent = ("host1",)

        def silent_hosts(self):
            return self.silent

    monkeypatch.setattr(readiness, "MAX_AGE", 0)
    driver = Driver()
    checks = Readiness(lambda: [build_hypervisor_check(driver)])
    assert checks.run().results == {"hypervisor": "unreachable"}
    driver.silent = ()
    assert checks.run().ready


@pytest.mark.integration
def test_guests_get_neither_metrics_nor_causes_from_the_metadata_service(configure, tmp_path):
    pytest.importorskip("oslo_messaging")
    database, port = Database(f"sqlite:///{tmp_path}/api.db"), free_port()
    prepare_api(database)
    database.dispose()
    configure(f"[DEFAULT]\ntransport_url = rabbit://nobody:x@127.0.0.1:1/\n[prometheus]\nmetadata_port = {port}\n")
    app = LazyApplication("metadata", create_metadata_app, for_guests=True)
    try:
        assert wait_until(lambda: ask(app, "/readyz") == (200, '{"status":"ok"}'))
        assert "kilonova_" not in ask(app, "/metrics")[1] + ask(app, "/metadata/metrics")[1]
        assert json.loads(fetch(port, "/readyz")[1])["checks"] == {"database api": "ok"}
        samples = values(fetch(port, "/metrics")[1])
        assert any(name == "kilonova_http_request_seconds_count" and "metadata" in what for name, what in samples)
    finally:
        app._built[1].monitor.stop()
        app._port[1].close()
    without_port = create_metadata_app(load([configure("[DEFAULT]\ntransport_url = rabbit://x:x@127.0.0.1:1/")]))
    assert "kilonova_" not in ask(without_port, "/metrics")[1]


@pytest.mark.integration
def test_workers_share_the_port_and_start_when_their_database_comes_up(configure, tmp_path, monkeypatch):
    monkeypatch.setattr(readiness, "MAX_AGE", 0)
    port, folder = free_port(), tmp_path / "hidden"
    configure(f"[placement_database]\nconnection = sqlite:///{folder}/p.db\n[prometheus]\nplacement_port = {port}\n")
    workers = [LazyApplication("placement", create_placement_app, application="placement") for _ in range(2)]
    try:
        for worker in workers:
            wait_until(lambda worker=worker: "a database is unreachable" in ask(worker, "/readyz")[1])
            assert ask(worker, "/livez")[0] == 200
        assert list_failed_checks(port) == (503, {"process": "starting: a database is unreachable"})
        workers.pop()._port[1].close()
        folder.mkdir()
        wait_until(lambda: fetch(port, "/readyz")[0] == 200)
        assert "kilonova_placement_claims_total" in fetch(port, "/metrics")[1]
        assert "kilonova_" not in ask(workers[0], "/metrics")[1]
        workers[0]._built[1].monitor.stop()
    finally:
        for worker in workers:
            worker._port[1].close()


@pytest.mark.integration
def test_health_checks_do_not_wait_for_a_worker_whose_start_hangs(configure, monkeypatch):
    monkeypatch.setattr(readiness, "TIMEOUT", 0.05)
    configure("")
    released = threading.Event()
    app = LazyApplication("api", lambda _conf: released.wait())
    assert ask(app, "/readyz") == (503, '{"status":"not ready","checks":{"process":"no response"}}')
    assert ask(app, "/livez")[0] == 200
    released.set()
    wait_until(lambda: app._built)


@pytest.mark.full
def test_a_process_that_waits_for_its_database_is_alive_and_says_why_it_is_not_ready(configure, tmp_path):
    port, url = free_port(), "postgresql://nova:secret@127.0.0.1:1/api"
    path = configure(f"[api_database]\nconnection = {url}\n[prometheus]\nconductor_port = {port - 1}\n")
    program = "import sys; from kilonova.cmd.nova import services; services.run('nova-conductor', sys.argv[1:])"
    words = ["-c", program, "--instance", "2", "--config-file", str(path)]
    process = Process("conductor", words, tmp_path, [sys.executable])
    process.start()
    try:
        process.says("waits: ")
        status, causes = list_failed_checks(port)
        assert (status, fetch(port, "/livez")[0]) == (503, 200)
        assert "database" in causes["process"]
        assert "secret" not in causes["process"]
        assert values(fetch(port, "/metrics")[1])["kilonova_ready", "conductor"] == 0
    finally:
        assert end([process]) == {"conductor": 0}
