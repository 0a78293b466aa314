"""What an export converts. tests/takeover/test_releases.py gives the same rows to real Nova."""

import json

import pytest
import sqlalchemy as sa

from kilonova.takeover import snapshot
from kilonova.takeover.exporting import column_limits, server_conversions, unique_keys
from kilonova.takeover.exporting.destination import Destination
from kilonova.takeover.problems import Report
from tests.deploy.temporary_databases import databases
from tests.support.cloud import start_cloud
from tests.takeover import offline, recorded, user_requests

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("short_watch")]


@pytest.fixture
def destination():
    """Some of Nova's tables on MariaDB."""
    names = {"nova_api": ("key_pairs", "aggregate_metadata"), "nova": ("tags", "instance_extra", "instance_faults")}
    with (
        databases("mariadb", ("nova",)) as url_of,
        sa.create_engine(url_of("nova"), poolclass=sa.NullPool).connect() as connection,
    ):
        for database, tables in names.items():
            metadata = recorded.build_tables(database)
            metadata.create_all(connection, [metadata.tables[name] for name in tables], checkfirst=False)
        yield Destination(connection, snapshot.reflect(connection, [*names["nova_api"], *names["nova"]]), Report())


def read(destination, table, column):
    return [row[column] for row in snapshot.Snapshot(destination.connection, destination.tables).read(table)]


@pytest.mark.mariadb
def test_keys_that_mariadb_takes_for_equal_are_renamed_or_merged(destination):
    names = ("deploy", "Deploy", "déploy", "deploy-2", "deploy ", "k" * 255, "K" * 255)
    keys = [{"user_id": "me", "name": name, "type": "ssh"} for name in names]
    destination.insert("key_pairs", [*keys, keys[1] | {"user_id": "you"}])
    destination.insert("aggregate_metadata", [{"aggregate_id": 1, "key": key, "value": ""} for key in ("SSD", "ssd")])
    destination.insert("tags", [{"resource_id": "a", "tag": tag} for tag in ("web", "Web ", "🚀", "🎉", "🚀" * 9)])

    expected = ["deploy", "Deploy-3", "déploy-4", "deploy-2", "deploy -2", "k" * 255, "K" * 253 + "-2", "Deploy"]
    assert read(destination, "key_pairs", "name") == expected
    assert read(destination, "aggregate_metadata", "key") == ["SSD-2", "ssd"]
    assert set(read(destination, "tags", "tag")) == {"web", "U+1F680", "U+1F389", "\ufffd" * 9}
    listed = {(row.subject, row.what, row.detail) for row in destination.report.repairs}
    assert ("key pair Deploy of user me", unique_keys.RENAMED, "key_pairs.name 'Deploy' is now 'Deploy-3'") in listed
    assert ("server a", unique_keys.MERGED, "tags.tag 'Web '") in listed
    assert destination.report.obstacles == []


@pytest.mark.mariadb
def test_texts_are_fitted_and_documents_keep_their_meaning_and_each_refused_row_is_listed(destination):
    destination.insert("instance_extra", [{"instance_uuid": "a", "flavor": '{"name": "é🚀"}'}])
    faults = [
        {"instance_uuid": uuid, "code": code, "message": "é" * 300}
        for uuid, code in zip("abcd", (1, None, 3, None), strict=True)
    ]
    destination.insert("instance_faults", faults)

    assert [json.loads(text) for text in read(destination, "instance_extra", "flavor")] == [{"name": "é🚀"}]
    assert read(destination, "instance_faults", "message") == ["é" * 255] * 2
    assert {row.what for row in destination.report.repairs} == {column_limits.SHORTENED}
    assert [row.subject for row in destination.report.obstacles] == ["server b", "server d"]


def test_a_text_is_cut_between_characters():
    assert column_limits.TextLimits(size=5).fit("ééé") == ("éé", [column_limits.SHORTENED])


def change_document(kilonova, database, table, column, where, change):
    ((text,),) = kilonova.sql(database, f"SELECT {column} FROM {table} WHERE {where}")
    document = json.loads(text)
    change(document)
    kilonova.sql(database, f"UPDATE {table} SET {column} = :text WHERE {where}", text=json.dumps(document))


def test_an_export_leaves_out_what_nova_cannot_load_and_lists_all_damaged_servers(nova, kilonova, new_nova):
    kilonova.copy(nova)
    odd, *damaged = (
        row[0] for row in kilonova.sql("cell1", "SELECT uuid FROM instances WHERE deleted = 0 ORDER BY id LIMIT 3")
    )
    properties = {"hw_disk_bus": "floppy", "hw_numa_mem.0": "much", "min_ram": "1 GB", "hw_cpu_policy": "dedicated"}
    stored = {f"image_{name}": value for name, value in properties.items()}
    change_document(
        kilonova, "cell1", "instances", "system_metadata", f"uuid = '{odd}'", lambda row: row.update(stored)
    )

    def contradict(spec):
        spec["image"] = {"properties": properties}
        spec["flavor"]["extra_specs"] = {"hw:cpu_policy": "shared"}

    change_document(kilonova, "api", "request_specs", "spec", f"instance_uuid = '{odd}'", contradict)
    for uuid in damaged:
        change_document(kilonova, "cell1", "instances", "flavor", f"uuid = '{uuid}'", lambda row: row.pop("vcpus"))

    report = kilonova.export(new_nova, "--force")
    assert [row["subject"].split()[1] for row in report["obstacles"]] == damaged
    assert {(row["subject"], row["what"], row["detail"]) for row in report["repairs"]} == {
        (f"server {odd}", server_conversions.NO_TOPOLOGY, ""),
        *((f"server {odd}", server_conversions.INVALID_PROPERTY, name) for name in properties if "policy" not in name),
    }
    keys = new_nova.sql("nova", 'SELECT "key" FROM instance_system_metadata WHERE instance_uuid = :id', id=odd)
    assert {key for (key,) in keys} & stored.keys() == {"image_hw_cpu_policy"}


def test_the_pci_devices_of_new_and_moved_servers_are_exported(tmp_path, new_nova):
    with start_cloud(tmp_path / "cloud", config=user_requests.CONFIG) as cloud:
        servers = user_requests.send(cloud)
        hosts = {
            word: cloud.admin.get(f"/servers/{uuid}")["server"]["OS-EXT-SRV-ATTR:host"]
            for word, uuid in servers.items()
        }
    new_nova.sql("nova", "UPDATE alembic_version SET version_num = '13863f4e1612'")
    kilonova = user_requests.open_databases(cloud)
    words = ("export", "nova", "--config-file", kilonova.file, "--into", new_nova.file, *new_nova.cell_options)
    converted = offline.run(*words).partition("Converted:\n")[2]
    assert f"{server_conversions.NEWER_SETTING} (1)\n    server {servers['odd']}: hw_vif_model=igb" in converted

    statement = (
        "SELECT instance_uuid, host, dev_type, status FROM pci_devices JOIN compute_nodes n ON n.id = compute_node_id"
    )
    assert set(new_nova.sql("nova", statement)) == {
        (servers["gpu"], hosts["gpu"], "type-PCI", "allocated"),
        (servers["vf"], hosts["vf"], "type-VF", "allocated"),
        (None, hosts["vf"], "type-PF", "unavailable"),
    }
