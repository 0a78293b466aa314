"""Metrics reach both schedulers of a deployment, in which only one agent has a monitor."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.deploy.deployment import HOSTS, Deployment, add_two_of_each, deployment
from tests.deploy.users_and_invariants import DeploymentUsers, clear
from tests.scenario.scheduler_commands import SERVICE
from tests.support.resources import boot
from tests.support.waiting import wait_until

pytestmark = pytest.mark.full

SCHEDULERS = """
[metrics]
weight_setting = cpu.percent=-1.0
[filter_scheduler]
enabled_filters = ComputeFilter,MetricsFilter
weight_classes = nova.scheduler.weights.metrics.MetricsWeigher
"""
MONITORED_AGENT = """
vcpus = 2
host_cpu_load = node1-0001:90,node1-0002:30,node1-0003:10
[DEFAULT]
compute_monitors = cpu.virt_driver
update_resources_interval = 1
"""


def add_services(made: Deployment) -> None:
    add_two_of_each(made)
    own = made.directory / "agent-1.conf"
    own.write_text(own.read_text() + MONITORED_AGENT)


@pytest.mark.parametrize("database", ["postgresql", "mariadb"])
def test_each_scheduler_follows_the_load_and_rejects_hosts_without_metrics(database: str, tmp_path: Path) -> None:
    with deployment(database, tmp_path, more=SCHEDULERS, services=add_services) as made:
        users = DeploymentUsers(made)
        users.settle_in(2 * HOSTS)

        def simulate() -> set[str]:
            body = {"simulate": {"flavor": "m1.nano"}}
            answers = [users.admin.ok("POST", "/simulate", body, service=SERVICE)["decision"] for _ in range(6)]
            return {decision["answer"] for decision in answers}

        def wait_until_both_choose(host: str) -> None:
            wait_until(
                lambda: all(f"would choose {host}" in one for one in simulate()), explain=lambda: str(simulate())
            )

        wait_until_both_choose("node1-0003")
        server = boot(users.demo)["id"]
        assert users.guests() == [(server, "node1-0003")]
        wait_until_both_choose("node1-0002")  # the guest adds 25 percent
        users.demo.ok("POST", f"/servers/{server}/action", {"pause": None})  # changes only the metrics
        wait_until_both_choose("node1-0003")
        path = f"/decisions/{server}?host=node2-0001"
        wait_until(lambda: users.admin.status("GET", path, service=SERVICE) == 200)  # a thread stores decisions
        explained = users.admin.get(path, service=SERVICE)["decision"]
        assert "does not report the metrics cpu.percent" in str(explained["fate"])
        clear(users)
