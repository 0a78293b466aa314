"""An agent process that starts while its hypervisor does not answer."""

import pytest

from kilonova.core import host_faults
from tests.deploy import late_hypervisor
from tests.deploy.deployment import HOSTS
from tests.support.waiting import wait_until


@pytest.mark.parametrize("users", ["postgresql"], indirect=True)
def test_its_hosts_are_up_and_disabled_until_the_hypervisor_answers(users):
    def list_disabled():
        rows = users.admin.get("/os-services?binary=nova-compute")["services"]
        return [(row["state"], row["disabled_reason"]) for row in rows if row["status"] == "disabled"]

    agent = users.made.processes["agent-1"]
    agent.terminate()
    assert agent.ends() == 0
    agent.start(OS_DEFAULT__COMPUTE_DRIVER=f"{late_hypervisor.__name__}:create")
    try:
        agent.says("kilonova agent waits: ")
        starting = [("up", host_faults.to_disabled_reason(host_faults.STARTING))] * HOSTS
        wait_until(lambda: list_disabled() == starting, explain=list_disabled)
    finally:
        (users.made.directory / "agent-1" / late_hypervisor.AWAKE).touch()
    agent.says("ready: ")
    wait_until(lambda: not list_disabled())
    wait_until(lambda: not list_disabled_providers(users))


def list_disabled_providers(users):
    path = "/resource_providers?required=COMPUTE_STATUS_DISABLED"
    return users.admin.get(path, service="/placement", OpenStack_API_Version="placement 1.38")["resource_providers"]
