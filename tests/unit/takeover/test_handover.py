"""Hands hosts of the recorded Nova over and back."""

import json
from contextlib import suppress
from dataclasses import replace
from itertools import count, repeat
from pathlib import Path

import msgspec
import pytest

from kilonova.cmd.takeover import deployments, handover
from kilonova.core import clock
from kilonova.db import api_schema, cell_schema
from kilonova.db.queries import host_recoveries
from kilonova.operate.doctor.report import CheckWarning
from kilonova.takeover.brokers import Brokers
from kilonova.takeover.gradual.handover import host_command
from kilonova.takeover.gradual.handover.command import Command
from kilonova.virt.libvirt.nova.host_report import HostReport
from kilonova.virt.libvirt.settings import LibvirtSettings
from tests.support.waiting import wait_until
from tests.takeover import offline
from tests.takeover.gradual.offline_cloud import Killed, open_cloud
from tests.takeover.shelved_images import SHELVED_IMAGES, ProtectedImages

HOST, OTHER = "sim-0001", "sim-0002"
NEW = "11111111-2222-3333-4444-555555555555"
NEXT_ID = (
    "SELECT auto_increment FROM information_schema.tables WHERE table_schema = database() AND table_name = 'instances'"
)

pytestmark = pytest.mark.postgresql


@pytest.fixture
def cloud(tmp_path):
    with open_cloud(tmp_path, "postgresql") as made:
        yield made.share()


def dump_nova(cloud, *hosts):
    """Return the rows of the servers on some hosts."""
    chosen = f"SELECT uuid FROM instances WHERE host IN ({', '.join(map(repr, hosts))})"
    tables = ("instance_actions", "instance_extra", "instance_metadata", "block_device_mapping", "migrations")
    columns = {"instances": "uuid"} | dict.fromkeys(tables, "instance_uuid")
    return {
        name: cloud.nova.sql("nova", f"SELECT * FROM {name} WHERE {key} IN ({chosen})") for name, key in columns.items()
    }


def create_like(cloud, model):
    """Add the rows of a server that Kilonova has created, with an action and an event. Return its id."""
    for database, table, column in (
        ("cell1", "instances", "uuid"),
        *(("cell1", name, "instance_uuid") for name in ("instance_extra", "instance_actions")),
        *(("api", name, "instance_uuid") for name in ("instance_mappings", "request_specs")),
    ):
        schema = api_schema if database == "api" else cell_schema
        names = ", ".join(sorted({*schema.metadata.tables[table].c.keys()} - {"id", column}))
        copy = f"INSERT INTO {table} ({column}, {names}) SELECT :new, {names} FROM {table} WHERE {column} = :old"
        cloud.kilonova.sql(database, copy, new=NEW, old=model)
    event = "SELECT id, 'built', start_time, start_time FROM instance_actions WHERE instance_uuid = :new"
    cloud.kilonova.sql(
        "cell1", f"INSERT INTO instance_actions_events (action_id, event, start_time, created_at) {event}", new=NEW
    )
    return cloud.kilonova.sql("cell1", "SELECT id FROM instances WHERE uuid = :new", new=NEW)[0][0]


@pytest.mark.parametrize("kind", ["postgresql", "mariadb"])
def test_a_host_goes_back_with_its_new_changed_moved_and_archived_servers(tmp_path, kind):
    with open_cloud(tmp_path, kind) as cloud:
        sql, others = cloud.share().nova.sql, dump_nova(cloud, "sim-0003")
        changed, moved, archived, *_ = (
            row[0] for row in sql("nova", f"SELECT uuid FROM instances WHERE host = '{HOST}' AND deleted = 0")
        )
        cloud.hand_to("kilonova", HOST, OTHER)
        assert (cloud.list_owners(HOST), cloud.list_owners("sim-0003")) == ({None}, {"nova"})
        first = create_like(cloud, changed)
        cloud.admin.ok("PUT", f"/servers/{changed}/tags/new")
        cloud.kilonova.sql("cell1", "UPDATE instances SET host = :host WHERE uuid = :uuid", host=OTHER, uuid=moved)
        cloud.kilonova.sql("cell1", "DELETE FROM instances WHERE uuid = :uuid", uuid=archived)
        before = dump_nova(cloud, HOST)
        cloud.hand_to("nova", HOST, "--dry-run")
        assert dump_nova(cloud, HOST) == before

        cloud.hand_to("nova", HOST)
        assert [step for _, step in cloud.steps[-5:]] == [
            "check-release",
            "stop-agent",
            "release",
            "purge",
            "start-nova",
        ]
        assert (cloud.list_owners(HOST), cloud.list_owners(OTHER)) == ({"nova"}, {None})
        rows = {uuid: row for uuid, *row in sql("nova", "SELECT uuid, id, host, deleted FROM instances")}
        assert (rows[NEW], rows[moved][1], rows[archived][2]) == ([first, HOST, 0], OTHER, rows[archived][0])
        assert sql("nova", "SELECT resource_id FROM tags WHERE tag = 'new'") == [(changed,)]
        joined = "instance_actions a JOIN instance_actions_events e ON e.action_id = a.id"
        assert set(sql("nova", f"SELECT instance_uuid, e.id < 100000 FROM {joined} WHERE event = 'built'")) == {
            (NEW, 1)
        }
        assert sql("nova_api", "SELECT count(*) FROM instance_mappings WHERE instance_uuid = :new", new=NEW) == [(1,)]
        assert sql("nova", f"SELECT disabled FROM services WHERE host = '{HOST}'") == [(0,)]
        assert dump_nova(cloud, "sim-0003") == others
        assert "Conflict" not in cloud.run("import", "status")
        (backup,) = (tmp_path / "backups").iterdir()
        saved = list(json.loads(backup.read_text()).values())[1]["instances"]
        assert ({changed, moved, archived} <= {row["uuid"] for row in saved}, backup.stat().st_mode & 0o77) == (True, 0)

        following = "SELECT nextval('instances_id_seq')" if kind == "postgresql" else NEXT_ID
        assert cloud.kilonova.sql("cell1", following)[0][0] > first + 1_000_000
        if kind == "mariadb":
            assert first + 1000 < sql("nova", NEXT_ID)[0][0] < first + 1_000_000


@pytest.mark.parametrize("side", ["kilonova", "nova"])
def test_a_command_that_dies_at_any_step_can_be_repeated_or_turned_back(cloud, side, monkeypatch):
    begin, other = Command.begin, "nova" if side == "kilonova" else "kilonova"
    servers = cloud.list_servers(HOST)
    for step in count(1):
        cloud.hand_to(other, HOST)
        numbers = count(1)

        def die(*arguments, numbers=numbers, step=step):
            if next(numbers) == step:
                raise Killed
            begin(*arguments)

        with monkeypatch.context() as patch:
            patch.setattr(Command, "begin", die)
            try:
                cloud.hand_to(side, HOST)
                break
            except Killed:
                assert cloud.list_owners(HOST) == {"nova"} or "nova" not in cloud.list_owners(HOST)
        final = (side, other)[step % 2]
        cloud.hand_to(final, HOST)
        assert cloud.list_owners(HOST) == {"nova" if final == "nova" else None}
        assert (HOST in cloud.listening, cloud.list_servers(HOST)) == (final == "nova", servers)
        assert cloud.nova.sql("nova", f"SELECT disabled FROM services WHERE host = '{HOST}'") == [(final != "nova",)]
        assert not {"Conflict:", "being"} & set(cloud.run("import", "status").split())
    assert step > 10


def test_a_host_stays_with_its_side_if_something_stands_in_the_way(cloud):
    server, printed = cloud.list_servers(HOST)[0], cloud.run("handover", "to-kilonova", HOST, code=1)
    for subject in ("Kilonova's API", "Kilonova's scheduler", "Kilonova's conductor of cell1", "Nova's conductor"):
        assert subject in printed
    assert (cloud.steps, "Next: Put Kilonova's API" in cloud.run("import", "status")) == ([], True)
    cloud.limit = 10
    assert "Nova enforces quotas" in cloud.list_problems("kilonova", HOST)
    cloud.limit = -1
    cloud.nova.sql("nova", "UPDATE instances SET vm_state = 'rescued' WHERE uuid = :id", id=server)
    assert cloud.list_problems("kilonova", HOST) == "It is in rescue."
    busy = "UPDATE instances SET vm_state = 'active', task_state = :task, updated_at = datetime() WHERE uuid = :id"
    cloud.nova.sql("nova", busy, task="rebooting", id=server)
    assert f"the tasks of servers: {server}" in cloud.list_problems("kilonova", HOST, "--timeout", 1)
    assert (HOST, "stop-nova") not in cloud.steps
    cloud.nova.sql("nova", busy, task=None, id=server)
    cloud.nova.sql("nova", f"UPDATE services SET disabled = 1, disabled_reason = 'fan' WHERE host = '{HOST}'")
    status = f"SELECT disabled, disabled_reason FROM services WHERE host = '{HOST}'"
    cloud.failing = "stop-nova"
    assert "stop-nova` has ended with 1" in cloud.list_problems("kilonova", HOST)
    assert (cloud.list_owners(HOST), cloud.nova.sql("nova", status)) == ({"nova"}, [(1, "fan")])

    cloud.failing = "start-agent"
    assert "start-agent` has ended with 1" in cloud.list_problems("kilonova", HOST, OTHER)
    assert f"{HOST}: Kilonova" in (printed := cloud.run("import", "status"))
    assert f"{OTHER}: Nova" in printed
    assert "short maintenance" in cloud.admin.refused(503, "PUT", f"/servers/{server}/tags/new")
    assert "Its handover has not ended" in cloud.run("import", "finish", code=1)
    cloud.failing = "release"
    cloud.hand_to("kilonova", HOST)
    assert "release` has ended with 1" in cloud.list_problems("nova", HOST)
    assert (cloud.list_owners(HOST), cloud.kilonova.sql("cell1", status)) == ({None}, [(True, "fan")])
    cloud.admin.ok("PUT", f"/servers/{server}/tags/new")
    with cloud.sides.list_hosts()[HOST][1].database.write() as connection:
        event = host_recoveries.Event(now := clock.utcnow(), "suspected", "It is silent.", None)
        host_recoveries.add(connection, host_recoveries.Recovery(NEW, HOST, now, 0, event.status, (event,)))
    assert cloud.list_problems("nova", HOST) == "It has a recovery that is suspected."
    assert "no compute service on nowhere" in cloud.run("handover", "to-nova", "nowhere", code=1)
    assert "Hand its hosts back" in cloud.run("export", "nova", "--into", cloud.nova.file, "--dry-run", code=1)


def test_a_hand_back_revives_no_evacuation_and_no_archived_server(cloud):
    sql, (evacuated, deleted, *_) = cloud.nova.sql, cloud.list_servers(HOST)
    columns = "instance_uuid, source_compute, dest_compute, status, migration_type, deleted, created_at"
    sql(
        "nova",
        f"INSERT INTO migrations ({columns}) VALUES (:id, '{OTHER}', '{HOST}', 'done', 'evacuation', 0, datetime())",
        id=evacuated,
    )
    cloud.hand_to("kilonova", HOST)
    sql("nova", "UPDATE migrations SET status = 'completed' WHERE status = 'done'")
    cloud.kilonova.sql("cell1", "UPDATE instances SET deleted = true WHERE uuid = :id", id=deleted)
    cloud.hand_to("nova", HOST, "--records-only")
    assert deleted not in cloud.list_servers(HOST)
    cloud.nova.archive(deleted)

    cloud.hand_to("nova", HOST)
    assert sql("nova", "SELECT status FROM migrations WHERE migration_type = 'evacuation'") == [("completed",)]
    assert sql("nova", "SELECT id FROM instances WHERE uuid = :id", id=deleted) == []


def test_nova_can_archive_a_server_again_that_it_has_deleted_and_got_back(cloud):
    server = cloud.list_servers(HOST)[0]
    cloud.hand_to("kilonova", HOST)
    cloud.nova.archive(server)
    cloud.hand_to("nova", HOST, "--overwrite")
    assert server in cloud.list_servers(HOST)
    (backup,) = cloud.sides.settings.backup_directory.iterdir()
    assert [row["uuid"] for row in list(json.loads(backup.read_text()).values())[1]["shadow_instances"]] == [server]
    cloud.nova.archive(server)


def test_a_handover_waits_for_a_server_that_may_be_on_its_way(cloud):
    server, sql = cloud.list_servers(OTHER)[0], cloud.nova.sql
    columns = "instance_uuid, source_compute, status, migration_type, deleted, created_at"
    sql(
        "nova",
        f"INSERT INTO migrations ({columns}) VALUES (:id, '{OTHER}', 'pre-migrating', 'resize', 0, datetime())",
        id=server,
    )
    assert f"the scheduling of servers: {server}" in cloud.list_problems("kilonova", HOST, "--timeout", 1)
    sql("nova", f"UPDATE migrations SET dest_compute = '{HOST}' WHERE dest_compute IS NULL")
    assert f"It is moving from or to {HOST}" in cloud.hand_to("kilonova", HOST, "--dry-run")["warnings"][0]
    assert f"the tasks of servers: {server}" in cloud.list_problems("kilonova", HOST, "--timeout", 1)


def test_a_host_with_libvirt_needs_a_new_check_and_neighbours_that_keep_its_images(cloud, monkeypatch):
    cloud.nova.sql("nova", "UPDATE compute_nodes SET hypervisor_type = 'QEMU'")
    settings = LibvirtSettings.from_conf(deployments.load([cloud.nova.file]))
    removing, times = {HOST: False, OTHER: True}, repeat(clock.utcnow())

    def fetch(_brokers, _warnings, _cell, hosts, only_ours):
        assert only_ours == (hosts == [HOST])
        for host in hosts:
            own = replace(settings, remove_unused_base_images=removing[host])
            yield msgspec.json.encode(HostReport(host, next(times), settings=own, storage_users=(HOST, OTHER, "gone")))

    monkeypatch.setattr(Brokers, "fetch", fetch)
    assert cloud.list_problems("kilonova", HOST) == "Its check has sent no result to Kilonova's broker."
    times = iter(clock.utcnow, None)
    assert cloud.list_problems("kilonova", HOST).endswith(f"may delete cached images on {OTHER}.")
    removing[OTHER] = False
    cloud.hand_to("kilonova", HOST)


def test_what_nova_does_to_kilonovas_side_is_reported_and_not_copied(cloud):
    cloud.hand_to("kilonova", HOST)
    server = cloud.list_servers(HOST)[0]
    cloud.nova.sql("nova", "UPDATE instances SET deleted = id, updated_at = datetime() WHERE uuid = :id", id=server)
    cloud.nova.sql("nova", f"UPDATE services SET disabled = 0 WHERE host = '{HOST}'")
    cloud.follow()
    assert cloud.admin.get(f"/servers/{server}")["server"]["status"] == "ACTIVE"
    assert f"server {server}: It is Kilonova's, and Nova has deleted it" in (status := cloud.run("import", "status"))
    assert "Its service is enabled in Nova" in status
    with pytest.raises(CheckWarning, match="Nova has deleted it"):
        handover.check_health(cloud.sides.conf)
    assert "Nova has deleted it" in cloud.list_problems("nova", HOST)

    cloud.hand_to("nova", HOST, "--records-only", "--overwrite")
    assert (server in cloud.list_servers(HOST), cloud.list_owners(HOST)) == (True, {None})
    assert f"server {server}" not in cloud.run("import", "status")


def test_the_takeover_ends_only_when_nova_has_no_server_on_a_host(cloud):
    hostless = "SELECT DISTINCT owner FROM instances WHERE host IS NULL AND NOT deleted"
    for side, owner in (("kilonova", None), ("nova", "nova")):
        cloud.hand_to(side, "--hostless")
        assert cloud.kilonova.sql("cell0", hostless) == cloud.kilonova.sql("cell1", hostless) == [(owner,)]
    cloud.hand_to("kilonova", HOST, OTHER, "sim-0003")
    assert "host sim-0101: It is Nova's, and has" in cloud.run("import", "finish", "--without-hosts", code=1)
    assert "sim-0101, sim-0102" in cloud.hand_to("kilonova", "--aggregate", "east")["conclusion"]

    assert "the takeover is finished" in cloud.run("import", "finish")
    for cell in ("cell0", "cell1", "cell2"):
        assert cloud.kilonova.sql(cell, "SELECT DISTINCT owner FROM instances") == [(None,)]
    wait_until(lambda: cloud.admin.status("POST", "/os-aggregates", {"aggregate": {"name": "new"}}) == 200)
    assert cloud.forwarded == []
    assert "does not share this cloud" in cloud.run("handover", "to-nova", HOST, code=1)


def test_sharing_needs_a_comparison_and_a_database_server(tmp_path):
    with open_cloud(tmp_path, "postgresql") as cloud:
        assert "There is no copy" in cloud.run("handover", "start", code=1)
        cloud.kilonova.copy(cloud.nova)
        assert "has not been compared" in cloud.run("handover", "start", code=1)
    with open_cloud(tmp_path, "sqlite") as cloud:
        cloud.kilonova.copy(cloud.nova)
        assert "needs PostgreSQL or MariaDB" in cloud.run("handover", "start", code=1)


def test_a_step_that_hangs_is_killed_with_its_children(tmp_path):
    failure = host_command.run(["sh", "-c", "sleep 600 & echo $!; echo stuck; wait"], 1)
    assert (failure.result, failure.output[1]) == ("has not ended within 1 seconds.", "stuck")
    with suppress(FileNotFoundError, ProcessLookupError):
        wait_until(lambda: ") Z " in Path(f"/proc/{failure.output[0]}/stat").read_text())
    assert "cannot be run" in host_command.run([str(tmp_path / "missing")], 1).result


def test_shelved_servers_go_back_with_unprotected_images(cloud, monkeypatch):
    monkeypatch.setattr(offline, "images", images := ProtectedImages())
    cloud.hand_to("kilonova", "--hostless")
    cloud.hand_to("nova", "--hostless", "--dry-run")
    assert images.unprotected == set()
    cloud.hand_to("nova", "--hostless")
    offloaded = {image for (image,) in cloud.nova.sql("nova", f"{SHELVED_IMAGES} AND host IS NULL")}
    assert images.unprotected >= offloaded != set()
