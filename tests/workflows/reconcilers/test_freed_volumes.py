"""Volumes that the volume service has freed while their servers still name them, and checks that fail."""

import pytest

from kilonova.agent import commands
from kilonova.bus.calls import Reconcile
from kilonova.clients.rest import RemoteUnavailable, TransportError
from kilonova.conductor.reconciler_loop import ReconcilerLoop
from kilonova.conductor.reconcilers.findings import NO_EVIDENCE
from kilonova.db.queries import block_devices, servers, way_back
from tests.workflows.invariants import attachments, volumes
from tests.workflows.repairs import apply_findings, pending, run_twice
from tests.workflows.scenarios import attach, booted, request_action, volume

pytestmark = pytest.mark.slow


def attach_and_free(cloud, count=1):
    """Return a server, and its volumes whose attachments are deleted."""
    (uuid,), disks = booted(cloud), [volume(cloud) for _ in range(count)]
    for disk in disks:
        attach(cloud, uuid, disk)
        cloud.run()
    for attachment in attachments(cloud):
        cloud.volumes.delete_attachment(None, attachment)
    return uuid, disks


def test_a_freed_volume_that_the_guest_lacks_stays_free(cloud):
    uuid, (disk,) = attach_and_free(cloud)
    database = next(iter(cloud.api.cells)).database
    host = servers.get(database, uuid).host
    (device,) = (row for row in cloud.driver.spec(host, uuid).disks if row.volume_id)
    cloud.driver.detach(host, uuid, device, 1)
    assert apply_findings(cloud, "volumes") == 1
    assert (volumes(cloud)[disk][0], servers.get(database, uuid).attachments) == ("available", [])


def test_an_operator_decides_about_a_freed_volume_if_the_agent_does_not_tell(cloud, monkeypatch):
    _, (disk,) = attach_and_free(cloud)
    monkeypatch.setattr(commands, "_list_devices", lambda *_: (None, None))
    assert [finding.reason for finding in pending(cloud, "volumes")] == [NO_EVIDENCE]
    assert apply_findings(cloud, "volumes") == 1
    assert volumes(cloud)[disk][0] == "in-use"


def test_a_repair_that_an_operator_applies_during_a_takeover_outdates_novas_databases(cloud):
    attach_and_free(cloud)
    with cloud.api.cells.api.write() as connection:
        way_back.update(connection, baseline="{}")
    reconcile = ReconcilerLoop(cloud.api, report_only=lambda: True).handlers()["reconcile"]
    (finding,) = reconcile(cloud.context, Reconcile("volumes")).left
    assert way_back.get(cloud.api.cells.api).baseline
    reconcile(cloud.context, Reconcile("volumes", apply=(finding.id,)))
    assert way_back.get(cloud.api.cells.api).baseline is None


def test_a_volume_that_cannot_be_checked_does_not_stop_other_repairs_but_an_outage_does(cloud, monkeypatch):
    _, (damaged, other) = attach_and_free(cloud, 2)
    show, error = cloud.api.volumes.show, RemoteUnavailable(service="volume", reason="HTTP 500")

    def fail_for_one(_self, ctx, volume_id):
        if volume_id == damaged:
            raise error
        return show(ctx, volume_id)

    monkeypatch.setattr(type(cloud.api.volumes), "show", fail_for_one)
    assert run_twice(cloud, "volumes") == 1
    assert volumes(cloud)[other][0] == "in-use"
    assert [finding.text for finding in pending(cloud, "volumes")] == [
        f"Volume {damaged} could not be checked: {error.text}"
    ]
    error.__cause__ = TransportError("connection refused")
    with pytest.raises(RemoteUnavailable):
        cloud.rounds.run("volumes")


def test_a_guest_starts_with_the_stored_connection_of_an_attachment_from_before_queens(cloud, monkeypatch):
    (uuid,), show = booted(cloud), cloud.api.volumes.show_attachment
    attach(cloud, uuid, volume(cloud))
    cloud.run()
    database = next(iter(cloud.api.cells)).database
    host, stored = servers.get(database, uuid).host, block_devices.list_for_server(database, uuid)
    disks = cloud.driver.spec(host, uuid).disks
    monkeypatch.setattr(cloud.api.volumes, "show_attachment", lambda *key: show(*key) | {"connection_info": None})
    for action in ("os-stop", "os-start"):
        request_action(cloud, uuid, action)
        cloud.run()
    assert servers.get(database, uuid).vm_state == "active"
    assert (cloud.driver.spec(host, uuid).disks, block_devices.list_for_server(database, uuid)) == (disks, stored)
