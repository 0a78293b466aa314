"""Requests wait for an agent that is suspended, or report its failure, while the API serves other clients."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from kilonova.http.server.settings import ServerSettings
from tests.deploy.deployment import HOSTS, add_one_of_each, deployment
from tests.deploy.users_and_invariants import DeploymentUsers, clear
from tests.http.compute.interfaces import attach, listed
from tests.support.resources import NETWORK, boot, network
from tests.support.waiting import wait_until

pytestmark = pytest.mark.full

OPTIONS = "[DEFAULT]\nrpc_response_timeout = 600\nservice_down_time = 600\n[simulated]\nfaults = vif@1\n"


def test_a_hung_agent_delays_only_the_requests_that_need_it(tmp_path: Path) -> None:
    with deployment("postgresql", tmp_path, more=OPTIONS, services=add_one_of_each) as made:
        users = DeploymentUsers(made)
        users.settle_in(HOSTS)
        demo, count = users.demo, ServerSettings().most_workers + 8
        users.admin.ok("PUT", f"/quotas/{demo.project}", {"quota": {"port": -1}}, service=NETWORK)
        server, private = boot(demo, networks="none"), network(demo)
        assert "Failed to attach network adapter" in attach(demo, server, 500, net_id=private)
        assert users.ports() == []

        made.first("agent").pause()
        action, read_log = f"/servers/{server['id']}/action", {"os-getConsoleOutput": {}}
        with ThreadPoolExecutor(2 * count) as pool:
            try:
                logs = [pool.submit(demo.ok, "POST", action, read_log) for _ in range(count)]
                attached = [pool.submit(attach, demo, server, net_id=private) for _ in range(count)]
                wait_until(lambda: len(listed(demo, server)) == count)
                assert not any(response.done() for response in (*logs, *attached))
            finally:
                made.first("agent").go_on()
            assert all(response.result()["output"] for response in logs)
            macs = {response.result()["mac_addr"] for response in attached}
        nics = users.admin.get(f"/servers/{server['id']}/diagnostics")["nic_details"]
        assert {nic["mac_address"] for nic in nics} == macs
        clear(users)
