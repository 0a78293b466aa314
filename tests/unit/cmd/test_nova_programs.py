"""Nova's programs without a running cloud: the command lines of installers, their output and their exit codes."""

import json
import re
import shlex
import subprocess
import sys
from datetime import datetime

import pytest
import sqlalchemy as sa

from kilonova.cells.cell_urls import find_configured_cell
from kilonova.cmd import nova_manage
from kilonova.cmd.main import main
from kilonova.cmd.nova import global_options, services, status
from kilonova.cmd.nova.programs import NAMES
from kilonova.cmd.operate.db_archive import parse_datetime
from kilonova.cmd.support import config_options, service_process
from kilonova.conf.errors import ConfigError
from kilonova.conf.url_templates import expand_database_url, expand_transport_url
from kilonova.core.releases import OLDEST_AGENT_RELEASE
from kilonova.core.server import ServerExtra
from kilonova.db.queries import build_requests, hosts, servers
from kilonova.sql.engine import Database
from tests.ports import free_port
from tests.unit.db import sample_rows

pytestmark = pytest.mark.slow(sample=10)
CELL0 = "00000000-0000-0000-0000-000000000000"
NOWHERE = "11111111-2222-3333-4444-555555555555"
BROKER = "rabbit://nova:secret@127.0.0.1:1/nova"
TEMPLATE = "{scheme}://{username}:{password}@{hostname}:{port}/{path}?{query}"


class Installation:
    """A nova.conf in a default place, with SQLite databases."""

    def __init__(self, home, capsys):
        self.home, self._capsys, self.err = home, capsys, ""
        self.file = home / ".nova/nova.conf"
        self.file.parent.mkdir()
        self.configure()

    def url(self, name):
        return f"sqlite:///{self.home}/{name}.db"

    def configure(self, database="nova", broker=BROKER, more=""):
        self.file.write_text(
            f"[DEFAULT]\nstate_path = {self.home}\ntransport_url = {broker}\n"
            f"[api_database]\nconnection = {self.url('api')}\n[database]\nconnection = {self.url(database)}\n{more}"
        )

    def run(self, line, code=0, program=nova_manage.run):
        ended = program(shlex.split(line))
        out, self.err = self._capsys.readouterr()
        assert ended == code, out + self.err
        return out

    def list_cells(self, flags="--verbose"):
        """Split the table as installers do: at the bars, after three lines of heading."""
        lines = self.run(f"cell_v2 list_cells {flags}").splitlines()[3:-1]
        rows = [[text.strip() for text in line.split("|")[1:-1]] for line in lines]
        return {row[0]: row[1:] for row in rows}

    def write(self, name, function):
        database = Database(self.url(name))
        with database.write() as connection:
            function(connection)
        database.dispose()

    def add_server(self, **values):
        flavor = {"id": 1, "flavorid": "1", "name": "f", "memory_mb": 1, "vcpus": 1, "root_gb": 1}
        server = sample_rows.server("s", flavor=flavor, **values)
        self.write("nova", lambda connection: servers.insert(connection, server, ServerExtra()))
        return server.uuid


@pytest.fixture
def nova(tmp_path, capsys, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setattr(config_options, "DEFAULT_FILE", tmp_path / "kilonova.conf")
    return Installation(tmp_path, capsys)


@pytest.fixture
def installed(nova):
    for line in ("api_db sync", "cell_v2 map_cell0", "cell_v2 create_cell --name cell1", "db sync"):
        nova.run(line)
    return nova


def test_the_commands_of_kolla_ansible_install_and_reconfigure(nova):
    nova.configure("nova_cell0")  # the containers of the API have cell0 in [database]
    nova.run("api_db sync")
    nova.run("db sync --local_cell")
    assert "nothing to do" in nova.run("db online_data_migrations")
    line = f"cell_v2 map_cell0 --database_connection {nova.url('nova_cell0')}"
    assert "Cell0 is already setup" not in nova.run(line)
    assert "Cell0 is already setup" in nova.run(line)
    nova.run(f"cell_v2 update_cell --cell_uuid {CELL0} --database_connection {nova.url('zero')} --transport-url none:/")
    nova.configure()
    nova.run("db online_data_migrations", 255)  # the tables are missing
    nova.run("db sync --local_cell")
    nova.run("cell_v2 create_cell")
    assert "already exists" in nova.run("cell_v2 create_cell", 2)
    nameless = r"(?m)^\|  +\| +([0-9a-f-]+) +\| +(\S+) +\| +(\S+) +\| +False +\|$"
    ((uuid, broker, database),) = re.findall(nameless, nova.run("cell_v2 list_cells --verbose"))
    assert (broker, database) == (BROKER, nova.url("nova"))
    nova.configure(broker=BROKER.replace("secret", "new"))
    nova.run(f"cell_v2 update_cell --cell_uuid {uuid}")
    nova.run(f"cell_v2 discover_hosts --by-service --cell_uuid {uuid}")
    assert nova.list_cells() == {
        "cell0": [CELL0, "none:/", nova.url("zero"), "False"],
        "": [uuid, BROKER.replace("secret", "new"), nova.url("nova"), "False"],
    }


@pytest.mark.parametrize(("line", "name"), [("api_db sync", "api"), ("db sync --local_cell", "nova")])
def test_sync_leaves_a_database_of_nova_as_it_is_and_names_the_takeover(nova, line, name):
    nova.write(
        name, lambda to: to.execute(sa.text("CREATE TABLE alembic_version AS SELECT 'cdeec0c85668' version_num"))
    )
    before = (nova.home / f"{name}.db").read_bytes()
    nova.run(line, 255)
    assert "kilonova import nova" in nova.err
    assert (nova.home / f"{name}.db").read_bytes() == before


def test_the_commands_of_openstack_helm_may_be_repeated_with_a_new_password(nova):
    for broker in (BROKER, BROKER.replace("secret", "new")):
        nova.configure(broker=broker)
        nova.run("api_db sync")
        nova.run("cell_v2 map_cell0")
        if " cell1 " not in nova.run("cell_v2 list_cells"):
            assert nova.run("cell_v2 create_cell --name=cell1 --verbose").strip() == nova.list_cells()["cell1"][0]
        cells = nova.list_cells("")
        urls = f"--transport-url={cells['cell0'][1]} --database_connection={nova.url('zero')}"
        nova.run(f"cell_v2 update_cell --cell_uuid={CELL0} --name=cell0 {urls}")
        nova.run(f"cell_v2 update_cell --cell_uuid={cells['cell1'][0]} --name=cell1")
        nova.run("db sync")
        nova.run("db online_data_migrations")
        assert [row[1:3] for row in nova.list_cells().values()] == [
            ["none:///", nova.url("zero")],
            [broker, nova.url("nova")],
        ]


def test_the_configuration_of_one_cell_does_not_change_the_urls_of_another(installed):
    other = installed.run(
        f"cell_v2 create_cell --verbose --transport-url {BROKER}2 --database_connection {installed.url('two')}"
    ).strip()
    installed.run(f"cell_v2 update_cell --cell_uuid {other} --name two")
    assert installed.list_cells()["two"] == [other, f"{BROKER}2", installed.url("two"), "False"]


def test_a_template_follows_the_configuration(nova):
    nova.run("api_db sync")
    line = f"cell_v2 create_cell --name cell1 --database_connection {{scheme}}:////{{path}} --transport-url {TEMPLATE}"
    nova.run(line)
    nova.run(line, 2)
    nova.run("cell_v2 create_cell", 2)
    nova.configure("moved", BROKER.replace("secret", "new"))
    assert nova.list_cells()["cell1"][1:3] == [BROKER.replace("secret", "new"), nova.url("moved")]
    assert [line.split(":")[0] for line in nova.run("db sync").splitlines()] == ["cell1"]
    assert (nova.home / "moved.db").exists()


@pytest.mark.parametrize(
    ("template", "configured", "expected"),
    [
        (TEMPLATE, "mysql+pymysql://u:p%40@db:3307/nova?charset=utf8", None),
        (TEMPLATE, "postgresql://u:p@[::1]/nova", None),
        (TEMPLATE, "rabbit://u:p@a:5671,u:p@b:5671/nova?ssl=1", None),
        (TEMPLATE.replace("/{path}", "//{path}"), "rabbit://u:p@a:5672//nova", None),
        ("rabbit://{username2}:{password2}@{hostname2}/c", "rabbit://u:p@a,v:q@b/", "rabbit://v:q@b/c"),
        ("mysql://u:{odd}@db/nova", None, "mysql://u:{odd}@db/nova"),
    ],
)
def test_templates_are_filled_in(template, configured, expected):
    assert expand_database_url(template, configured) == (expected or configured)


@pytest.mark.parametrize("configured", [None, "rabbit://u:p@a/"])
def test_a_template_without_its_values_is_refused(configured):
    with pytest.raises(ConfigError, match="transport_url"):
        expand_transport_url("rabbit://{hostname2}/", configured)


def test_a_template_with_an_unknown_variable_is_not_registered(installed):
    words = "cell_v2 create_cell --name x --database_connection '{scheme}://{user}@db/x' --transport-url rabbit://mq/x"
    installed.run(words, 255)
    assert "unknown variable {user}" in installed.err
    assert "{user}" not in installed.run("cell_v2 list_cells --verbose")


def test_a_cell_is_found_under_another_account_and_the_default_port():
    class Row:
        database_connection = "mysql+pymysql://api:a@db/nova?charset=utf8"

    assert find_configured_cell([Row], "mysql://nova:b@db:3306/nova") is Row
    assert find_configured_cell([Row], "mysql://nova:b@db:3307/nova") is None
    assert find_configured_cell([Row], "mysql://nova:b@db/nova_cell0") is None


def test_cron_jobs_and_mistakes_have_novas_exit_codes(installed):
    for line, code in {
        "db archive_deleted_rows --purge --max_rows 100 --verbose --before 2026-01-31 --until-complete --all-cells"
        " --task-log --sleep 1": 0,
        "db archive_deleted_rows --until-complete --all-cells --before '2026-01-31 12:00'": 0,
        "db purge --before 01/31/26 --verbose --all-cells": 3,
        "db purge": 1,
        "db purge --before never": 2,
        "db archive_deleted_rows --max_rows -1": 2,
        "db archive_deleted_rows --max_rows 2147483648": 2,
        "db archive_deleted_rows --before never": 4,
        "db online_data_migrations --max-count 50": 0,
        "db online_data_migrations --max-count 0": 127,
        "db sync 0001": 255,
        "db ironic_compute_node_move --ironic-node-uuid u --destination-host h": 255,
        "cell_v2 create_cell --transport-url nonsense": 1,
        "cell_v2 discover_hosts --strict": 1,
        f"cell_v2 discover_hosts --strict --cell_uuid {NOWHERE}": 255,
        f"cell_v2 list_hosts --cell_uuid {NOWHERE}": 1,
        f"cell_v2 map_instances --cell_uuid {NOWHERE}": 255,
        f"cell_v2 map_instances --cell_uuid {NOWHERE} --max-count x": 127,
        f"libvirt get_machine_type {NOWHERE}": 2,
        f"libvirt list_unset_machine_type --cell-uuid {NOWHERE}": 2,
        f"image_property show {NOWHERE} hw_disk_bus": 2,
        f"volume_attachment show {NOWHERE} {NOWHERE}": 2,
        f"volume_attachment refresh {NOWHERE} {NOWHERE} connector.json": 2,
        "limits migrate_to_unified_limits --verbose --quiet": 1,
        "--debug --log-file /nowhere/log --nouse-syslog db version": 0,
    }.items():
        installed.run(line, code)
        assert "Traceback" not in installed.err


@pytest.mark.parametrize(
    "line", ["db sync", "db version", "db archive_deleted_rows", "db purge --all", "cell_v2 discover_hosts --strict"]
)
def test_an_unusable_database_is_not_mistaken_for_a_result(nova, line):
    for name in ("api", "nova"):
        (nova.home / f"{name}.db").write_text("not a database" * 100)
    nova.run(line, 255)
    assert "not a database" in nova.err


@pytest.mark.parametrize(
    "text", ["01/31/26", "Jan 31 2026", "Sat Jan 31 00:00:00 UTC 2026", "Sat, 31 Jan 2026 01:00:00 +0100"]
)
def test_dates_are_read_as_date_prints_them(text):
    assert parse_datetime(text) == datetime(2026, 1, 31)


def test_simple_cell_setup_maps_what_exists(nova):
    nova.run("api_db sync")
    nova.run("db sync")
    nova.run("cell_v2 simple_cell_setup", 1)
    uuid = nova.list_cells()[""][0]
    database = Database(nova.url("nova"))
    hosts.register(database, "agent", 1, 1, sample_rows.nodes("a"))
    database.dispose()
    assert "No host is mapped" in nova.run("upgrade check", 2, status.run)
    server = nova.add_server()
    nova.run("cell_v2 simple_cell_setup")
    assert f"| {uuid} | a " in nova.run("cell_v2 list_hosts")
    assert nova.run(f"cell_v2 verify_instance --uuid {server}") == f"Instance {server} is in cell: None ({uuid})\n"
    assert nova.run("cell_v2 map_cell_and_hosts --verbose") == f"{uuid}\n"
    assert "nothing to do" in nova.err


def test_map_instances_works_in_batches_and_verify_instance_tells_the_states_apart(installed):
    first, second = installed.add_server(), installed.add_server()
    line = f"cell_v2 map_instances --cell_uuid={installed.list_cells()['cell1'][0]} --max-count 1"
    installed.run(line, 1)
    assert installed.run(f"cell_v2 verify_instance --uuid {second} --quiet", 1) == ""
    installed.run(line)
    assert "nothing to do" in installed.run(f"{line} --reset")
    installed.write("nova", lambda connection: servers.mark_deleted(connection, first, datetime(2026, 1, 1)))
    installed.run(f"cell_v2 verify_instance --uuid {first}", 3)
    for cell, code in ((CELL0, 4), (None, 2)):
        api = Database(installed.url("api"))
        mapping = build_requests.get_mapping(api, second)
        with api.write() as connection:
            build_requests.change_cell(connection, mapping, cell)
        api.dispose()
        installed.run(f"cell_v2 verify_instance --uuid {second}", code)
    installed.run("db archive_deleted_rows", 1)
    installed.run(f"cell_v2 verify_instance --uuid {first}", 1)


def test_properties_and_machine_types_change_only_as_nova_allows(installed):
    stopped = installed.add_server(vm_state="stopped", task_state=None)
    running = installed.add_server(vm_state="active", task_state=None)
    installed.run("cell_v2 simple_cell_setup", 1)
    assert installed.run("libvirt list_unset_machine_type", 3).split() == [stopped, running]
    for line, code in (
        (f"libvirt get_machine_type {stopped}", 3),
        (f"libvirt update_machine_type {running} q35", 3),
        (f"libvirt update_machine_type {running} odd --force", 0),
        (f"libvirt update_machine_type {stopped} odd", 5),
        (f"libvirt update_machine_type {stopped} pc-q35-7.2", 0),
        (f"libvirt update_machine_type {stopped} pc-q35-6.10", 4),
        (f"libvirt update_machine_type {stopped} pc-i440fx-8.0", 4),
        (f"libvirt update_machine_type {stopped} pc-q35-10.0", 0),
        ("libvirt list_unset_machine_type", 0),
        (f"image_property set {running} --property hw_disk_bus=sata", 3),
        (f"image_property set {stopped} --property hw_disk_bus", 4),
        (f"image_property set {stopped} --property odd=1", 5),
        (f"image_property set {stopped} --property hw_disk_bus=odd", 6),
        (f"image_property show {stopped} hw_disk_bus", 3),
        (f"image_property set {stopped} --property hw_disk_bus=sata", 0),
        (f"volume_attachment show {stopped} {NOWHERE}", 3),
    ):
        installed.run(line, code)
    assert installed.run(f"libvirt get_machine_type {stopped}") == "pc-q35-10.0\n"
    assert installed.run(f"image_property show {stopped} hw_disk_bus") == "sata\n"
    api = Database(installed.url("api"))
    properties = build_requests.get_specs(api, [stopped])[stopped].image.properties
    api.dispose()
    assert properties == {"hw_machine_type": "pc-q35-10.0", "hw_disk_bus": "sata"}


@pytest.mark.parametrize(
    ("stats", "result"),
    [({"num_instances": 0}, "Failure"), ({"kilonova_release": OLDEST_AGENT_RELEASE}, "Success"), ({}, "Success")],
)
def test_nova_status_fails_for_an_unsupported_agent(nova, stats, result):
    nova.run("api_db sync")
    nova.run("db sync")
    nova.run("cell_v2 simple_cell_setup", 1)
    database = Database(nova.url("nova"))
    hosts.register(database, "agent", 1, 1, [node | {"stats": json.dumps(stats)} for node in sample_rows.nodes("a")])
    database.dispose()
    text = nova.run("upgrade check", 2, status.run)
    assert re.findall(r"Check: Agent releases +\|\n\| Result: (\w+)", text) == [result]
    assert ("Upgrade the agents" in text) == (result == "Failure")


def test_nova_status_fails_for_what_is_missing(nova):
    nova.run("api_db sync")
    results = re.findall(r"Check: (.*?) +\|\n\| Result: (\w+)", nova.run("upgrade check", 2, status.run))
    assert [name for name, result in results if result == "Failure"] == ["Cells v2", "Placement API"]
    nova.run("--config-file /nowhere/nova.conf upgrade check", 255, status.run)


def test_the_version_is_that_of_nova(nova):
    with pytest.raises(SystemExit) as left:
        nova_manage.run(["--version"])
    assert left.value.code == 0
    assert re.fullmatch(r"34\.0\.0\n34\.0\.0-kilonova\S+\n", nova.run("version"))


@pytest.mark.parametrize(
    "line", ["", "--config-file {0}/a.conf", "--config-dir {0}/d --config-file={0}/a.conf", "--config-dir={0}/d"]
)
def test_files_are_read_in_the_order_of_oslo_config(nova, line):
    from oslo_config import cfg

    for name in (
        ".nova/nova.conf",
        ".nova/nova-compute.conf",
        ".nova/nova.conf.d/1.conf",
        "a.conf",
        "d/2.conf",
        "d/1.conf",
    ):
        (nova.home / name).parent.mkdir(exist_ok=True)
        (nova.home / name).write_text(f"[DEFAULT]\nname = {nova.home / name}\n")
    words, conf = line.format(nova.home).split(), cfg.ConfigOpts()
    conf.register_opt(cfg.MultiStrOpt("name"))
    conf(words, project="nova", prog="nova-compute")
    arguments = global_options.build_parser("nova-compute", "").parse_args(words)
    assert [str(path) for path in global_options.list_files("nova-compute", arguments)] == conf.name


def test_kilonovas_own_file_has_precedence_for_nova_manage(nova):
    config_options.DEFAULT_FILE.write_text(f"[api_database]\nconnection = {nova.url('own')}\n")
    assert "own.db" in nova.run("api_db sync")


@pytest.mark.integration
def test_options_of_a_proxy_come_from_the_files_and_the_command_line(nova, monkeypatch):
    def serve(service, conf, findings, *_):
        seen.append((service, conf.vnc.novncproxy_port, conf.http.cert_file, conf.log_file, findings.warnings))
        return 0

    seen, port = [], free_port()
    monkeypatch.setattr(service_process, "serve", serve)
    nova.configure(more=f"[vnc]\nnovncproxy_host = 127.0.0.1\nnovncproxy_port = {port}\n[DEFAULT]\nlog_dir = logs")
    for line in ("--web /usr/share/novnc/", "--novncproxy_port 1 --ssl_only --cert c$.pem --key k --logfile=f"):
        nova.run(line, 0, lambda words: services.run("nova-novncproxy", words))
    assert seen == [("consoleproxy", port, None, "nova-novncproxy.log", []), ("consoleproxy", 1, "c$.pem", "f", [])]


@pytest.mark.parametrize(
    ("name", "line", "text"),
    [
        ("nova-compute", "", "compute_driver must be set"),
        ("nova-conductor", "--config-dir /nowhere", "takes a directory"),
        ("nova-novncproxy", "--daemon", "foreground"),
        ("nova-novncproxy", "--record file", "not recorded"),
        ("nova-novncproxy", "--cert file", "need --ssl_only"),
        ("nova-novncproxy", "--vnc-novncproxy_port 70000", "cannot be '70000'"),
    ],
)
def test_a_service_refuses_what_it_cannot_do(nova, monkeypatch, name, line, text):
    monkeypatch.setattr(service_process, "serve", lambda *_: 0)
    nova.run(line, 1, lambda words: services.run(name, words))
    assert text in nova.err


@pytest.mark.integration
def test_scripts_are_created_on_request_and_follow_the_interpreter(nova, monkeypatch):
    directory, python = nova.home / "bin", nova.home / "with space"
    assert nova.run(f"nova-commands {directory}", 0, main).count(": created") == len(NAMES)
    assert nova.run(f"nova-commands {directory}", 0, main).count("exists already") == len(NAMES)
    python.write_text(f'#!/bin/sh\nexec {sys.executable} "$@"\n')
    python.chmod(0o755)
    monkeypatch.setattr(sys, "executable", str(python))
    assert "updated" in nova.run(f"nova-commands {directory} --only nova-compute", 0, main)
    assert subprocess.check_output([directory / "nova-compute", "--version"], text=True) == "34.0.0\n"


def test_novas_own_programs_are_never_replaced(nova):
    directory = nova.home / "bin"
    directory.mkdir()
    (directory / "nova-compute").write_text("from nova.cmd.compute import main")
    (directory / "nova-status").symlink_to("nowhere")
    nova.run(f"nova-commands {directory}", 1, main)
    assert f"{directory}/nova-status, {directory}/nova-compute" in nova.err
    assert sorted(path.name for path in directory.iterdir()) == ["nova-compute", "nova-status"]
    nova.run(f"nova-commands {nova.file}", 1, main)
    assert "cannot be created" in nova.err
