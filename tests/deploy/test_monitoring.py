"""Health checks, `kilonova status` and a real Prometheus, while parts of a deployment with two cells fail."""

import json
import os
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from urllib.parse import quote

import pytest
import sqlalchemy as sa
import yaml

from kilonova.sql.engine import Database
from tests.deploy.balancer import Balancer
from tests.deploy.deployment import HOSTS, deployment
from tests.deploy.temporary_databases import SERVERS
from tests.deploy.users_and_invariants import DeploymentUsers
from tests.rabbitmq import free_ports, virtual_host
from tests.support.compute_client import PASSWORD
from tests.support.monitoring import EXAMPLES, fetch, list_dashboard_targets, list_failed_checks, require_program
from tests.support.processes import Process, command, end
from tests.support.resources import act, boot, wait_for_status
from tests.support.waiting import wait_until

pytestmark = pytest.mark.full

TIMES = "[DEFAULT]\nreport_interval = 1\nservice_down_time = 10\n[prometheus]\nrefresh_interval = 1\n"
OWN_PORTS = {
    "metadata": ("metadata", 1), "scheduler": ("scheduler", 1), "conductor": ("conductor", 1),
    "conductor-cell1": ("conductor", 2), "conductor-cell2": ("conductor", 3), "agent-1": ("agent", 1),
    "agent-2": ("agent", 1),
}  # fmt: skip
"""The processes that get a monitoring port, each with its command and its instance."""


@dataclass(frozen=True)
class Site:
    """A deployment with proxies before its database server and its region's broker. ports: by process."""

    users: DeploymentUsers
    ports: dict[str, int]
    databases: Balancer
    broker: Balancer

    def status(self, *words):
        login = {"AUTH_URL": f"http://127.0.0.1:{self.ports['embedded']}/identity", "PASSWORD": PASSWORD}
        login |= {"USERNAME": "admin", "PROJECT_NAME": "admin", "USER_DOMAIN_ID": "default"}
        variables = {f"OS_{name}": value for name, value in (login | {"PROJECT_DOMAIN_ID": "default"}).items()}
        return command("status", "--deployment", *words, environment=os.environ | variables)

    def wait_for_problem(self, text, timeout="0"):
        """Return the status as soon as one of its problems contains the text."""

        def read():
            done = self.status("--format", "json", "--findings-timeout", timeout)
            found = json.loads(done.stdout) if done.returncode == 4 else {"problems": []}
            return any(text in problem for problem in found["problems"]) and found

        return wait_until(read, explain=lambda: str(self.status()))

    def wait_until_healthy(self):
        wait_until(lambda: all(fetch(port, "/readyz")[0] == 200 for port in self.ports.values()), 120)
        wait_until(lambda: self.status().returncode == 0, 120, explain=lambda: str(self.status()))

    def wait_until_not_ready(self, check, *names):
        for name in names:
            wait_until(lambda name=name: check in list_failed_checks(self.ports[name])[1])
            assert (fetch(self.ports[name], "/readyz")[0], fetch(self.ports[name], "/livez")[0]) == (503, 200), name
            assert fetch(self.ports[name], "/metrics")[0] == 200


def add_proxy(stack, url):
    """Start a proxy before the server of a URL, and return it with the URL that leads through it."""
    parsed = sa.make_url(url)
    proxy = Balancer(free_ports(1)[0], [parsed.port])
    proxy.start()
    stack.callback(proxy.stop)
    return proxy, parsed.set(port=proxy.port).render_as_string(hide_password=False)


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    directory = tmp_path_factory.mktemp("monitoring")
    with ExitStack() as stack:
        broker, transport_url = add_proxy(stack, stack.enter_context(virtual_host()))
        databases, url = add_proxy(stack, os.environ.get(SERVERS["mariadb"]) or pytest.skip("needs MariaDB"))
        stack.enter_context(pytest.MonkeyPatch.context()).setenv(SERVERS["mariadb"], url)
        guests, consoles, *free = free_ports(2 + len(OWN_PORTS))
        ports = dict(zip(OWN_PORTS, free, strict=True))

        def add_ports(made):
            made.add("metadata", "metadata", "--port", str(guests))
            made.add("consoleproxy", "consoleproxy", "--port", str(consoles))
            for name, (kind, instance) in OWN_PORTS.items():
                file = directory / f"{name}-port.conf"
                file.write_text(f"[prometheus]\n{kind}_port = {ports[name] - instance + 1}\n")
                made.processes[name].more("--config-file", str(file))

        options = {"transport_url": transport_url, "more": TIMES, "services": add_ports}
        made = stack.enter_context(deployment("mariadb", directory, ("cell1", "cell2"), **options))
        ports |= {"api": made.ports.apis[0], "placement": made.ports.placements[0], "consoleproxy": consoles}
        found = Site(DeploymentUsers(made), ports | {"embedded": made.ports.embedded}, databases, broker)
        found.wait_until_healthy()
        found.users.settle_in(2 * HOSTS)
        assert "kilonova_" not in fetch(guests, "/metrics")[1]
        yield found


@contextmanager
def prometheus(site, directory):
    """Run Prometheus with the example's rules, and yield a function that evaluates a query."""
    targets = [{"targets": [f"127.0.0.1:{port}" for port in site.ports.values()]}]
    config = {
        "global": {"scrape_interval": "2s", "evaluation_interval": "2s"},
        "rule_files": [str(EXAMPLES / "alerts.yml")],
        "scrape_configs": [{"job_name": "kilonova", "static_configs": targets}],
    }
    (directory / "prometheus.yml").write_text(yaml.safe_dump(config))
    (port,) = free_ports(1)
    words = [f"--config.file={directory}/prometheus.yml", f"--storage.tsdb.path={directory}/data"]
    server = Process(
        "prometheus", [*words, f"--web.listen-address=127.0.0.1:{port}"], directory, [require_program("prometheus")]
    )
    server.start()

    def query(text):
        status, body = fetch(port, f"/api/v1/query?query={quote(text.replace('$__rate_interval', '5m'))}")
        assert status == 200, body
        return [row for row in json.loads(body)["data"]["result"] if row["value"][1] != "NaN"]

    try:
        wait_until(lambda: fetch(port, "/-/ready")[0] == 200)
        yield query
    finally:
        end([server])


@contextmanager
def stopped(site, name):
    process = site.users.made.processes[name]
    process.kill()
    try:
        yield
    finally:
        process.start()
    site.wait_until_healthy()


def test_the_dashboard_has_data_and_a_dead_agent_raises_an_alert(site, tmp_path):
    admin = site.users.admin
    with prometheus(site, tmp_path) as query:
        wait_until(lambda: len(query("kilonova_ready == 1")) == len(site.ports))
        admin.ok("POST", "/rebalance", {"rebalance": {"goal": "spread"}}, service="/scheduler")
        server = boot(admin, availability_zone="nova:node2-0001")["id"]
        wait_until(lambda: query('kilonova_scheduler_decisions_total{outcome="placed"} == 1'))
        assert query("ALERTS") == []
        with stopped(site, "agent-2"):
            act(admin, server, "pause")
            status = site.wait_for_problem("Hosts are down: node2-0001, node2-0002, node2-0003.")
            assert [(row["subject"], row["waits_for"]) for row in status["workflows"]] == [(server, "host node2-0001")]

            def list_empty_queries():
                return [target["expr"] for target in list_dashboard_targets() if not query(target["expr"])]

            wait_until(lambda: not list_empty_queries(), 120, explain=lambda: str(list_empty_queries()), interval=1)
            (alert,) = wait_until(lambda: query('ALERTS{alertstate="firing"}'), 120, interval=1)
            assert (alert["metric"]["alertname"], alert["metric"]["cell"]) == ("KilonovaHostsDown", "cell2")
        wait_for_status(admin, server, "PAUSED")
        wait_until(lambda: not query("ALERTS"), explain=lambda: str(query("ALERTS")))


def test_status_names_a_dead_conductor_whose_agent_is_then_not_ready(site):
    with stopped(site, "conductor-cell1"):
        assert "nova-conductor on control:2 is down." in site.wait_for_problem("is down.")["problems"]
        site.wait_for_problem("No conductor runs the workflows of: cell1.")
        site.wait_until_not_ready("conductor", "agent-1")
    with stopped(site, "conductor"):
        site.wait_for_problem("No conductor runs them.", "1")


def set_cell_url(site, url):
    database = Database(site.users.made.url("api"))
    with database.write() as connection:
        statement = sa.text("UPDATE cell_mappings SET database_connection = :url WHERE name = 'cell2'")
        connection.execute(statement, {"url": url})
    database.dispose()


def test_the_api_stays_ready_while_one_cell_is_down(site):
    with ExitStack() as stack:
        proxy, url = add_proxy(stack, site.users.made.url("cell2"))
        set_cell_url(site, url)
        assert site.status().returncode == 0  # the API reads the new URL
        proxy.cut()
        status = site.wait_for_problem("Cell cell2 is unreachable.", "5")
        assert [(row["cell"], row["hosts"]) for row in status["agents"]] == [("cell1", HOSTS)]
        code, causes = list_failed_checks(site.ports["api"])
        assert (code, list(causes)) == (200, ["database cell2"])
        proxy.mend(forget=True)
        set_cell_url(site, site.users.made.url("cell2"))
        site.wait_until_healthy()


def test_processes_that_need_the_broker_are_alive_and_not_ready_while_it_hangs(site):
    site.broker.cut()
    try:
        site.wait_until_not_ready("broker", "api", "scheduler", "conductor", "consoleproxy")
        problems = site.wait_for_problem("kilonova scheduler on control")["processes"]
        assert all(list(row["checks"]) == ["broker"] for row in problems), problems
        assert len(site.wait_for_problem("Findings of reconcilers may be missing", "2")["services"]) == 3
        assert fetch(site.ports["metadata"], "/readyz")[0] == 200
    finally:
        site.broker.mend(forget=True)
    site.wait_until_healthy()


def test_processes_are_alive_and_not_ready_while_their_databases_hang(site):
    site.databases.cut()
    try:
        site.wait_until_not_ready("database api", "api", "scheduler", "conductor", "metadata", "consoleproxy")
        site.wait_until_not_ready("database cell1", "conductor-cell1")
        site.wait_until_not_ready("database placement", "placement")
        site.wait_until_not_ready("database identity", "embedded")
        assert site.status().returncode == 1
    finally:
        site.databases.mend(forget=True)
    site.wait_until_healthy()
