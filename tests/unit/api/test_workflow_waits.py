"""The description of a workflow's wait in `GET /status`."""

from datetime import datetime

import pytest

from kilonova.api.scheduler import cloud_overview
from kilonova.compute.cloud_status import WaitingWorkflow
from kilonova.workflows.engine import state_machine
from kilonova.workflows.engine.state_machine import Checkpoint, Log
from kilonova.workflows.engine.step import Failure

STARTED = Checkpoint(log=Log(since=1000))
CHANGED = datetime(1970, 1, 1, 0, 0, 9)


def retry_twice():
    once = state_machine.schedule_retry(STARTED, Failure("ports", "remote", "First error.", 503), 2000, 3000)
    return state_machine.schedule_retry(once, Failure("ports", "remote", "Second error.", 503), 4000, 5000)


@pytest.mark.parametrize(
    ("checkpoint", "has_conductor", "expected"),
    [
        (state_machine.park(STARTED, (("network-vif-plugged", "p"),), 2000), True, ("the network", "02", None)),
        (state_machine.park(STARTED, (), 2000), True, ("a service", "02", None)),
        (state_machine.park(STARTED, (), 2000), False, ("a conductor", "09", None)),
        (retry_twice(), True, ("a retry", "01", "Second error.")),
        (Checkpoint("held"), False, ("its API request", "09", None)),
    ],
)
def test_a_wait_has_its_cause_and_its_start(checkpoint, has_conductor, expected):
    log = state_machine.encode(checkpoint.log)
    row = WaitingWorkflow("w", "build", "s", checkpoint.state, 0, log, CHANGED, CHANGED, has_conductor)
    found = cloud_overview.describe_workflow(row)
    assert (found["waits_for"], found["since"].removeprefix("1970-01-01T00:00:")[:-1], found["error"]) == expected


@pytest.mark.parametrize(("name", "expected"), [("move_batch", "its moves or an operator"), ("build", "a service")])
def test_a_batch_that_polls_waits_for_no_service(name, expected):
    log = state_machine.encode(state_machine.park(STARTED, (), 2000).log)
    row = WaitingWorkflow("w", name, "s", "parked", 0, log, CHANGED, CHANGED, True)
    assert cloud_overview.describe_workflow(row)["waits_for"] == expected


def test_a_workflow_of_a_newer_release_is_listed():
    row = WaitingWorkflow("w", "new", "s", "parked", 3, '{"format": 99}', CHANGED, CHANGED, True)
    assert cloud_overview.describe_workflow(row)["waits_for"] == "unknown: a newer release runs it"


def test_a_retried_failure_handler_is_named_and_keeps_the_cause_of_a_long_error():
    failure = Failure("ports", "remote", f"{'x' * 400}: connection refused", 503)
    log = state_machine.encode(state_machine.schedule_retry(Checkpoint(log=Log(end="undone")), failure, 1, 2).log)
    found = cloud_overview.describe_workflow(
        WaitingWorkflow("w", "build", "s", "parked", -1, log, CHANGED, CHANGED, True)
    )
    assert (found["step"], found["error"].endswith("refused")) == ("cleanup", True)
