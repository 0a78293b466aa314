"""Cell database queries for servers and their disks, and the queries of reconcilers."""

from __future__ import annotations

from datetime import timedelta

from kilonova.core import clock, ids
from kilonova.core.context import service_context
from kilonova.core.server import BlockDevice, ServerExtra
from kilonova.db.cell_schema import migrations
from kilonova.db.queries import actions, block_devices, host_workload, hosts, reconciliation, servers
from kilonova.db.queries.workflows import journal
from kilonova.db.queries.workflows.new_workflow import NewWorkflow
from kilonova.sql.engine import Database
from tests.unit.db.sample_rows import nodes, server

AN_HOUR = timedelta(hours=1)


def add(cell: Database, **changes: object) -> str:
    made = server("s", **changes)
    with cell.write() as connection:
        servers.insert(connection, made, ServerExtra())
    return made.uuid


def move(cell: Database, subject: str, status: str) -> str:
    row = {"uuid": ids.new_uuid(), "instance_uuid": subject, "migration_type": "resize", "status": status}
    with cell.write() as connection:
        connection.execute(migrations.insert(), row)
    return row["uuid"]


def test_a_server_changes_only_from_the_state_that_is_expected(cell: Database) -> None:
    uuid = add(cell)
    with cell.write() as connection:
        assert not servers.update(connection, uuid, {"task_state": "x"}, tasks=(None,))
        assert servers.update(connection, uuid, {"task_state": None}, tasks=(None, "scheduling"), states=("active",))
        assert servers.update(connection, uuid, {"metadata": {"a": "b"}, "task_state": "y"}, tasks=(None,), version=2)
        assert not servers.update(connection, uuid, {"task_state": None}, not_tasks=("y",))
        assert not servers.update(connection, uuid, {"task_state": None}, version=2)
        assert servers.mark_deleted(connection, uuid, clock.utcnow())
        assert not servers.mark_deleted(connection, uuid, clock.utcnow())
        assert not servers.update(connection, uuid, {"task_state": None})
    assert servers.get(cell, uuid) is None
    found = servers.get(cell, uuid, deleted=True)
    assert found is not None
    assert (found.version, found.metadata, found.vm_state) == (4, {"a": "b"}, "deleted")


def test_servers_are_found_by_their_host(cell: Database) -> None:
    there, gone, nowhere = add(cell, host="h1"), add(cell, host="h1", deleted=True), add(cell)
    assert [row.uuid for row in servers.list_on_host(cell, "h1")] == [there]
    assert {row.uuid for row in servers.get_many(cell, [there, gone, "none"])} == {there, gone}
    assert servers.get_hosts(cell, [there, gone, nowhere]) == {there: "h1", nowhere: None}
    with cell.read() as connection:
        assert [row.uuid for row in host_workload.list_servers(connection, ["h1", "h2"])["h1"]] == [there]
        assert host_workload.find_hosts_with_servers(connection, ["h1", "h2"]) == {"h1"}


def test_disks_come_in_the_order_they_were_added_and_are_found_by_volume(cell: Database) -> None:
    made = [
        BlockDevice(
            uuid=ids.new_uuid(),
            source_type="volume",
            destination_type="volume",
            volume_id=name,
            boot_index=number,
            delete_on_termination=not number,
        )
        for number, name in enumerate("ba")
    ]
    with cell.write() as connection:
        block_devices.insert(connection, "s", made)
        block_devices.update(connection, made[1].uuid, attachment_id="at", connection_info="{}")
    first, second = block_devices.list_for_server(cell, "s")
    assert first == made[0]
    assert (second.attachment_id, second.connection_info) == ("at", "{}")
    assert block_devices.list_servers_with_volume(cell, "a") == ["s"]
    with cell.write() as connection:
        block_devices.delete(connection, made[0].uuid)
        block_devices.delete_for_server(connection, "s")
    assert block_devices.list_servers_with_volume(cell, "a") == []


def test_servers_that_no_workflow_attends_to_are_found(cell: Database) -> None:
    before = clock.utcnow() - AN_HOUR
    left, attended = (add(cell, vm_state="building", created_at=before) for _ in range(2))
    add(cell, vm_state="building")
    add(cell, vm_state="active", task_state=None, created_at=before)
    with cell.write() as connection:
        for held, subject in ((False, attended), (True, "held")):
            new = NewWorkflow(ids.new_uuid(), "build", subject, {}, {})
            assert journal.insert(connection, journal.CELL, new, held=held)
        assert not journal.insert(connection, journal.CELL, new)
    with cell.read() as connection:
        assert reconciliation.list_stuck(connection, clock.utcnow() - AN_HOUR / 2) == [left]
        standing = reconciliation.get_server_states(connection, [left, attended, "none"])
        assert {uuid: one.attended for uuid, one in standing.items()} == {left: False, attended: True}
        assert {one.deleted for one in standing.values()} == {False}
        assert reconciliation.list_held_workflows(connection, clock.utcnow() + AN_HOUR) == [(new.id, "held")]
        assert reconciliation.list_held_workflows(connection, before) == []


def test_unfinished_moves_are_distinguished_from_finished_ones(cell: Database) -> None:
    under_way, over = move(cell, "s1", "migrating"), move(cell, "s2", "confirmed")
    with cell.read() as connection:
        assert reconciliation.find_active_migrations(connection, [under_way, over, "none"]) == {under_way}
        assert reconciliation.find_migrating_servers(connection, ["s1", "s2"]) == {"s1"}
        assert reconciliation.find_active_migrations(connection, []) == set()


def test_agents_and_the_nodes_behind_an_id_are_found(cell: Database) -> None:
    hosts.register(cell, "a1", 7, 74, nodes("h2", "h1"))
    with cell.read() as connection:
        assert hosts.has_agent(connection, "a1")
        assert not hosts.has_agent(connection, "a2")
        assert [(agent.id, agent.epoch) for agent in reconciliation.list_agents(connection)] == [("a1", 7)]
        assert reconciliation.list_agent_hosts(connection, "a1") == ["h1", "h2"]
        first, second = reconciliation.list_node_page(connection, 0)
        assert reconciliation.list_node_page(connection, first.id) == [second]


def test_the_newest_actions_of_a_server_are_kept(cell: Database) -> None:
    one, other, ctx = add(cell), add(cell), service_context(overwrite=False)
    with cell.write() as connection:
        actions.start(connection, other, "create", ctx)
        for number in range(actions.MAX_PER_SERVER + 3):
            actions.record_finished(connection, one, f"a{number}", ctx)
    kept = [row.action for row in actions.list_for_server(cell, one)]
    assert (len(kept), kept[0], kept[-1]) == (actions.MAX_PER_SERVER, f"a{actions.MAX_PER_SERVER + 2}", "a3")
    assert len(actions.list_for_server(cell, other)) == 1
