"""What an import repairs in its copy of an old Nova, and that it reports each repair."""

import json

import pytest

from kilonova.core import clock
from kilonova.takeover.formats import hardware
from kilonova.takeover.importing import repairs
from tests.takeover import recorded

pytestmark = pytest.mark.slow

RICH = "<rich> & grüße"
MARKER = "00000000-0000-0000-0000-000000000000"


def list_repairs(report, server):
    return {row["what"] for row in report["repairs"] if server in row["subject"]}


def read(kilonova, server, column):
    ((value,),) = kilonova.sql("cell1", f"SELECT {column} FROM instances WHERE uuid = :id", id=server)
    return json.loads(value) if column in ("network_info", "flavor", "attachments") else value


def read_spec(kilonova, server):
    return json.loads(kilonova.sql("api", "SELECT spec FROM request_specs WHERE instance_uuid = :id", id=server)[0][0])


def copy_row(nova, database, table, condition, **changed):
    columns = [column.name for column in recorded.build_tables(database).tables[table].c if column.name != "id"]
    values = ", ".join(f":{name}" if name in changed else f"`{name}`" for name in columns)
    names = ", ".join(f"`{name}`" for name in columns)
    nova.sql(database, f"INSERT INTO {table} ({names}) SELECT {values} FROM {table} WHERE {condition}", **changed)


def test_a_servers_missing_rows_and_stale_states_are_repaired(nova, kilonova):
    rich, moved, paused, shutoff, suspended = map(nova.find, (RICH, "moved", "paused", "shutoff", "suspended"))
    assert kilonova.copy(nova)["repairs"] == []
    flavor, group, host = (
        read(kilonova, rich, "flavor"),
        read_spec(kilonova, moved)["group"],
        read(kilonova, paused, "host"),
    )
    nova.sql("nova", "DELETE FROM instance_extra WHERE instance_uuid = :id", id=rich)
    nova.sql("nova_api", "DELETE FROM request_specs WHERE instance_uuid = :id", id=moved)
    nova.sql("nova", "UPDATE migrations SET status = 'pre-migrating' WHERE instance_uuid = :id", id=moved)
    nova.sql("nova", "UPDATE instances SET node = 'old.example', host = upper(host) WHERE uuid = :id", id=paused)
    nova.sql("nova_api", "UPDATE instance_mappings SET cell_id = NULL WHERE instance_uuid = :id", id=paused)
    nova.sql("nova_api", "DELETE FROM instance_mappings WHERE instance_uuid = :id", id=shutoff)
    nova.sql("nova", "UPDATE instances SET task_state = 'image_uploading' WHERE uuid = :id", id=suspended)
    nova.sql("nova", "INSERT INTO instances (id, uuid, deleted) VALUES (9999, :id, 9999)", id=MARKER)

    report = kilonova.copy(nova)
    for server, kinds in {
        rich: [repairs.FLAVOR],
        moved: [repairs.REQUEST_SPEC, repairs.MIGRATION],
        paused: [repairs.NODE, repairs.MAPPING],
        shutoff: [repairs.MAPPING],
        suspended: [repairs.TASK],
    }.items():
        assert list_repairs(report, server) == {kind.what for kind in kinds}
    assert read(kilonova, rich, "flavor") == flavor | {"description": "Grüße"}
    assert read_spec(kilonova, moved)["group"] == group
    assert kilonova.sql("cell1", "SELECT DISTINCT status FROM migrations WHERE instance_uuid = :id", id=moved) == [
        ("error",)
    ]
    assert [read(kilonova, paused, name) for name in ("host", "node")] == [host, host]
    mapped = "SELECT name FROM cell_mappings JOIN instance_mappings ON cell_uuid = uuid WHERE instance_uuid IN (:a, :b)"
    assert kilonova.sql("api", mapped, a=paused, b=shutoff) == [("cell1",)] * 2
    assert [read(kilonova, suspended, name) for name in ("vm_state", "task_state")] == ["suspended", None]
    again = kilonova.copy(nova)
    assert (again["written"], again["repairs"]) == (0, report["repairs"])


def test_interfaces_are_read_from_neutron(nova, kilonova):
    rich, moved, paused, shutoff = map(nova.find, (RICH, "moved", "paused", "shutoff"))
    kilonova.copy(nova)
    healthy = {server: read(kilonova, server, "network_info") for server in (rich, moved, paused, shutoff)}
    edit = "UPDATE instance_info_caches SET network_info = {} WHERE instance_uuid = :id".format
    nova.sql("nova", edit("'[]'"), id=rich)
    for server in (moved, shutoff):
        nova.sql("nova", edit("json_set(network_info, '$[0].type', 'binding_failed')"), id=server)
    del nova.neighbours.ports[healthy[paused][0]["id"]]
    unbound = nova.neighbours.ports[healthy[shutoff][0]["id"]]
    unbound["binding:vif_type"] = "binding_failed"
    assert [(row["kind"], shutoff in row["subject"]) for row in nova.check(code=1)["obstacles"]] == [
        ("port_binding", True)
    ]

    unbound["binding:vif_type"] = "ovs"
    report = kilonova.copy(nova)
    assert read(kilonova, rich, "network_info") == [vif | {"ours": False} for vif in healthy[rich]]
    assert read(kilonova, moved, "network_info") == healthy[moved]
    assert read(kilonova, paused, "network_info") == []
    kinds = (repairs.PORT_ADDED, repairs.PORT_REFRESHED, repairs.PORT_REMOVED)
    assert [list_repairs(report, server) for server in (rich, moved, paused)] == [{kind.what} for kind in kinds]


@pytest.mark.parametrize("single_queries", [0, 50])
def test_volumes_are_compared_with_cinder(nova, kilonova, monkeypatch, single_queries):
    def list_mappings():
        statement = "SELECT volume_id, attachment_id FROM block_device_mapping WHERE volume_id != '' ORDER BY id"
        return kilonova.sql("cell1", statement)

    monkeypatch.setattr("kilonova.takeover.importing.neighbours._MAX_SINGLE_QUERIES", single_queries)
    server = nova.find("on-volume")
    root, data = nova.sql("nova", "SELECT volume_id, attachment_id FROM block_device_mapping WHERE volume_id != ''")
    nova.sql("nova", "UPDATE block_device_mapping SET attachment_id = NULL WHERE volume_id = :id", id=root[0])
    copy_row(nova, "nova", "block_device_mapping", f"volume_id = '{data[0]}'", uuid="second", attachment_id=None)
    assert list_repairs(kilonova.copy(nova), server) == {repairs.ATTACHMENT.what, repairs.VOLUME_REPEATED.what}
    assert list_mappings() == [root, data]

    for volume in nova.neighbours.volumes.values():
        volume |= {"status": "available", "attachments": []}
    assert {repairs.VOLUME_KEPT.what, repairs.VOLUME_FREED.what} < list_repairs(kilonova.copy(nova), server)
    assert list_mappings() == [(root[0], None)]
    assert [row["id"] for row in read(kilonova, server, "attachments")] == [root[0]]


@pytest.mark.usefixtures("short_watch")
def test_former_nodes_and_old_quotas_need_no_remedy_and_ironic_is_set_aside(nova, kilonova, new_nova):
    old = {"uuid": "former", "hypervisor_hostname": "old.example", "updated_at": "2017-01-01 00:00:00"}
    copy_row(nova, "nova", "compute_nodes", "host = 'sim-0001'", **old)
    nova.sql("nova", "UPDATE compute_nodes SET hypervisor_type = 'ironic' WHERE host = 'sim-0002'")
    for database, limit in (("nova", 3), ("nova_cell2", 4)):
        statement = "INSERT INTO quotas (project_id, resource, hard_limit, deleted) VALUES ('old', 'cores', :limit, 0)"
        nova.sql(database, statement, limit=limit)
    nova.sql("nova_api", "DELETE FROM instance_group_policy")
    nova.sql("nova_api", "DELETE FROM host_mappings WHERE host = 'sim-0003'")
    assert [(row["kind"], row["subject"]) for row in kilonova.copy(nova, code=1)["obstacles"]] == [
        ("hypervisor", "host sim-0002")
    ]
    kilonova.pass_comparison()
    kilonova.copy(nova, "--final", "--set-aside", "sim-0002")
    assert sorted(kilonova.sql("cell1", "SELECT hypervisor_hostname FROM compute_nodes")) == [
        ("sim-0001",),
        ("sim-0003",),
    ]
    servers = "SELECT uuid, node FROM instances WHERE host = 'sim-0002' ORDER BY id"
    assert kilonova.sql("cell1", servers) == nova.sql("nova", servers) != []
    assert kilonova.sql("api", "SELECT hard_limit FROM quotas WHERE project_id = 'old'") == [(3,)]
    assert kilonova.sql("api", "SELECT DISTINCT policy FROM instance_group_policy") == [("soft-anti-affinity",)]
    assert ("sim-0003",) in kilonova.sql("api", "SELECT host FROM host_mappings")
    kilonova.export(new_nova)
    nodes = "SELECT uuid, host, hypervisor_type FROM compute_nodes WHERE uuid != 'former' ORDER BY host"
    assert new_nova.sql("nova", nodes) == nova.sql("nova", nodes)


def test_history_that_was_copied_is_not_read_again(nova, kilonova, monkeypatch):
    def add_audits(*ids):
        columns = "id, task_name, state, host, period_beginning, period_ending, message, deleted"
        values = "(:id, 'instance_usage_audit', 'RUNNING', :id, '2020-01-01 00:00:00', '2020-01-02 00:00:00', '', 0)"
        for key in ids:
            nova.sql("nova", f"INSERT INTO task_log ({columns}) VALUES {values}", id=key)

    def list_states():
        return dict(kilonova.sql("cell1", "SELECT id, state FROM usage_audits"))

    monkeypatch.setattr("kilonova.takeover.importing.audit_import._OVERLAP", 2)
    add_audits(1, 2, 3, 5)
    first = kilonova.copy(nova)
    add_audits(4, 6)
    nova.sql("nova", "UPDATE task_log SET state = 'DONE'")
    nova.sql("nova", "DELETE FROM task_log WHERE id = 1")
    deleted = "SELECT uuid FROM instances WHERE deleted != 0"
    nova.sql("nova", f"UPDATE instance_actions SET message = 'unread' WHERE instance_uuid IN ({deleted})")
    second = kilonova.copy(nova)
    assert (second["written"], second["copied"]) == (0, first["copied"])
    assert list_states() == {2: "RUNNING", 3: "RUNNING", 4: "DONE", 5: "DONE", 6: "DONE"}
    kilonova.copy(nova, "--rewrite")
    assert set(list_states().values()) == {"DONE"}
    assert kilonova.sql("cell1", "SELECT id FROM instance_actions WHERE message = 'unread'")


def test_a_pci_request_from_before_stein_belongs_to_a_port_or_is_left_out():
    def request(key, network=None, alias=None):
        return hardware.pci_request_from_nova(
            {"request_id": key, "count": 1, "spec": [{"physical_network": network}], "alias_name": alias}
        )

    vifs = [{"id": name, "vnic_type": "direct", "profile": {"physical_network": name}} for name in ("a", "b")]
    requests = [request("1", "b"), request("2", alias="gpu"), request("3", "a"), request("4", "a")]
    assigned = hardware.assign_ports(requests, [*vifs, {"id": "plain"}])
    assert [(row.id, row.requester) for row in assigned] == [("1", "b"), ("2", None), ("3", "a")]


def test_a_task_stays_stuck_when_nova_writes_an_ended_migration(nova):
    server, old = nova.find("moved"), "created_at = '2017-03-01 10:00:00', updated_at = NULL"
    nova.sql("nova", f"UPDATE instances SET task_state = 'rebooting', {old} WHERE uuid = :id", id=server)
    nova.sql("nova", f"UPDATE instance_actions SET {old} WHERE instance_uuid = :id", id=server)
    nova.sql("nova", "UPDATE migrations SET updated_at = :now WHERE instance_uuid = :id", id=server, now=clock.utcnow())
    assert nova.check()["obstacles"] == []
