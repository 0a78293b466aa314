"""A request stalls before it calls another service, a conductor undoes its workflow, and then the request continues."""

import pytest

from kilonova.compute import crash_safe_call
from kilonova.compute.crash_safe_call import JournaledCall, RequestHoldTimeout
from tests.workflows.invariants import assert_stable
from tests.workflows.scenario_runner import FaultPoints
from tests.workflows.scenarios import attach_interface, booted, port
from tests.workflows.workflow_scenarios import BY_NAME

ACTIONS = (
    "attach-volume",
    "detach-volume",
    "swap-volume",
    "attach-interface",
    "attach a port",
    "attach a port with bandwidth",
    "createImage",
    "createImage-volumes",
    "createBackup",
    "revertResize",
    "changePassword",
    "resize",
    "restore",
)


def stall_next_request(monkeypatch, cloud, meanwhile):
    """Before the next request calls the other service, a conductor takes its workflow, and `meanwhile` is called."""
    renewed = JournaledCall.keep_hold

    def stall(call):
        monkeypatch.setattr(JournaledCall, "keep_hold", renewed)
        crash_safe_call.release_all(call.api)
        cloud.run()
        meanwhile()
        return renewed(call)

    monkeypatch.setattr(JournaledCall, "keep_hold", stall)


@pytest.mark.slow(sample=10)
@pytest.mark.parametrize("name", ACTIONS)
def test_nothing_changes_and_nothing_is_left(runner, name, monkeypatch):
    scenario, faults = BY_NAME[name], FaultPoints()
    runner.begin(scenario)
    stall_next_request(monkeypatch, runner.cloud, lambda: setattr(faults, "fired", True))
    result = runner.run(scenario, faults)
    assert faults.fired
    assert result.failed[:1] == scenario.runs[:1]
    assert result.after == result.before


def test_a_port_that_a_later_request_has_attached_stays_bound(cloud, monkeypatch):
    (server,), own = booted(cloud), port(cloud)
    stall_next_request(monkeypatch, cloud, lambda: attach_interface(cloud, server, own))
    with pytest.raises(RequestHoldTimeout):
        attach_interface(cloud, server, own)
    cloud.run()
    assert own in [vif["id"] for vif in assert_stable(cloud)[server].network_info]
