"""Services report a wrong configuration or a missing dependency, and continue once it is fixed."""

from __future__ import annotations

import sqlite3
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from kilonova.db.queries.api_transport_url import publish_transport_url
from kilonova.sql.engine import Database
from tests.deploy.balancer import Balancer
from tests.deploy.deployment import HOSTS
from tests.deploy.extra_processes import ExtraProcesses, extra
from tests.deploy.users_and_invariants import DeploymentUsers, clear
from tests.ports import free_port
from tests.support.resources import create, wait_for_status
from tests.support.waiting import wait_until

__all__ = ["extra"]  # fixtures

pytestmark = pytest.mark.parametrize("users", ["postgresql"], indirect=True)
SAID_WITHIN = 60.0


def at(url: str, port: int) -> str:
    """The same address at another port."""
    parts = urlsplit(url)
    return parts._replace(netloc=f"{parts.netloc.rpartition(':')[0] or parts.netloc}:{port}").geturl()


def setting(users: DeploymentUsers, name: str) -> str:
    """A line of the deployment's configuration."""
    lines = users.made.config.read_text().splitlines()
    return next(line.split(" = ", 1)[1] for line in lines if line.startswith(f"{name} = "))


@pytest.mark.parametrize(
    "words",
    [
        pytest.param(("api", "--port", "0"), marks=pytest.mark.full),
        ("conductor", "--instance", "9"),
        pytest.param(("scheduler", "--instance", "9"), marks=pytest.mark.full),
    ],
    ids=lambda words: words[0],
)
@pytest.mark.full
def test_a_service_waits_for_its_database_and_its_broker(
    users: DeploymentUsers, extra: ExtraProcesses, words: tuple[str, ...]
) -> None:
    url, transport = users.made.url("api"), setting(users, "transport_url")
    databases, brokers = free_port(), free_port()
    ways = [Balancer(databases, [urlsplit(url).port or 5432]), Balancer(brokers, [urlsplit(transport).port or 5672])]
    port = free_port()
    process = extra.start(
        *(str(port) if word == "0" else word for word in words),
        config=f"[DEFAULT]\ntransport_url = {at(transport, brokers)}\n"
        f"[api_database]\nconnection = {at(url, databases)}\n",
    )
    process.says("waits: The database", SAID_WITHIN)
    ways[0].start()
    process.says(f"waits: The message broker at 127.0.0.1:{brokers}", SAID_WITHIN)
    ways[1].start()
    process.says("ready: ")
    for way in ways:
        way.stop()
    publish_transport_url(database := Database(url), transport)  # conductors that later tests restart compare with it
    database.dispose()


def test_a_waiting_service_can_be_terminated(users: DeploymentUsers, extra: ExtraProcesses) -> None:
    nowhere = at(users.made.url("api"), free_port())
    process = extra.start("conductor", config=f"[api_database]\nconnection = {nowhere}\n")
    process.says("waits: The database", SAID_WITHIN)
    process.terminate()
    assert process.ends() == 0


@pytest.mark.parametrize("words", [("conductor", "--instance", "9"), ("agent",), ("api", "--port", "1")])
def test_a_broker_that_refuses_the_password_ends_a_service_with_one_sentence(
    users: DeploymentUsers, extra: ExtraProcesses, tmp_path: Path, words: tuple[str, ...]
) -> None:
    parts = urlsplit(setting(users, "transport_url"))
    wrong = parts._replace(netloc=f"{parts.username}:wrong@{parts.hostname}:{parts.port or 5672}").geturl()
    process = extra.start(*words, config=f"[DEFAULT]\ntransport_url = {wrong}\nstate_path = {tmp_path}\nhost = other\n")
    assert process.ends() == 1
    line = process.output.splitlines()[-1]
    assert line.startswith("kilonova: The message broker at ")
    assert "wrong" not in line
    assert "refuse" in line


@pytest.mark.full
def test_a_second_agent_of_the_same_hosts_takes_nothing_from_the_first(
    users: DeploymentUsers, extra: ExtraProcesses, tmp_path: Path
) -> None:
    server = create(users.demo)
    wait_for_status(users.demo, server, "ACTIVE")
    before = hosts(users)
    second = extra.start(
        "agent",
        config=f"[DEFAULT]\nstate_path = {tmp_path}\nhost = node1\nlog_dir = {tmp_path}\n"
        f"[simulated]\nhosts = {HOSTS}\nhost_prefix = node1-\n",
    )
    second.says("ready: ")
    log = tmp_path / "kilonova-agent.log"
    wait_until(lambda: "another agent serves it" in log.read_text(), SAID_WITHIN)
    assert hosts(users) == before
    others = [create(users.demo) for _ in range(2 * HOSTS)]
    for other in others:
        wait_for_status(users.demo, other, "ACTIVE")
    assert not sqlite3.connect(tmp_path / "guests.db").execute("SELECT * FROM guests").fetchall()
    clear(users)


def hosts(users: DeploymentUsers) -> list[tuple[str, str]]:
    """Host and node uuid."""
    rows = users.admin.get("/os-hypervisors/detail")["hypervisors"]
    return sorted((row["hypervisor_hostname"], row["id"]) for row in rows)
