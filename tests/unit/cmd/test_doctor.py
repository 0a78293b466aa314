"""`kilonova doctor` on SQLite files. tests/deploy and tests/openstack run it with other services."""

import os
import shutil
import sqlite3
import subprocess
import sys
import threading
from contextlib import closing
from datetime import timedelta
from email.utils import format_datetime
from types import SimpleNamespace

import pytest

from kilonova.cells import registry
from kilonova.clients.rest import FixedToken, RestClient
from kilonova.cmd.main import main
from kilonova.conf.load import load
from kilonova.core import clock, ids, json
from kilonova.db import schema_sync
from kilonova.db.queries import cell_mappings
from kilonova.operate.doctor import all_checks, databases, endpoints, network, users
from kilonova.operate.doctor.report import Report, run_check
from kilonova.sql.engine import Database
from tests.support.doctor import assert_named, doctor

pytestmark = pytest.mark.slow(sample=2)


@pytest.fixture(scope="module")
def state(tmp_path_factory):
    """A folder with kilonova.conf and the databases of a deployment that no process has used."""
    folder = tmp_path_factory.mktemp("doctor")
    (folder / "kilonova.conf").write_text(f"[DEFAULT]\nstate_path = {folder}\n")
    (folder / "empty.db").touch()
    for name in ("cell", "unregistered", "api"):
        database = Database(f"sqlite:///{folder}/{name}.db")
        (schema_sync.prepare_cell if name == "cell" else schema_sync.prepare_api)(database)
        if name == "api":
            registry.map_cell0(database, f"sqlite:///{folder}/missing.db")
            cell_mappings.ensure(database, ids.new_uuid(), "cell1", "none:///", f"sqlite:///{folder}/cell.db")
        database.dispose()
    return folder


@pytest.mark.slow(sample=10)
@pytest.mark.parametrize(
    ("changes", "check", "result", "setting"),
    [
        ("[DEFAULT]\nreport_interval = x", "configuration", "failure", "option"),
        ("[DEFAULT]\nreport_intervall = 1", "configuration", "warning", "options"),
        ("", "sealing key", "warning", "[DEFAULT] password_keys"),
        ("[DEFAULT]\npassword_keys = short", "sealing key", "failure", "[DEFAULT] password_keys"),
        ("[neutron]\nservice_metadata_proxy = true", "metadata secret", "warning", "metadata_proxy_shared_secret"),
        ("[api_database]\nconnection = oracle://x/y", "database api", "failure", "[api_database] connection"),
        ("[api_database]\nconnection = sqlite:///{}/none.db", "database api", "failure", "[api_database] connection"),
        ("[api_database]\nconnection = sqlite:///{}/empty.db", "database api", "failure", "kilonova db sync"),
        ("[api_database]\nconnection = sqlite:///{}/cell.db", "database api", "failure", "Upgrade Kilonova"),
        ("[api_database]\nconnection = sqlite:///{}/unregistered.db", "cells", "failure", "map_cell0"),
        ("[database]\nconnection = sqlite:///{}/empty.db", "cells", "failure", "[database] connection"),
        ("[placement_database]\nconnection = x://", "database placement", "failure", "[placement_database]"),
        ("", "database cell0", "failure", "--database_connection"),
        ("", "agents of cell1", "failure", "kilonova agent"),
        ("", "broker", "failure", "[DEFAULT] transport_url"),
        ("", "login [keystone_authtoken]", "failure", "[keystone_authtoken] auth_type"),
    ],
)
def test_a_wrong_setting_is_named(state, tmp_path, changes, check, result, setting):
    assert_named(doctor(tmp_path, [state / "kilonova.conf"], changes.format(state)), check, result, setting)
    assert not (state / "none.db").exists()


@pytest.mark.parametrize(
    ("statement", "setting"),
    [
        ("UPDATE cell_mappings SET disabled = 1", "--enable"),
        ("DELETE FROM cell_mappings WHERE name = 'cell1'", "create"),
    ],
)
def test_a_registry_without_a_usable_cell_is_named(state, tmp_path, statement, setting):
    with closing(sqlite3.connect(shutil.copy(state / "api.db", tmp_path), isolation_level=None)) as api:
        api.execute(statement)
    assert_named(doctor(tmp_path, [], f"[DEFAULT]\nstate_path = {tmp_path}"), "cells", "failure", setting)


@pytest.mark.parametrize(("mode", "result"), [(0o644, "warning"), (0o640, "success")])
def test_a_fencing_file_that_every_user_can_read_is_a_warning(state, tmp_path, mode, result):
    file = tmp_path / "fencing.yaml"
    file.write_text("hosts: []")
    file.chmod(mode)
    check = doctor(tmp_path, [state / "kilonova.conf"], f"[ha]\nfencing_file = {file}")["fencing file"]
    assert (check["result"], check["fix"]) == (result, f"chmod o-r {file}" if result == "warning" else None)


def test_an_error_outside_the_checks_is_a_failure_too(tmp_path, monkeypatch):
    monkeypatch.setattr(all_checks.options, "check_files", None)
    assert "TypeError" in doctor(tmp_path, [])["doctor"]["details"]


def test_no_server_is_created_after_a_failure(state, tmp_path):
    assert_named(doctor(tmp_path, [state / "kilonova.conf"], "", "--boot"), "boot", "failure", "other failures")


def test_a_compute_host_needs_no_database_and_no_key(tmp_path):
    checks = doctor(tmp_path, [], "[DEFAULT]\ncompute_driver = simulated")
    assert list(checks) == ["configuration", "broker", "login [keystone_authtoken]"]


def test_the_text_has_a_line_for_the_fix(tmp_path, cli):
    failure, fix, summary = cli(["doctor", "--config-file", str(tmp_path / "none")], code=2).out.splitlines()
    assert failure.startswith("failure  configuration: ")
    assert (fix.split()[0], summary) == ("Fix:", "Checks: 1, warnings: 0, failures: 1")


@pytest.mark.parametrize(
    ("option", "error"),
    [
        ("--image=tiny", "--image needs --boot"),
        ("--volume-type=fast", "--volume-type needs --boot"),
        ("--hosts=", "not a list of host names"),
        ("--hosts=one,,two", "not a list of host names"),
    ],
)
def test_an_option_without_effect_is_refused(capsys, option, error):
    with pytest.raises(SystemExit):
        main(["doctor", option])
    assert error in capsys.readouterr().err


def test_hosts_are_not_tested_from_a_compute_host(tmp_path):
    checks = doctor(tmp_path, [], "[DEFAULT]\ncompute_driver = simulated", "--hosts=one")
    assert_named(checks, "boot", "failure", "--config-file of a controller")


@pytest.mark.integration
def test_a_check_that_hangs_fails():
    report, ended = Report(0.01, lambda _: None), threading.Event()
    assert not report.check("hangs", "setting", ended.wait)
    ended.set()


@pytest.mark.parametrize(("seconds", "result"), [(0, "SUCCESS"), (600, "WARNING"), (-600, "WARNING")])
def test_a_clock_that_differs_is_a_warning(monkeypatch, seconds, result):
    def there(*_):
        return clock.utcnow() + timedelta(seconds=seconds)

    monkeypatch.setattr(databases, "read_database_time", there)
    identity = SimpleNamespace(request=lambda *_: SimpleNamespace(headers={"date": format_datetime(there())}))
    assert run_check("clock", "NTP", lambda: users._check_clock(identity)).result.name == result
    assert run_check("clock", "NTP", lambda: databases._check_clock(None)).result.name == result


def service(documents):
    """A transport that answers these documents by the end of the path, and a client that uses it."""

    def send(_method, url, _headers, _body):
        return 200, {}, json.dumps(documents[url.partition("?")[0].rpartition("/")[2]])

    transport = SimpleNamespace(send=send)
    return transport, RestClient("service", "http://service/v3", transport, FixedToken("token"))


@pytest.mark.parametrize(("version", "result"), [("3.9", "FAILURE"), ("3.44", "WARNING"), ("3.100", "SUCCESS")])
def test_an_old_version_is_named(version, result):
    transport, rest = service({"": {"versions": [{"id": "v3.0", "version": version}]}})
    cinder = next(one for one in endpoints.SERVICES if one.name == "cinder")
    access, accounts = (
        endpoints._ServiceClient(cinder, rest, "cinder", "", ""),
        SimpleNamespace(create_transport=lambda _: transport),
    )
    found = run_check("", "", lambda: endpoints._check_endpoint(load(), accounts, access, []))
    assert (found.result.name, found.fix) == (result, None if result == "SUCCESS" else "Upgrade cinder")


@pytest.mark.integration
@pytest.mark.parametrize(
    ("missing", "result", "setting"),
    [
        ("binding", "FAILURE", "core_plugin"),
        ("quota_details", "FAILURE", "quota_driver"),
        ("binding-extended", "WARNING", "core_plugin"),
        ("security-group", "WARNING", "enable_security_group"),
        ("host2", "WARNING", "[DEFAULT] host"),
    ],
)
def test_what_neutron_lacks_is_named(missing, result, setting):
    aliases = {"binding", "quota_details", "binding-extended", "security-group", "agent"} - {missing}
    agents = [{"host": host, "alive": host != missing, "agent_type": "OVS"} for host in ("host1", "host2")]
    _, rest = service({"extensions": {"extensions": [{"alias": one} for one in aliases]}, "agents": {"agents": agents}})
    report = Report(60, lambda _: None)
    network.check(report, load(), rest, ["host1", "host2"])
    assert [(one.result.name, setting in one.fix) for one in report.findings if one.fix] == [(result, True)]


@pytest.mark.integration
def test_a_misspelt_driver_fails(tmp_path):
    check = doctor(tmp_path, [], "[DEFAULT]\ncompute_driver = libvirt.LibvirtDrivr")["configuration"]
    assert check["result"] == "failure"
    assert "did you mean libvirt.LibvirtDriver" in check["details"]


@pytest.mark.parametrize("option", ["--image", "--flavor", "--network", "--volume-type"])
def test_an_empty_name_is_a_usage_error(tmp_path, capsys, option):
    with pytest.raises(SystemExit, match="2"):
        doctor(tmp_path, [], "", "--boot", option, "")
    assert f"{option} needs a name" in capsys.readouterr().err


@pytest.mark.integration
@pytest.mark.parametrize("form", ["text", "json"])
def test_an_output_that_is_closed_is_no_mere_warning(tmp_path, form):
    reader, writer = os.pipe()
    os.close(reader)
    program = "from kilonova.cmd.main import script; script()"
    command = [sys.executable, "-c", program, "doctor", f"--format={form}", f"--config-file={tmp_path}/none"]
    with open(writer, "wb") as output:
        done = subprocess.run(command, stdout=output, stderr=subprocess.PIPE, check=False)
    assert (done.returncode, done.stderr) == (2, b"")
