"""A crash is recorded once, and a protected server is started again, however the conductor learns of it."""

from dataclasses import replace
from unittest import mock

import pytest

from kilonova.agent.power_state_sync import PowerStateReporter
from kilonova.bus.calls import CHANGED_WHILE_AGENT_DOWN, QEMU_DIED
from kilonova.compute.ha import modes
from kilonova.conductor import guest_crashes
from kilonova.conductor.reconcilers.idle_servers import GRACE_S
from kilonova.core import states
from kilonova.core.context import service_context
from kilonova.core.errors import Conflict
from kilonova.db.queries import actions
from kilonova.virt.driver import GuestState
from kilonova.virt.simulated import driver
from tests.workflows.invariants import get_server
from tests.workflows.scenarios import booted, request_action

DOWN = (states.STOPPED, states.CRASHED)
UP = (states.ACTIVE, states.RUNNING)


def create(cloud, policy="restart"):
    server = get_server(cloud, booted(cloud, networks="none", metadata={"kilonova:ha": policy})[0])
    modes.set_mode(
        cloud.api, service_context(overwrite=False), "host", server.host, modes.RECOVER, shared_storage=False
    )
    return server


def switch(cloud, server, power_state=states.CRASHED):
    store = cloud.driver._store
    store.update(replace(store.get(server.host, server.uuid), power_state=power_state))


def report(cloud, server, reason=QEMU_DIED):
    reporter = PowerStateReporter(cloud.api.bus, cloud.driver, lambda: None)
    reporter.on_change(server.host, GuestState(server.uuid, "", states.SHUTDOWN), reason)
    reporter.send()
    cloud.run()
    return reporter


def reconcile(cloud, _server=None):
    for _ in range(2):
        cloud.clock.seconds += max(GRACE_S, 600) + 1
        cloud.work()
        cloud.rounds.run("guests")
        cloud.run()


def describe(cloud, server):
    now, rows = get_server(cloud, server.uuid), actions.list_for_server(cloud.files["cell1"], server.uuid)
    return (now.vm_state, now.power_state), [row.action for row in reversed(rows)][1:]


def report_at_start(cloud, server):
    report(cloud, server, CHANGED_WHILE_AGENT_DOWN)


@pytest.mark.parametrize("learn", [report, report_at_start, reconcile])
@pytest.mark.parametrize("policy", ["restart", "off"])
def test_a_guest_that_has_died_is_started_again_only_if_it_is_protected(cloud, monkeypatch, learn, policy):
    server, convert = create(cloud, policy), driver.to_guest_state
    monkeypatch.setattr(driver, "to_guest_state", lambda guest: replace(convert(guest), died=True))  # as with libvirt
    switch(cloud, server, states.SHUTDOWN)
    learn(cloud, server)
    expected = (UP, ["crash", "start"]) if policy == "restart" else (DOWN, ["crash"])
    assert describe(cloud, server) == expected
    reconcile(cloud)
    assert describe(cloud, server) == expected


def test_an_earlier_agent_reports_a_crash_by_its_reason_and_no_later_report_erases_it(cloud):
    server = create(cloud, "off")
    switch(cloud, server, states.SHUTDOWN)
    for learn in (report, report_at_start, reconcile):
        learn(cloud, server)
        assert describe(cloud, server) == (DOWN, ["crash"])


def test_a_shutdown_from_inside_is_no_crash(cloud):
    server = create(cloud)
    switch(cloud, server, states.SHUTDOWN)
    report(cloud, server, "shut down by the guest")
    switch(cloud, server)  # a guest that was off cannot crash
    reconcile(cloud)
    assert describe(cloud, server) == ((states.STOPPED, states.SHUTDOWN), ["stop"])


def test_a_paused_server_is_not_started_after_a_crash(cloud):
    server = create(cloud)
    request_action(cloud, server.uuid, "pause")
    cloud.run()
    switch(cloud, server)
    report(cloud, server)
    assert describe(cloud, server) == (DOWN, ["pause", "crash"])


@pytest.mark.parametrize("by_agent", [True, False])
def test_a_start_that_is_refused_is_tried_again(cloud, by_agent):
    server = create(cloud)
    switch(cloud, server)
    with mock.patch.object(guest_crashes, "start_action", side_effect=Conflict("Not now.")):
        reporter = report(cloud, server)
        if not by_agent:
            reconcile(cloud)
            assert reporter.send() is None, "the agent reports for ever"
    assert describe(cloud, server) == (DOWN, ["crash"])
    reporter.send() if by_agent else reconcile(cloud)
    cloud.run()
    assert describe(cloud, server) == (UP, ["crash", "start"])


def test_a_start_that_fails_is_repeated_only_up_to_the_limit(cloud):
    server = create(cloud)
    switch(cloud, server)
    cloud.bad_hosts = {server.host}
    for learn in (report, reconcile, reconcile):
        learn(cloud, server)
    assert describe(cloud, server) == (DOWN, ["crash", "start", "start", "start"])


def test_only_the_restarts_of_the_last_hour_count(cloud):
    server = create(cloud)
    for _ in range(guest_crashes.MAX_RESTARTS + 1):
        cloud.clock.seconds += 1300
        switch(cloud, server)
        report(cloud, server)
    assert describe(cloud, server)[0] == UP
