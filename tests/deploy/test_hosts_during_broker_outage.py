"""The API shows hosts as up while the broker is unreachable for longer than `service_down_time`."""

import time
from urllib.parse import urlsplit

import pytest

from tests.deploy.balancer import Balancer
from tests.deploy.deployment import HOSTS, Ports, add_one_of_each, deployment
from tests.deploy.users_and_invariants import DeploymentUsers
from tests.rabbitmq import virtual_host
from tests.support.resources import create, wait_for_status
from tests.support.waiting import wait_until

pytestmark = pytest.mark.full

DOWN_TIME = 12
OPTIONS = f"[DEFAULT]\nreport_interval = 1\nservice_down_time = {DOWN_TIME}\nrpc_response_timeout = 4\n"


@pytest.fixture
def proxied():
    with virtual_host() as url:
        port = urlsplit(url).port
        proxy = Balancer(Ports.free().embedded, [port])
        proxy.start()
        yield proxy, url.replace(f":{port}/", f":{proxy.port}/")
        proxy.stop()


def test_hosts_stay_up_without_a_broker_and_are_down_without_an_agent(tmp_path, proxied):
    proxy, url = proxied
    with deployment("mariadb", tmp_path, transport_url=url, more=OPTIONS, services=add_one_of_each) as made:
        users = DeploymentUsers(made)
        users.settle_in(HOSTS)

        def get_states():
            return {row["state"] for row in users.admin.get("/os-services?binary=nova-compute")["services"]}

        def assert_up_for(seconds):
            for _ in range(seconds):
                assert get_states() == {"up"}
                time.sleep(1)

        proxy.cut()
        assert_up_for(2 * DOWN_TIME)
        proxy.mend(forget=True)
        assert_up_for(DOWN_TIME + 2)
        wait_for_status(users.demo, create(users.demo), "ACTIVE")
        made.first("agent").kill()
        wait_until(lambda: get_states() == {"down"})
