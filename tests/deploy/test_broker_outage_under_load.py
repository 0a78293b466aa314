"""All servers reach a stable state if the broker is killed or partitioned during builds and deletes."""

from __future__ import annotations

import time
from collections.abc import Iterator
from urllib.parse import urlsplit

import pytest

from tests.deploy.balancer import Balancer
from tests.deploy.deployment import HOSTS, Ports, deployment
from tests.deploy.load import Load
from tests.deploy.users_and_invariants import DeploymentUsers, clear, wait_until_consistent
from tests.rabbitmq import KillableBroker
from tests.support.resources import create, wait_for_status

pytestmark = pytest.mark.full

BUILDS = 30
AWAY = 12.0  # seconds
STABLE_WITHIN = 120.0


class ProxiedBroker:
    """A dedicated broker behind a proxy that can simulate a network partition."""

    def __init__(self) -> None:
        self.broker = KillableBroker()
        self.broker.start()
        self.way = Balancer(Ports.free().embedded, [urlsplit(self.broker.url).port or 0])
        self.way.start()
        self.url = f"rabbit://guest:guest@127.0.0.1:{self.way.port}/"

    def close(self) -> None:
        self.way.stop()
        self.broker.remove()


@pytest.fixture(scope="module")
def line() -> Iterator[ProxiedBroker]:
    made = ProxiedBroker()
    yield made
    made.close()


@pytest.fixture(scope="module")
def users(line: ProxiedBroker, tmp_path_factory: pytest.TempPathFactory) -> Iterator[DeploymentUsers]:
    with deployment("mariadb", tmp_path_factory.mktemp("broker"), transport_url=line.url) as made:
        found = DeploymentUsers(made)
        found.settle_in(2 * HOSTS)
        time.sleep(2)  # RabbitMQ 3.10 never again elects the leader of a queue that was made within a second of a kill
        yield found


@pytest.mark.parametrize("how", ["killed", "cut off", "cut off and forgotten"])
def test_a_broker_outage_leaves_no_server_in_a_transient_state(
    users: DeploymentUsers, line: ProxiedBroker, how: str
) -> None:
    load = Load(users, BUILDS)
    load.start()
    load.reaches(BUILDS // 2)
    if how == "killed":
        line.broker.kill()
    else:
        line.way.cut()
    time.sleep(AWAY)
    if how == "killed":
        line.broker.start()
    else:
        line.way.mend(forget="forgotten" in how)
    load.end()
    wait_until_consistent(users, STABLE_WITHIN)
    clear(users)
    wait_for_status(users.demo, create(users.demo), "ACTIVE")
    clear(users)
