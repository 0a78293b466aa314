"""What an agent of an earlier release lacks is refused with 409, or done on another host. It is never sent there."""

import pytest

from kilonova import __version__
from kilonova.agent import inventory
from kilonova.bus import agent_features
from kilonova.bus.agent_features import AgentFeature
from kilonova.compute import hosts
from kilonova.core.releases import OLDEST_AGENT_RELEASE
from tests.support.cloud import start_cloud
from tests.support.resources import act, boot, create, delete, wait_for_latest_action, wait_for_status

pytestmark = pytest.mark.slow(sample=3)
HOST = "OS-EXT-SRV-ATTR:host"
OLD, NEW = "sim-0001", "sim-0002"
UNSUPPORTED = "0.1.0"


@pytest.fixture
def here(tmp_path):
    with start_cloud(tmp_path / "state") as cloud:
        yield cloud


@pytest.fixture
def set_release(here, monkeypatch):
    """A function that makes the host OLD report a release."""
    build_host_report = inventory.build_host_report

    def set_release(release):
        def build(*arguments, **options):
            report = build_host_report(*arguments, **options)
            report.stats.update({"kilonova_release": release} if report.host == OLD else {})
            return report

        monkeypatch.setattr(inventory, "build_host_report", build)
        hosts.request_report(here.cloud.app.main.current.api, OLD)
        here.advance(11)  # the cache of agents expires

    return set_release


def boot_on(here, host, **values):
    return boot(here.admin, availability_zone=f"nova:{host}", **values)


def add_feature(monkeypatch, *parts, actions=()):
    monkeypatch.setattr(agent_features, "FEATURES", (AgentFeature(__version__, "this", parts, actions),))


def test_an_action_is_refused_until_the_agent_is_upgraded(here, set_release, monkeypatch):
    add_feature(monkeypatch, actions=("pause",))
    set_release(OLDEST_AGENT_RELEASE)
    old, new = (boot_on(here, host)["id"] for host in (OLD, NEW))
    response = here.admin.request("POST", f"/servers/{old}/action", {"pause": None})
    assert (response.status, response.body["conflictingRequest"]["message"]) == (
        409,
        f"The compute service on the host is too old for this. It must be upgraded to {__version__} or later.",
    )
    act(here.admin, new, "pause")
    set_release(__version__)
    act(here.admin, old, "pause")
    wait_for_status(here.admin, old, "PAUSED")


@pytest.mark.parametrize(("body", "status"), [({"length": 1}, 409), ({}, 200)])
def test_a_call_is_refused_if_it_uses_a_field_that_the_agent_would_ignore(here, set_release, monkeypatch, body, status):
    add_feature(monkeypatch, "GetConsoleOutput.length")
    set_release(OLDEST_AGENT_RELEASE)
    path = f"/servers/{boot_on(here, OLD)['id']}/action"
    assert here.admin.status("POST", path, {"os-getConsoleOutput": body}) == status


def test_a_command_with_an_unknown_value_fails_without_being_sent(here, set_release, monkeypatch):
    add_feature(monkeypatch, "Power.state=paused")
    set_release(OLDEST_AGENT_RELEASE)
    server = boot_on(here, OLD)
    act(here.admin, server, "pause")
    here.advance(40)
    assert wait_for_latest_action(here.admin, server) == ("pause", [("compute_pause_instance", "Error")])
    assert here.admin.get(f"/servers/{server['id']}")["server"]["OS-EXT-STS:power_state"] == 1


def test_a_server_that_needs_a_new_field_is_built_on_an_upgraded_host(here, set_release, monkeypatch):
    add_feature(monkeypatch, "GuestSpec.metadata")
    set_release(OLDEST_AGENT_RELEASE)
    servers = [create(here.admin, metadata={"a": "b"}) for _ in range(3)]
    assert {wait_for_status(here.admin, server, "ACTIVE", 90)[HOST] for server in servers} == {NEW}
    assert boot_on(here, OLD)[HOST] == OLD


def test_a_command_waits_for_the_report_of_an_agent_that_was_just_upgraded(here, set_release):
    set_release(UNSUPPORTED)
    server = create(here.admin, availability_zone=f"nova:{OLD}")
    here.advance(5)
    assert here.admin.get(f"/servers/{server}")["server"]["status"] == "BUILD"
    set_release(__version__)
    assert wait_for_status(here.admin, server, "ACTIVE", 60)[HOST] == OLD


def test_an_unsupported_agent_keeps_its_servers_and_gets_no_more(here, set_release):
    old, new = (boot_on(here, host)["id"] for host in (OLD, NEW))
    set_release(UNSUPPORTED)
    live = {"host": None, "block_migration": "auto"}
    for action in ({"migrate": None}, {"os-migrateLive": live}, {"resize": {"flavorRef": "1"}}):
        assert here.admin.at("2.34").status("POST", f"/servers/{old}/action", action) == 409
    for action, body in (("migrate", None), ("os-migrateLive", live)):
        act(here.admin.at("2.34"), new, action, body)
        here.advance(90)
        assert wait_for_status(here.admin, new, "ACTIVE")[HOST] == NEW
    refused = wait_for_status(here.admin, create(here.admin, availability_zone=f"nova:{OLD}"), "ERROR", 90)
    assert "too old for new servers" in refused["fault"]["message"]
    act(here.admin, old, "os-stop")
    wait_for_status(here.admin, old, "SHUTOFF")
    delete(here.admin, old)
