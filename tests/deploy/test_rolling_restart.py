"""A rolling restart during builds fails no client that retries, and leaves no server in a transient state."""

from __future__ import annotations

import pytest

from tests.deploy.load import Load
from tests.deploy.users_and_invariants import DeploymentUsers, clear, wait_until_consistent

pytestmark = pytest.mark.full

ORDER = ("embedded", "placement", "api", "scheduler", "conductor", "agent")
MOST = 400  # builds
PAUSE = 1.0  # seconds between two builds of a user


@pytest.mark.parametrize("users", ["mariadb"], indirect=True)
def test_services_restarted_one_after_the_other_fail_no_request_for_good_and_no_server(users: DeploymentUsers) -> None:
    load = Load(users, MOST, PAUSE)
    load.start()
    for number, kind in enumerate(ORDER, 1):
        load.reaches(10 * number)
        process = users.made.first(kind)
        process.terminate()
        assert process.ends() == 0
        process.start()
        process.says("ready: ")
    load.reaches(load.begun + 10)
    load.enough()
    load.end()
    wait_until_consistent(users)
    assert [row["fault"] for row in users.servers() if row["status"] == "ERROR"] == []
    clear(users)
