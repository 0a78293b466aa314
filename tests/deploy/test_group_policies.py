"""Anti-affinity holds for concurrent builds with two schedulers, a killed conductor and build failures."""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest
import sqlalchemy as sa

from kilonova.sql.engine import Database
from tests.deploy.deployment import HOSTS
from tests.deploy.users_and_invariants import DeploymentUsers, clear, wait_until_consistent
from tests.support.resources import image, network

SERVERS = 2 * HOSTS + 2
"""Two more than there are hosts."""


@contextmanager
def failing_builds(users: DeploymentUsers) -> Iterator[None]:
    """The first two guests of each agent cannot be made."""
    agents = [users.made.processes[f"agent-{number}"] for number in (1, 2)]
    files = [users.made.directory / f"{agent.name}.conf" for agent in agents]
    before = [file.read_text() for file in files]

    def configure(texts: list[str]) -> None:
        for agent, file, text in zip(agents, files, texts, strict=True):
            file.write_text(text)
            agent.terminate()
            agent.ends()
            agent.start()
        for agent in agents:
            agent.says("ready: ")

    configure([f"{text}faults = spawn@1-2\n" for text in before])
    try:
        yield
    finally:
        configure(before)


def recorded(users: DeploymentUsers) -> set[tuple[str, str]]:
    """Servers of groups with the hosts that they hold."""
    database = Database(users.made.url("api"))
    with database.read() as connection:
        found = {
            (row[0], row[1])
            for row in connection.execute(sa.text("SELECT instance_uuid, host FROM instance_group_host"))
        }
    database.dispose()
    return found


@pytest.mark.full
def test_anti_affinity_holds_despite_concurrency_and_failures(users: DeploymentUsers) -> None:
    demo = users.demo
    made = demo.ok("POST", "/os-server-groups", {"server_group": {"name": "apart", "policy": "anti-affinity"}})
    server = {"name": "s", "flavorRef": "42", "imageRef": image(demo), "networks": [{"uuid": network(demo)}]}
    body = {"server": server, "os:scheduler_hints": {"group": made["server_group"]["id"]}}
    with failing_builds(users):
        with ThreadPoolExecutor(SERVERS) as threads:
            list(threads.map(lambda _: demo.ok("POST", "/servers", body, status=202), range(SERVERS)))
        users.made.first("conductor").kill()
        users.made.first("conductor").start()
        wait_until_consistent(users)
        found = {row["id"]: row["OS-EXT-SRV-ATTR:host"] for row in users.servers() if row["status"] == "ACTIVE"}
        assert len(set(found.values())) == len(found)
        assert len(found) >= 2 * HOSTS - 4  # each of the four that fail may find all its alternates taken
        assert recorded(users) == set(found.items())
    users.made.first("conductor").says("ready: ")
    clear(users)
    assert recorded(users) == set()
