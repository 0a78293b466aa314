"""The server lifecycle and concurrent builds and deletes, with OpenStack's own Keystone or Placement."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.deploy.deployment import HOSTS, deployment
from tests.deploy.load import Load
from tests.deploy.users_and_invariants import DeploymentUsers, clear, find_inconsistencies, wait_until_consistent
from tests.support.resources import create, delete, wait_for_status

pytestmark = pytest.mark.full

BUILDS = 20


@pytest.fixture(scope="module", params=["keystone", "placement"])
def users(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[DeploymentUsers]:
    directory = tmp_path_factory.mktemp(request.param)
    with deployment("mariadb", directory, peers=frozenset({request.param})) as made:
        found = DeploymentUsers(made)
        found.settle_in(2 * HOSTS)
        yield found


def test_a_server_is_made_and_deleted_and_leaves_nothing(users: DeploymentUsers) -> None:
    server = create(users.demo)
    assert wait_for_status(users.demo, server, "ACTIVE")["addresses"]["private"]
    assert find_inconsistencies(users) == {}
    assert users.allocated().keys() == {server}
    delete(users.demo, server)
    assert find_inconsistencies(users) == {}
    assert users.allocated() == {}


def test_builds_and_deletes_with_a_conductor_killed_among_them_leave_what_servers_need(users: DeploymentUsers) -> None:
    load = Load(users, BUILDS)
    load.start()
    load.reaches(BUILDS // 2)
    users.made.processes["conductor-1"].kill()
    users.made.processes["conductor-1"].start()
    load.end()
    wait_until_consistent(users)
    clear(users)


def test_an_unknown_token_is_rejected(users: DeploymentUsers) -> None:
    answer = users.made.transport().send("GET", "http://any/compute/v2.1/servers", {"X-Auth-Token": "0" * 32}, None)
    assert answer[0] == 401
