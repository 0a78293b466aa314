"""Reconcilers delete nothing only because a record is missing, but finish recorded operations without limit."""

from __future__ import annotations

import logging
from dataclasses import replace
from unittest.mock import Mock

import msgspec
import pytest
import sqlalchemy as sa

from kilonova.bus.calls import Reconcile
from kilonova.compute import archive
from kilonova.compute.servers.network.port_ownership import SERVER_PROFILE_KEY
from kilonova.compute.servers.storage import block_device_volumes
from kilonova.compute.settings import ComputeSettings
from kilonova.conductor import reconciler_loop
from kilonova.conductor.reconcilers import findings
from kilonova.conductor.reconcilers.findings import Finding
from kilonova.core import clock, ids
from kilonova.core.errors import Conflict
from kilonova.db import cell_schema
from kilonova.db.queries import block_devices, takeover
from kilonova.embedded.network.tables import PORTS
from kilonova.embedded.resource import lists
from kilonova.workflows.steps import accelerators
from tests.workflows import move_requests
from tests.workflows.cloud import PROJECT, QUOTAS
from tests.workflows.database_backups import restore, save
from tests.workflows.invariants import (
    allocations,
    assert_stable,
    attachments,
    get_live_servers,
    get_server,
    guests,
    ports,
    volumes,
)
from tests.workflows.repairs import apply_findings, pending, reconcile_manually, run_twice
from tests.workflows.scenarios import (
    attach,
    attach_interface,
    boot,
    booted,
    detach,
    detach_interface,
    from_volume,
    port,
    remove,
    report_event,
    request_action,
    volume,
)

pytestmark = pytest.mark.slow(sample=20)
MANY = ComputeSettings().max_affected_servers + 1
BEYOND_THE_LIMIT = [(1, 0), pytest.param(MANY, MANY - 1, marks=pytest.mark.full)]
NO_PORTS = ("/ports", 200, b'{"ports": []}')


def settings(**values):
    return ComputeSettings(quotas=QUOTAS, **values)


def macs(cloud, uuid):
    return [nic.mac_address for nic in cloud.driver.diagnostics(get_server(cloud, uuid).host, uuid).nics]


def create_stopped_servers_with_running_guests(cloud, count):
    """Stopped servers whose guests run, as after a restore of the cell's database."""
    uuids = booted(cloud, count, networks="none")
    with cloud.files["cell1"].write() as connection:
        connection.execute(sa.update(cell_schema.instances).values(vm_state="stopped", power_state=4))
    return uuids


def running(cloud):
    return sum(guest.power_state == 1 for host in cloud.driver.hosts() for guest in cloud.driver.guests(host))


# -- absence -----------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("action", ["reconcile", "network-changed", "reboot-hard", "migrate"])
def test_an_empty_list_of_ports_takes_no_interface(cloud, action):
    (uuid,) = booted(cloud)
    before = macs(cloud, uuid)
    cloud.refuse["network", "GET"] = NO_PORTS
    if action == "reconcile":
        assert run_twice(cloud) == 0
        assert [one.reason for one in pending(cloud, "ports")] == [findings.NO_EVIDENCE]
    elif action == "migrate":
        move_requests.migrate(cloud, uuid)
    elif action == "reboot-hard":
        request_action(cloud, uuid, action)
    else:
        report_event(cloud, action, uuid, "")
    cloud.run()
    assert macs(cloud, uuid) == [vif["mac"] for vif in get_server(cloud, uuid).network_info] == before


def test_the_event_of_a_deleted_port_takes_only_its_interface_even_while_the_service_is_unreachable(cloud):
    (uuid,) = booted(cloud)
    attach_interface(cloud, uuid)
    cloud.run()
    first, second = get_server(cloud, uuid).network_info
    cloud.away = {"network"}
    report_event(cloud, "network-vif-deleted", uuid, first["id"])
    cloud.run()
    assert macs(cloud, uuid) == [vif["mac"] for vif in get_server(cloud, uuid).network_info] == [second["mac"]]


def test_a_guest_does_not_start_without_its_accelerators(cloud):
    (uuid,) = booted(cloud)
    server = get_server(cloud, uuid)
    assert accelerators.describe_bound(cloud.api, server) == []
    server.flavor["extra_specs"] = {"accel:device_profile": "fpga"}
    with pytest.raises(accelerators.AcceleratorsMissing):
        accelerators.describe_bound(cloud.api, server)


def test_a_restored_cell_database_costs_no_guest_port_attachment_or_allocation(cloud):
    moved, grown = booted(cloud, 2)
    save(cloud, "old")
    move_requests.migrate(cloud, moved)
    cloud.run()
    move_requests.confirm(cloud, moved)
    attach(cloud, grown, volume(cloud))
    attach_interface(cloud, grown)
    (new,) = booted(cloud, devices=from_volume())
    before = guests(cloud), ports(cloud), attachments(cloud), {row for row in allocations(cloud) if row[0] == new}
    restore(cloud, "old", ["cell1"])
    for _ in range(2):
        run_twice(cloud)
    after = guests(cloud), ports(cloud), attachments(cloud), {row for row in allocations(cloud) if row[0] == new}
    assert after == before
    assert not [
        one for name in ("guests", "ports", "volumes", "allocations", "mappings") for one in pending(cloud, name)
    ]
    assert set(get_live_servers(cloud)) == {moved, grown, new}


def test_servers_survive_a_cell_database_that_was_empty_for_a_while(cloud):
    save(cloud, "empty")
    uuids = booted(cloud, 2, devices=from_volume())
    save(cloud, "full")
    for moment in ("empty", "full"):
        restore(cloud, moment, ["cell1"])
        assert run_twice(cloud) + run_twice(cloud) == 0
    assert set(assert_stable(cloud)) == set(uuids)


# -- pages -------------------------------------------------------------------------------------------------------------


def test_short_pages_hide_no_attachment(cloud, monkeypatch):
    booted(cloud, 3, devices=from_volume())
    monkeypatch.setattr(lists, "MAX_PAGE", 1)
    assert len(cloud.volumes.list_attachments(None, all_tenants=True)) == 3
    assert len(cloud.volumes.list_volumes(None, all_tenants=True)) == 3
    assert reconcile_manually(cloud, "volumes", dry_run=True).left == ()


def test_a_volume_that_was_just_created_is_found_with_one_request(cloud, monkeypatch):
    for _ in range(3):
        volume(cloud)
    (uuid,) = booted(cloud, devices=from_volume())
    (device,) = block_device_volumes.select_volume_devices(block_devices.list_for_server(cloud.files["cell1"], uuid))
    monkeypatch.setattr(lists, "MAX_PAGE", 2)
    cloud.calls.clear()
    unrecorded = msgspec.structs.replace(device, volume_id=None)
    found = block_device_volumes.find_created_volume(cloud.api, cloud.context, unrecorded)
    assert (found["id"], len(cloud.calls)) == (device.volume_id, 1)


# -- ownership ---------------------------------------------------------------------------------------------------------


def bind(cloud, port_id, server, host):
    body = {"device_id": server, "device_owner": "compute:nova", "binding:host_id": host}
    cloud.network.update_port(port_id, body)


def remove_marks(cloud):
    """Make all ports look like those of release 0.1.0."""
    with cloud.files["network"].write() as connection:
        connection.execute(sa.update(PORTS).values(binding_profile={}))
    assert all(SERVER_PROFILE_KEY not in one["binding:profile"] for one in cloud.network.list_ports())


def test_a_port_of_novas_server_on_a_host_of_the_same_name_has_no_repair(cloud):
    foreign = port(cloud)
    bind(cloud, foreign, ids.new_uuid(), "sim-0001")
    assert run_twice(cloud) == 0
    (found,) = pending(cloud, "ports")
    with pytest.raises(reconciler_loop.FindingNotRepairable):
        reconcile_manually(cloud, "ports", apply=(found.id,))
    assert reconcile_manually(cloud, "ports", apply_all=True).done == ()
    assert foreign in ports(cloud)


def test_a_port_of_another_kind_of_device_on_our_host_is_no_finding(cloud):
    body = {"device_id": ids.new_uuid(), "device_owner": "trunk:subport", "binding:host_id": "sim-0001"}
    cloud.network.update_port(port(cloud), body)
    assert reconcile_manually(cloud, "ports", dry_run=True).left == ()


def test_a_delete_unbinds_a_bound_port_without_a_record_and_deletes_an_unmarked_one_of_the_row(cloud):
    (uuid,) = booted(cloud)
    server, own = get_server(cloud, uuid), port(cloud)
    bind(cloud, own, uuid, server.host)
    remove_marks(cloud)
    remove(cloud, uuid)
    cloud.run()
    assert cloud.network.show_port(own)["device_id"] == ""
    assert cloud.network.list_ports(id=server.network_info[0]["id"]) == []


def test_an_unmarked_port_of_an_unfinished_build_is_deleted_with_its_server(clouds):
    cloud = clouds(slow_plug=True)
    cloud.hold_events = True
    before = len(cloud.network.list_ports())
    (uuid,) = boot(cloud)
    cloud.work()
    remove_marks(cloud)
    assert len(cloud.network.list_ports()) == before + 1
    remove(cloud, uuid)
    cloud.run()
    assert len(cloud.network.list_ports()) == before


@pytest.mark.parametrize("archived", [False, True])
def test_leftovers_of_a_deleted_server_are_removed_also_if_it_is_archived(cloud, archived):
    own, disk = port(cloud), volume(cloud)
    (uuid,) = booted(cloud, networks=[{"port": own}])
    attach(cloud, uuid, disk)
    cloud.run()
    save(cloud, "old")
    remove(cloud, uuid)
    cloud.run()
    if archived:
        assert archive.archive(cloud.api.cells, clock.after(1), 10) == 1
    restore(cloud, "old", ["network", "volumes", "placement", "guests"])
    assert run_twice(cloud) == 4
    assert assert_stable(cloud, kept_volumes=frozenset([disk])) == {}
    assert cloud.network.show_port(own)["device_id"] == ""


def test_an_unmarked_port_that_a_deleted_servers_row_names_as_ours_is_deleted(cloud):
    (uuid,) = booted(cloud)
    (vif,) = get_server(cloud, uuid).network_info
    remove_marks(cloud)
    save(cloud, "old")
    remove(cloud, uuid)
    cloud.run()
    restore(cloud, "old", ["network"])
    assert run_twice(cloud, "ports") == 1
    assert cloud.network.list_ports(id=vif["id"]) == []


# -- what Kilonova has recorded ----------------------------------------------------------------------------------------


def test_recorded_deletes_are_completed_beyond_the_limit_while_other_repairs_stop(clouds):
    cloud = clouds()
    create_stopped_servers_with_running_guests(cloud, MANY)
    deleted = booted(cloud, MANY, networks="none")
    cloud.stop_agent()
    cloud.clock.seconds += 100
    for uuid in deleted:
        remove(cloud, uuid)
    cloud.run()
    cloud.start_agent()
    assert run_twice(cloud, "guests") == MANY
    assert running(cloud) == len(guests(cloud)) == MANY


@pytest.mark.parametrize(("count", "limit"), BEYOND_THE_LIMIT)
def test_leftovers_of_interrupted_detachments_are_repaired_beyond_the_limit(clouds, count, limit):
    cloud = clouds(settings=settings(max_affected_servers=limit))
    uuids = [*booted(cloud, count), *booted(cloud, networks=[{"port": port(cloud)}])]
    cloud.volumes._rest.call("PUT", f"/os-quota-sets/{PROJECT}", json={"quota_set": {"volumes": -1}})
    own = {uuid: volume(cloud) for uuid in uuids}
    for uuid, disk in own.items():
        attach(cloud, uuid, disk)
    cloud.run()
    for uuid, disk in own.items():
        detach(cloud, uuid, disk)
        detach_interface(cloud, uuid)
    cloud.away = {"network", "volume"}
    cloud.run()
    cloud.away = set()
    assert (len(ports(cloud)), len(attachments(cloud))) == (count + 1, count + 1)
    with cloud.files["cell1"].write() as connection:  # the outage has lasted longer than the journal keeps workflows
        connection.execute(sa.delete(cell_schema.workflows))
    assert run_twice(cloud, "ports", "volumes") >= 2 * (count + 1)
    assert not [key for uuid in uuids for key in get_server(cloud, uuid).system_metadata if "unreleased" in key]
    assert (ports(cloud), attachments(cloud), {status for status, _ in volumes(cloud).values()}) == (
        {},
        {},
        {"available"},
    )


@pytest.mark.parametrize(("count", "limit"), BEYOND_THE_LIMIT)
def test_evacuations_are_completed_beyond_the_limit(clouds, count, limit):
    cloud = clouds(settings=settings(max_affected_servers=limit))
    first, *others = cloud.driver.hosts()
    for host in others:
        move_requests.force_down(cloud, host)
    uuids = booted(cloud, count, networks="none")
    for host in cloud.driver.hosts():
        move_requests.force_down(cloud, host, down=host == first)
    cloud.kill(whole=True)  # the scheduler reads the hosts again
    cloud.run()
    for uuid in uuids:
        move_requests.evacuate(cloud, uuid)
    cloud.run()
    assert len(cloud.driver.guests(first)) == count
    run_twice(cloud)
    assert (list(cloud.driver.guests(first)), len(guests(cloud))) == ([], count)


def test_the_attachment_of_a_moves_source_is_deleted_after_the_journal_has_dropped_the_move(cloud):
    (uuid,) = booted(cloud, devices=from_volume())
    move_requests.migrate(cloud, uuid)
    cloud.run()
    before = attachments(cloud)
    ((disk, _),) = before.values()
    left = cloud.volumes.create_attachment(None, disk, uuid, connector={"host": "sim-0001"})
    cloud.volumes.complete_attachment(None, left["id"])
    with cloud.files["cell1"].write() as connection:
        connection.execute(sa.delete(cell_schema.workflows))
    assert run_twice(cloud, "volumes") == 1
    assert attachments(cloud) == before


def test_a_users_port_that_a_failed_build_has_kept_is_unbound(cloud):
    own = port(cloud)
    cloud.fatal_hosts = set(cloud.driver.hosts())
    (uuid,) = boot(cloud, networks=[{"port": own}])
    cloud.run()
    bind(cloud, own, uuid, "sim-0001")
    assert run_twice(cloud, "ports") == 1
    assert cloud.network.show_port(own)["device_id"] == ""


def test_a_port_is_rebound_from_a_host_that_a_move_has_tried_but_not_from_an_unused_alternate(cloud):
    (uuid,) = booted(cloud)
    source = get_server(cloud, uuid).host
    move_requests.migrate_to_an_alternate(cloud, uuid)
    cloud.run()
    server = get_server(cloud, uuid)
    tried, *unused = sorted(set(cloud.driver.hosts()) - {source, server.host})
    own = server.network_info[0]["id"]
    for host, expected in ((tried, server.host), (unused[0], unused[0])):
        bind(cloud, own, uuid, host)
        run_twice(cloud, "ports")
        assert cloud.network.show_port(own)["binding:host_id"] == expected


def test_moves_are_completed_beyond_the_limit(clouds):
    cloud = clouds(settings=settings(max_affected_servers=0))
    (uuid,) = booted(cloud, devices=from_volume())
    move_requests.migrate(cloud, uuid)
    cloud.run()
    cloud.stop_agent()
    cloud.clock.seconds += 100
    with cloud.files["cell1"].write() as connection:  # a confirmation that the source has missed
        connection.execute(sa.update(cell_schema.migrations).values(status="confirmed"))
        connection.execute(sa.update(cell_schema.instances).values(vm_state="active"))
    cloud.start_agent()
    assert run_twice(cloud) == 2  # the guest and the allocations of the source
    assert set(assert_stable(cloud)) == {uuid}


# -- the limit, the report-only mode and the operator's choices --------------------------------------------------------


@pytest.mark.parametrize(
    ("count", "limit", "stopped"), [(MANY - 1, 10, True), (MANY, 10, False), (2, 1, False), (2, -1, True)]
)
def test_a_run_beyond_the_limit_removes_nothing(clouds, count, limit, stopped):
    cloud = clouds(settings=settings(max_affected_servers=limit))
    create_stopped_servers_with_running_guests(cloud, count)
    run_twice(cloud, "guests")
    assert running(cloud) == (0 if stopped else count)
    assert [one.reason for one in pending(cloud, "guests")] == [findings.OVER_LIMIT] * running(cloud)


def test_an_operator_applies_more_than_the_limit_only_by_ids_or_without_the_limit(clouds):
    cloud = clouds(settings=settings(max_affected_servers=1))
    create_stopped_servers_with_running_guests(cloud, 4)
    run_twice(cloud, "guests")
    assert reconcile_manually(cloud, "guests").done == ()
    with pytest.raises(reconciler_loop.TooManyServersAffected):
        reconcile_manually(cloud, "guests", apply_all=True)
    chosen = tuple(one.id for one in pending(cloud, "guests")[:2])
    with pytest.raises(reconciler_loop.FindingNotFound):
        reconcile_manually(cloud, "guests", apply=(*chosen, "unknown"))
    assert len(reconcile_manually(cloud, "guests", apply=chosen, dry_run=True).left) == 2
    assert running(cloud) == 4
    reconcile_manually(cloud, "guests", apply=chosen)
    assert running(cloud) == 2
    reconcile_manually(cloud, "guests", apply_all=True, no_limit=True)
    assert running(cloud) == 0


@pytest.mark.parametrize("choices", [{"apply": ("a",), "apply_all": True}, {"no_limit": True}])
def test_choices_that_exclude_each_other_are_refused(cloud, choices):
    with pytest.raises(reconciler_loop.RepairChoiceInvalid):
        cloud.rounds.handlers()["reconcile"](cloud.context, Reconcile("guests", **choices))


def test_report_only_mode_changes_nothing_and_logs_a_finding_once(clouds, caplog):
    cloud = clouds(settings=settings(report_only=True))
    (uuid,) = booted(cloud)
    cloud.stop_agent()
    cloud.clock.seconds += 100
    remove(cloud, uuid)
    cloud.run()
    cloud.start_agent()
    with caplog.at_level(logging.WARNING, reconciler_loop.LOG.name):
        assert run_twice(cloud) == 0
    assert reconcile_manually(cloud, "guests").done == ()
    (found,) = pending(cloud, "guests")
    assert (found.reason, caplog.text.count(found.id), len(guests(cloud))) == (findings.REPORT_ONLY, 1, 1)
    assert apply_findings(cloud, "guests") == 1
    assert guests(cloud) == set()


def test_reconcilers_only_report_until_a_takeover_is_finished(cloud):
    done, database = [], cloud.api.cells.api
    due = findings.Finding("due", "It is due", lambda: done.append(1) or True, grace=0, routine=True)
    row = replace(reconciler_loop.RECONCILERS[0], find=lambda *_: [due])
    loop = reconciler_loop.ReconcilerLoop(cloud.api, [row], report_only=lambda: takeover.is_unfinished(database))
    for phase, expected in ((takeover.SWITCHED, []), (takeover.FINISHED, [1])):
        with database.write() as connection:
            takeover.set_phase(connection, phase)
        loop.run(row.name)
        assert done == expected


def test_report_only_mode_holds_back_every_reconciler(clouds):
    cloud, done = clouds(settings=settings(report_only=True)), []
    due = findings.Finding("due", "It is due", lambda: done.append(1) or True, grace=0, routine=True)
    for row in reconciler_loop.RECONCILERS:
        reconciler_loop.ReconcilerLoop(cloud.api, [replace(row, find=lambda *_: [due])]).run(row.name)
    assert done == []


@pytest.mark.parametrize("error", [Conflict("refused"), KeyError("a bug")])
def test_a_failing_repair_does_not_stop_the_later_ones(cloud, error):
    later = Mock(return_value=True)
    found = [Finding("a", "", Mock(side_effect=error), grace=0), Finding("b", "", later, grace=0)]
    loop = reconciler_loop.ReconcilerLoop(cloud.api, [reconciler_loop.Reconciler("two", 60, lambda *_: found, "")])
    assert loop.run("two") == 1
    with pytest.raises(type(error)):
        loop.handlers()["reconcile"](cloud.context, Reconcile("two"))
    assert later.call_count == 2
