"""`kilonova status` through the API, and the readiness and the metrics of the same cloud."""

import json
from contextlib import contextmanager

import pytest
import sqlalchemy as sa

from kilonova import __version__
from kilonova.cmd.cloud import status as status_command
from kilonova.cmd.main import main
from kilonova.cmd.support import deployment_status, state_dir
from kilonova.core import ids
from kilonova.core.releases import OLDEST_AGENT_RELEASE
from kilonova.db.cell_schema import compute_nodes, services
from tests.scenario import lab_helpers
from tests.scenario.scheduler_commands import SERVICE, command
from tests.support.cloud import cloud_fixture, start_cloud
from tests.support.compute_client import BASE
from tests.support.resources import PLACEMENT, act, boot, delete, wait_for_status
from tests.support.waiting import wait_until
from tests.unit.core.metric_values import read_samples

pytestmark = pytest.mark.slow(sample=3)
__all__ = ["command"]
LAB = "/lab"
WORDS = ("status", "--os-cloud", "any")


here = cloud_fixture(each_database=True, hosts=3, config="[prometheus]\nrefresh_interval = 1\n")


def read_status(command, *words):
    code, text = command(*WORDS, "--format", "json", *words)
    status = json.loads(text)
    assert code == (4 if status["problems"] else 0)
    return status


def set_service(here, host, **fields):
    (service,) = here.admin.at("2.53").get(f"/os-services?host={host}&binary=nova-compute")["services"]
    here.admin.at("2.53").ok("PUT", f"/os-services/{service['id']}", fields)


def wait_for_gauges(here, expected):
    wait_until(lambda: expected.items() <= read_samples(here.cloud.app).items())


@contextmanager
def changed_column(here, table, where, column, value):
    """Give one row of cell1 the value that another release would have written."""
    database = next(iter(here.cloud.app.main.current.api.cells)).database
    with database.write() as connection:
        before = connection.execute(sa.select(table.c[column]).where(where)).scalar_one()
        connection.execute(table.update().where(where).values({column: sa.bindparam("v")}), {"v": value})
    yield
    with database.write() as connection:
        connection.execute(table.update().where(where).values({column: sa.bindparam("v")}), {"v": before})


@pytest.mark.also_with_threads
def test_a_healthy_cloud_has_no_problems_and_is_ready(here, command):
    status = read_status(command)
    assert [status[key] for key in ("problems", "notes", "hosts", "workflows", "findings")] == [[]] * 5
    assert {row["release"] for row in status["services"]} == {status["api"]["release"]}
    assert {(row["binary"], row["state"]) for row in status["services"]} == {
        ("nova-conductor", "up"),
        ("nova-scheduler", "up"),
    }
    assert [(row["state"], row["release"], row["hosts"]) for row in status["agents"]] == [("up", __version__, 3)]
    assert command(*WORDS)[1].endswith("\nNo problems.\n")
    code, _, body = here.transport.send("GET", f"{BASE}/readyz", {}, None)
    assert code == 200
    assert {"database api", "database cell1", "database placement", "database identity"} < set(
        json.loads(body)["checks"]
    )


def test_a_dead_host_is_a_problem_and_a_drained_one_is_not(here, command):
    server = boot(here.admin.at("2.37"), networks="none", availability_zone="nova:sim-0003")["id"]
    set_service(here, "sim-0002", status="disabled", disabled_reason="fans\x1b[2J")
    here.admin.ok("POST", "/hosts/sim-0002/batch", {"batch": {"kind": "drain"}}, service=SERVICE)
    wait_until(lambda: read_status(command, "--findings-timeout", "0")["hosts"][0]["drain"] == "done")
    set_service(here, "sim-0002", forced_down=True)
    assert read_status(command)["problems"] == []
    set_service(here, "sim-0003", forced_down=True)
    status = read_status(command)
    assert [(row["name"], row["state"], row["servers"]) for row in status["hosts"]] == [
        ("sim-0003", "forced down", 1),
        ("sim-0002", "forced down", 0),
    ]
    assert status["problems"] == ["Hosts are down: sim-0003."]
    assert "| fans\\x1b[2J | done " in command(*WORDS)[1]
    counts = {"up enabled": 1, "down enabled": 1, "down disabled": 1, "up disabled": 0}
    wait_for_gauges(here, {("kilonova_hosts", f"cell1 {labels}"): number for labels, number in counts.items()})
    for host in ("sim-0002", "sim-0003"):
        set_service(here, host, status="enabled", forced_down=False)
    delete(here.admin, server)


def test_a_waiting_workflow_names_its_host_and_becomes_a_problem(here, command, monkeypatch):
    server = boot(here.admin.at("2.37"), networks="none", availability_zone="nova:sim-0001")["id"]
    fault = here.admin.ok("POST", "/faults", {"fault": {"kind": "server-hold", "server": server}}, service=LAB)["fault"]
    act(here.admin, server, "pause")
    wait_until(lambda: read_status(command, "--findings-timeout", "0")["workflows"])
    status = read_status(command)
    (row,) = status["workflows"]
    assert (row["name"], row["subject"], row["waits_for"], status["problems"]) == ("power", server, "host sim-0001", [])
    monkeypatch.setattr(deployment_status, "_MAX_WAIT", row["seconds"])
    later = wait_until(lambda: (found := read_status(command, "--findings-timeout", "0"))["problems"] and found)
    assert later["problems"] == ["Too long a wait for host sim-0001: 1 workflow."]
    assert later["workflows"][0]["since"] == row["since"]
    wait_for_gauges(here, {("kilonova_workflows", "cell1 waiting"): 1})
    assert read_samples(here.cloud.app)["kilonova_scheduler_decisions_total", "placed"] >= 1
    assert read_samples(here.cloud.app)["kilonova_oldest_workflow_age_seconds", "cell1 power"] > 0
    here.admin.ok("DELETE", f"/faults/{fault['id']}", service=LAB)
    wait_for_status(here.admin, server, "PAUSED")
    wait_until(lambda: ("kilonova_oldest_workflow_age_seconds", "cell1 power") not in read_samples(here.cloud.app))
    delete(here.admin, server)


def test_a_finding_is_listed_and_not_repaired(here, command):
    consumer = ids.new_uuid()
    body = {"allocations": [{"resource_provider": {"uuid": here.provider("sim-0001")}, "resources": {"VCPU": 1}}]}
    here.admin.ok("PUT", f"/allocations/{consumer}", body, service=PLACEMENT)
    status = read_status(command)
    assert [(row["reconciler"], consumer in row["text"]) for row in status["findings"]] == [("allocations", True)]
    assert len(status["problems"]) == 1
    assert read_status(command, "--findings-timeout", "0")["findings"] is None
    here.admin.ok("DELETE", f"/allocations/{consumer}", service=PLACEMENT, status=204)


@pytest.mark.parametrize(
    ("stats", "problems"),
    [
        ({"kilonova_release": OLDEST_AGENT_RELEASE}, []),
        (
            {"num_instances": 0},
            [f"The agents of 1 host are too old: upgrade them to release {OLDEST_AGENT_RELEASE} or later."],
        ),
    ],
)
def test_an_unsupported_agent_is_a_problem(here, command, stats, problems):
    with changed_column(here, compute_nodes, compute_nodes.c.host == "sim-0002", "stats", json.dumps(stats)):
        assert read_status(command)["problems"] == problems


def test_mixed_versions_are_pointed_out(here, command):
    with changed_column(here, compute_nodes, compute_nodes.c.host == "sim-0002", "stats", '{"kilonova_release":"0.0"}'):
        assert read_status(command)["notes"] == [f"Mixed releases: 0.0, {__version__}."]
    with changed_column(here, services, services.c.binary == "nova-scheduler", "version", 1):
        code, text = command(*WORDS)
    assert (code, "note: Mixed service versions: 1, " in text) == (0, True)


@pytest.mark.parametrize(
    ("variables", "words", "source"),
    [
        ({}, "", "directory"),
        ({"OS_CLOUD": "production"}, "--state-dir elsewhere", "directory"),
        ({"OS_CLOUD": "production"}, "", "directory"),
        ({"OS_AUTH_URL": "http://other/identity"}, "--deployment", "API"),
        ({}, "--os-cloud kilonova-admin", "API"),
        ({}, "--region two", "API"),
        ({}, "--findings-timeout 0", "API"),
    ],
)
def test_the_state_directory_is_shown_unless_an_option_selects_the_api(variables, words, source, tmp_path, monkeypatch):
    for name, value in ({"OS_CLOUD": "", "OS_AUTH_URL": "", state_dir.VARIABLE: str(tmp_path)} | variables).items():
        monkeypatch.setenv(name, value)
    monkeypatch.setattr(status_command, "_show_deployment", lambda _arguments: 4)
    assert main(["status", *words.split()]) == {"directory": 3, "API": 4}[source]


@pytest.mark.parametrize("seconds", ["-1", "nan", "inf", "soon"])
def test_an_invalid_timeout_is_refused(seconds, capsys):
    with pytest.raises(SystemExit):
        main(["status", f"--findings-timeout={seconds}"])
    assert "is not a number of seconds" in capsys.readouterr().err


@pytest.mark.parametrize("code", [500, 503])
def test_a_workflow_that_retries_is_a_problem_whatever_the_status_of_the_service(tmp_path, capsys, code):
    with start_cloud(tmp_path / "state", listen=True) as cloud:
        server = boot(cloud.demo)["id"]
        lab_helpers.add_fault(cloud, "api-error", service="network", callers="services", status=code)
        cloud.demo.ok("DELETE", f"/servers/{server}")
        cloud.advance(42)
        lab_helpers.command(cloud, "status")
        assert "retrying" in capsys.readouterr().out
