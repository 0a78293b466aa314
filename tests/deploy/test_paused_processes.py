"""A process that is paused (SIGSTOP) beyond its leases under load repeats no work when it resumes."""

from __future__ import annotations

import time

import pytest

from tests.deploy.load import Load
from tests.deploy.users_and_invariants import DeploymentUsers, clear, wait_until_consistent

pytestmark = pytest.mark.full

BUILDS = 50
STALL = 18.0  # seconds; a conductor's lease is 15


OTHERS = ("api", "placement", "scheduler", "agent")


@pytest.mark.parametrize(
    ("users", "kinds"),
    [("postgresql", ("conductor",)), ("postgresql", OTHERS), ("mariadb", ("conductor", *OTHERS, "embedded"))],
    indirect=["users"],
)
def test_processes_that_stall_do_nothing_that_others_have_done(users: DeploymentUsers, kinds: tuple[str, ...]) -> None:
    victims = [users.made.first(kind) for kind in kinds]
    load = Load(users, BUILDS)
    load.start()
    load.reaches(BUILDS // 2)
    for victim in victims:
        victim.pause()
    time.sleep(STALL)
    for victim in victims:
        victim.go_on()
    load.end()
    wait_until_consistent(users)
    clear(users)
