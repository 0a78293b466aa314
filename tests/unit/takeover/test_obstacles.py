"""What `kilonova import nova` names as standing in the way, and that it blocks the switch."""

import json

import pytest

from tests.takeover.offline import run

pytestmark = pytest.mark.slow


def describe(report):
    return "\n".join(f"{row['subject']}: {row['problem']} {row['remedy']}" for row in report["obstacles"])


def test_a_check_names_unfinished_tasks_with_remedies_and_writes_nothing(busy_nova, directory):
    before = {path: path.read_bytes() for path in directory.glob("*.db")}
    server = busy_nova.find("shutoff")
    text = describe(busy_nova.check(code=1))
    assert f"server {busy_nova.find('rescue')} (rescue): It is in rescue. Unrescue it." in text
    assert "(verify_resize): Its resize is not confirmed. Confirm or revert the resize." in text
    assert server not in text
    assert {path: path.read_bytes() for path in directory.glob("*.db")} == before


DAMAGE = [
    (
        "nova",
        "UPDATE instances SET task_state = 'rebooting', updated_at = datetime() WHERE uuid = :id",
        "task rebooting",
    ),
    ("nova", "UPDATE instances SET vm_state = 'dreaming' WHERE uuid = :id", "vm_state"),
    ("nova", "UPDATE instance_extra SET flavor = '{\"a secret' WHERE instance_uuid = :id", "instance_extra.flavor"),
    ("nova", "UPDATE instance_extra SET numa_topology = '[1]' WHERE instance_uuid = :id", "numa_topology"),
    ("nova", "DELETE FROM instances WHERE uuid = :id", "which is not in instances"),
]


def test_each_damaged_row_is_named_without_its_value(nova):
    servers = [row[0] for row in nova.sql("nova", "SELECT uuid FROM instances WHERE deleted = 0")]
    for (database, statement, _), server in zip(DAMAGE, servers, strict=False):
        nova.sql(database, statement, id=server)
    lines = describe(nova.check(code=1)).splitlines()
    assert len(servers) > len(DAMAGE)
    for (_, _, expected), server in zip(DAMAGE, servers, strict=False):
        assert any(server in line and expected in line for line in lines), (expected, lines)
    assert not any("secret" in line or servers[len(DAMAGE)] in line for line in lines)


@pytest.mark.usefixtures("short_watch")
def test_unknown_rows_block_the_switch_until_the_operator_leaves_them_out(nova, kilonova):
    nova.sql("nova", "CREATE TABLE vendor_notes AS SELECT 1 AS id")
    nova.sql("nova_api", "ALTER TABLE flavors ADD price INTEGER DEFAULT 3")
    assert nova.check("--leave-out-damaged")["obstacles"] == []
    kilonova.copy(nova, code=3)
    kilonova.pass_comparison()
    text = describe(kilonova.copy(nova, "--final", code=1))
    assert "table vendor_notes in" in text
    assert "Its column price is unknown" in text
    assert "read-only copy" in run("import", "status", "--config-file", kilonova.file)
    warnings = kilonova.copy(nova, "--final", "--leave-out-damaged")["warnings"]
    assert sum(text.startswith("Left out: table") for text in warnings) == 2


@pytest.mark.usefixtures("short_watch")
def test_a_damaged_server_cannot_be_left_out(nova, kilonova):
    kilonova.copy(nova)
    kilonova.pass_comparison()
    server = nova.find("shutoff")
    nova.sql("nova", "UPDATE instance_extra SET flavor = '7' WHERE instance_uuid = :id", id=server)
    assert server in describe(kilonova.copy(nova, "--final", "--leave-out-damaged", code=1))
    assert "The switch has not been made" in run("import", "finish", "--config-file", kilonova.file, code=1)


@pytest.mark.parametrize(
    ("statement", "expected"),
    [
        ("UPDATE alembic_version SET version_num = '1acf2c98e646'", "is from Nova 28 (2023.2)"),
        ("UPDATE alembic_version SET version_num = 'feedc0ffee00'", "from Nova 35 or newer"),
        ("UPDATE services SET version = 75", "from Nova 35 or newer"),
        ("ALTER TABLE alembic_version RENAME TO migrate_version", "23 (Wallaby) or older"),
    ],
)
def test_other_releases_are_refused_by_name(nova, statement, expected):
    nova.sql("nova", statement)
    assert expected in run("import", "nova", "--config-file", nova.file, *nova.cell_options, "--dry-run", code=1)


def test_an_option_with_which_kilonova_would_not_start_is_named(nova):
    nova.file.write_text(nova.file.read_text() + "[filter_scheduler]\nenabled_filters = OurOwnFilter\n")
    assert "OurOwnFilter" in json.dumps(nova.check(code=1)["obstacles"])


def test_a_cell_has_only_one_database(nova):
    words = ("--config-file", nova.file, *nova.cell_options, "--cell-database", "cell1=sqlite:///other.db")
    assert "names the cell cell1 twice" in run("import", "nova", *words, "--dry-run", code=1)


@pytest.mark.parametrize(
    ("databases", "expected"),
    [
        (("nova_cell0", "nova_cell2", "nova"), "is not the database of cell1"),
        (("nova_cell2", "nova", "nova_cell0"), "is not the database of cell2"),
        (("nova", "nova", "nova_cell2"), "cell0 and cell1 have the same database"),
    ],
)
def test_the_database_of_another_cell_is_refused(nova, databases, expected):
    cells = [f"--cell-database=cell{number}={nova.url_of(name)}" for number, name in enumerate(databases)]
    assert expected in run("import", "nova", "--config-file", nova.file, *cells, "--dry-run", code=1)


@pytest.mark.integration
def test_a_twin_needs_a_temporary_directory(nova, tmp_path, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path / "missing"))
    words = ("--from-nova", nova.file, *nova.cell_options, "--state-dir", tmp_path / "twin", "--port", 0)
    assert "The twin cannot be written" in run("up", *words, code=1)


def _describe_cell(**fields):
    return json.dumps({"cells": [{"id": 0, "cpuset": [0], "memory": 1} | fields]})


EXTREMES = [
    ("instance_extra.keypairs", "'" + "[" * 600 + "]" * 600 + "'"),
    ("instance_extra.flavor", f"""json_set(flavor, '$.cur."nova_object.data".vcpus', {2**40})"""),
    ("instance_extra.numa_topology", f"'{_describe_cell(cpuset=[2**62])}'"),
    ("instance_extra.numa_topology", f"'{_describe_cell(cpu_pinning_raw={'0': 2**62})}'"),
    ("instance_extra.numa_topology", f"'{_describe_cell(memory='much')}'"),
    ("block_device_mapping.boot_index", f"{2**40}"),
]


def test_huge_numbers_deep_nesting_and_wrong_types_are_named_as_damage(nova):
    servers = nova.sql("nova", "SELECT uuid FROM instances WHERE deleted = 0 AND host IS NOT NULL")[: len(EXTREMES)]
    for (name, value), (server,) in zip(EXTREMES, servers, strict=True):
        table, column = name.split(".")
        statement = f"UPDATE {table} SET {column} = {value} WHERE instance_uuid = :id"
        nova.sql("nova", statement, id=server)
    lines = describe(nova.check(code=1)).splitlines()
    for (name, _), (server,) in zip(EXTREMES, servers, strict=True):
        assert any(server in line and name in line for line in lines), (name, lines)


def test_the_table_with_a_malformed_date_is_named(nova):
    nova.sql("nova", "UPDATE instances SET launched_at = '0000-00-00 00:00:00'")
    words = ("--config-file", nova.file, *nova.cell_options, "--dry-run")
    assert "The table instances in" in run("import", "nova", *words, code=1)
