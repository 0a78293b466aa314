"""Workflows and hypervisors: how hosts reach volumes, what restarted guests get, and failures that do no harm."""

from __future__ import annotations

import pytest
import sqlalchemy as sa

from kilonova.agent.power_state_sync import PowerStateReporter
from kilonova.bus.calls import CHANGED_WHILE_AGENT_DOWN, GuestChanged
from kilonova.bus.guest import GuestSpec
from kilonova.conductor.guest_power_events import sync_power_state
from kilonova.core import states
from kilonova.db.queries import servers
from kilonova.embedded.volumes.tables import ATTACHMENTS
from kilonova.virt.driver import GuestState, GuestUnharmed, HypervisorUnreachable
from tests.workflows.cloud import Cloud
from tests.workflows.invariants import assert_stable, attachments, get_server
from tests.workflows.scenarios import attach, booted, request_action

pytestmark = pytest.mark.slow(sample=3)


def spec_of(cloud: Cloud, uuid: str) -> GuestSpec:
    """The guest as its hypervisor has it."""
    found = cloud.driver._store.get(str(get_server(cloud, uuid).host), uuid)
    assert found is not None
    return found.spec


def test_the_host_provides_its_own_volume_connector(cloud: Cloud, disk: str) -> None:
    (uuid,) = booted(cloud)
    attach(cloud, uuid, disk)
    cloud.run()
    with cloud.files["volumes"].read() as connection:
        (connector,) = connection.execute(sa.select(ATTACHMENTS.c.connector)).scalars()
    host = cloud.driver.connector(str(get_server(cloud, uuid).host))
    assert connector == {**host, "mountpoint": "/dev/vdb"}


def test_an_attachment_waits_for_an_agent_that_is_being_restarted(cloud: Cloud, disk: str) -> None:
    (uuid,) = booted(cloud)
    cloud.stop_agent()
    attach(cloud, uuid, disk)
    cloud.work()
    cloud.start_agent()
    cloud.run()
    assert_stable(cloud)
    assert list(attachments(cloud).values()) == [(disk, uuid)]


def test_an_attachment_to_an_unreachable_host_leaves_the_volume_free(cloud: Cloud, disk: str) -> None:
    (uuid,) = booted(cloud)
    cloud.stop_agent()
    cloud.clock.seconds += 100
    attach(cloud, uuid, disk)
    cloud.run()
    assert attachments(cloud) == {}
    assert get_server(cloud, uuid).vm_state == states.ACTIVE


@pytest.mark.parametrize("action", ["reboot-hard", "os-start"])
def test_a_guest_that_is_started_gets_its_interfaces_as_they_are_bound_now(cloud: Cloud, action: str) -> None:
    (uuid,) = booted(cloud)
    if action == "os-start":
        request_action(cloud, uuid, "os-stop")
        cloud.run()
    (vif,) = spec_of(cloud, uuid).vifs
    cloud.network.update_port(vif.id, {"binding:profile": {"pci_slot": "0000:05:00.1"}})
    request_action(cloud, uuid, action)
    cloud.run()
    assert assert_stable(cloud)[uuid].vm_state == states.ACTIVE
    assert spec_of(cloud, uuid).vifs[0].profile["pci_slot"] == "0000:05:00.1"


@pytest.mark.parametrize(("unharmed", "state"), [(True, states.ACTIVE), (False, states.ERROR)])
def test_a_refusal_that_leaves_the_guest_unharmed_keeps_the_servers_state(
    cloud: Cloud, monkeypatch: pytest.MonkeyPatch, unharmed: bool, state: str
) -> None:
    def refuse(host: str, *_: object) -> None:
        raise GuestUnharmed(host=host, reason="it has a device that cannot be saved") if unharmed else OSError("lost")

    (uuid,) = booted(cloud)
    monkeypatch.setattr(cloud.driver, "power", refuse)
    request_action(cloud, uuid, "suspend")
    cloud.run()
    server = get_server(cloud, uuid)
    assert (server.vm_state, server.task_state) == (state, None)
    assert servers.get_faults(cloud.files["cell1"], [uuid])


def test_a_hard_reboot_that_reaches_no_agent_leaves_the_server_as_it_is(cloud: Cloud) -> None:
    (uuid,) = booted(cloud)
    cloud.away.add("network")
    request_action(cloud, uuid, "reboot-hard")
    cloud.run()
    cloud.away.clear()
    assert assert_stable(cloud)[uuid].vm_state == states.ACTIVE


def changes_of(cloud: Cloud, uuid: str) -> PowerStateReporter:
    """Return an agent's power state reporter with a pending report that the guest is shut down."""
    host, changes = str(get_server(cloud, uuid).host), PowerStateReporter(cloud.api.bus, cloud.driver, lambda: None)
    changes.on_change(host, GuestState(uuid, "", states.SHUTDOWN), "shut down by the guest")
    return changes


def test_a_server_follows_its_guest_as_soon_as_nothing_is_being_done_to_it(cloud: Cloud) -> None:
    (uuid,) = booted(cloud)
    request_action(cloud, uuid, "pause")
    cloud.driver.power(str(get_server(cloud, uuid).host), uuid, "shutdown", 0)
    changes = changes_of(cloud, uuid)
    assert changes.send() is not None
    cloud.run()
    assert get_server(cloud, uuid).vm_state == states.ACTIVE
    assert changes.send() is None
    assert get_server(cloud, uuid).vm_state == states.STOPPED


def test_a_change_is_reported_when_the_hypervisor_is_reachable_again(
    cloud: Cloud, monkeypatch: pytest.MonkeyPatch
) -> None:
    def silent(*_: object) -> None:
        raise HypervisorUnreachable

    (uuid,) = booted(cloud)
    cloud.driver.power(str(get_server(cloud, uuid).host), uuid, "shutdown", 0)
    changes = changes_of(cloud, uuid)
    with monkeypatch.context() as patched:
        patched.setattr(cloud.driver, "guest", silent)
        assert changes.send() is not None
    assert changes.send() is None
    assert get_server(cloud, uuid).vm_state == states.STOPPED


def test_a_late_report_does_not_overwrite_a_newer_state(cloud: Cloud) -> None:
    (uuid,) = booted(cloud)
    before, changes = get_server(cloud, uuid), changes_of(cloud, uuid)
    request_action(cloud, uuid, "reboot-hard")
    cloud.run()
    sync_power_state(
        cloud.files["cell1"], GuestChanged(uuid, str(before.host), states.SHUTDOWN, version=before.version)
    )
    assert changes.send() is None
    assert get_server(cloud, uuid).vm_state == states.ACTIVE


def test_a_server_follows_neither_a_guest_elsewhere_nor_one_that_is_to_be_resumed(cloud: Cloud) -> None:
    (uuid,) = booted(cloud)
    server = get_server(cloud, uuid)
    for host, reason in (("elsewhere", "crashed"), (str(server.host), CHANGED_WHILE_AGENT_DOWN)):
        told = GuestChanged(uuid, host, states.SHUTDOWN, reason, server.version)
        assert sync_power_state(cloud.files["cell1"], told, resume=lambda _server: True).settled
    assert get_server(cloud, uuid).vm_state == states.ACTIVE
