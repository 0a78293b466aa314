"""SIGKILL of each kind of process during builds and deletes leaves stable servers and no leaked resources."""

from __future__ import annotations

import pytest

from tests.deploy.load import Load
from tests.deploy.users_and_invariants import DeploymentUsers, clear, wait_until_consistent
from tests.support.resources import create, wait_for_status
from tests.support.waiting import wait_until

BUILDS = 50


KINDS = ("api", "placement", "scheduler", "conductor", "agent", "embedded")
ALONE = ("agent", "embedded")
"""Nobody else can do their work."""


@pytest.mark.parametrize(
    "kind", [pytest.param(kind, marks=() if kind == "conductor" else pytest.mark.full) for kind in KINDS]
)
@pytest.mark.parametrize("users", ["postgresql"], indirect=True)
def test_a_killed_process_leaves_no_server_in_a_transient_state(users: DeploymentUsers, kind: str) -> None:
    victim = users.made.first(kind)
    load = Load(users, BUILDS)
    load.start()
    load.reaches(BUILDS // 2)
    victim.kill()
    if kind in ALONE:
        victim.start()
    load.end()
    wait_until_consistent(users)
    if kind not in ALONE:
        victim.start()
    victim.says("ready: ")
    clear(users)


@pytest.mark.full
@pytest.mark.parametrize("users", ["mariadb"], indirect=True)
def test_successive_kills_leave_no_server_in_a_transient_state(users: DeploymentUsers) -> None:
    load = Load(users, BUILDS)
    load.start()
    for number, kind in enumerate(KINDS, 1):
        load.reaches(BUILDS * number // (len(KINDS) + 1))
        users.made.first(kind).kill()
        users.made.first(kind).start()
    load.end()
    wait_until_consistent(users)
    for kind in KINDS:
        users.made.first(kind).says("ready: ")
    clear(users)


@pytest.mark.full
@pytest.mark.parametrize("users", ["postgresql"], indirect=True)
def test_servers_that_were_accepted_without_any_conductor_are_built(users: DeploymentUsers) -> None:
    def host_states() -> set[str]:
        return {row["state"] for row in users.admin.get("/os-services?binary=nova-compute")["services"]}

    conductors = [users.made.processes[f"conductor-{number}"] for number in (1, 2)]
    agents = [users.made.processes[f"agent-{number}"] for number in (1, 2)]
    for process in (*conductors, *agents):
        process.kill()
    servers = [create(users.demo) for _ in range(3)]
    wait_until(lambda: host_states() == {"down"}, 90)
    for process in (*conductors, *agents):  # one by one, so the workflows resume before the first heartbeat
        process.start()
        process.says("ready: ")
    for server in servers:
        wait_for_status(users.demo, server, "ACTIVE", 60)
    wait_until_consistent(users)
    clear(users)
