"""Runs the PostgreSQL and MariaDB commands of docs/admin/backup.md verbatim against a cloud under load."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa

from kilonova.conductor import reconciler_loop, reconcilers
from kilonova.conductor.reconciler_loop import RECONCILERS, ReconcilerLoop
from tests.databases import CLOUD, CloudDatabases
from tests.deploy.temporary_databases import SERVERS, databases
from tests.scenario.background_load import generate_load
from tests.support.cloud import RunningCloud, start_cloud
from tests.support.resources import NETWORK
from tests.support.waiting import wait_until

PAGE = Path(__file__).parents[3] / "docs/admin/backup.md"
BLOCK = re.compile(r"^```sh (\w+ \w+)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
PASSWORDS = {"postgresql": "PGPASSWORD", "mariadb": "MYSQL_PWD"}


@pytest.fixture(params=SERVERS)
def kind(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture
def url(kind: str) -> Iterator[Callable[[str], str]]:
    with databases(kind, tuple(CLOUD)) as made:
        yield made


@pytest.fixture
def follow(kind: str, url: Callable[[str], str], tmp_path: Path) -> Callable[[str], None]:
    """A function that runs a named shell block of the manual page, with the variables that the page names."""
    blocks: dict[str, str] = dict(BLOCK.findall(PAGE.read_text()))
    server = sa.make_url(url("api"))
    (tmp_path / "bin").mkdir()
    command = tmp_path / "bin/kilonova"
    command.write_text(f'#!/bin/sh\nexec {sys.executable} -m kilonova.cmd.main "$@"\n')
    command.chmod(0o755)
    (tmp_path / ".my.cnf").write_text(
        f"[client]\nhost={server.host}\nport={server.port or 3306}\nuser={server.username}\n"
    )
    environment = {
        **os.environ,
        "PATH": f"{command.parent}:{os.environ['PATH']}",
        "PYTHONPATH": str(PAGE.parents[2]),
        "HOME": str(tmp_path),
        "PREFIX": str(server.database).removesuffix("api"),
        "NAMES": re.findall(r"^\| \[`kilonova up`\].* \| `(.+)` \|$", PAGE.read_text(), re.MULTILINE)[0],
        "OWNER": server.username or "",
        "BACKUP": str(tmp_path / "backup"),
        "STATE": str(tmp_path / "state"),
        "PGHOST": server.host or "",
        "PGUSER": server.username or "",
    }
    if server.password:
        environment[PASSWORDS[kind]] = server.password

    def run(name: str) -> None:
        done = subprocess.run(
            ["sh", "-e", "-c", blocks[name]], env=environment, capture_output=True, text=True, timeout=120
        )
        assert done.returncode == 0, (name, done.stdout, done.stderr)

    return run


def configuration(url: Callable[[str], str]) -> str:
    """A kilonova.conf that names all databases."""
    groups = {
        "api_database": url("api"),
        "database": url("cell"),
        "placement_database": url("placement"),
        "embedded": url("identity").replace("_identity", "_{service}"),
    }
    pool = "max_pool_size = 2\nmax_overflow = 6"
    return "".join(f"[{group}]\nconnection = {address}\n{pool}\n" for group, address in groups.items())


def drop(kind: str, url: Callable[[str], str]) -> None:
    """Drop every database of the cloud."""
    server = sa.create_engine(os.environ[SERVERS[kind]], isolation_level="AUTOCOMMIT")
    force = " WITH (FORCE)" if kind == "postgresql" else ""
    with server.connect() as connection:
        for name in CLOUD:
            connection.execute(sa.text(f"DROP DATABASE {sa.make_url(url(name)).database}{force}"))
    server.dispose()


@pytest.fixture
def impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make reconcilers repair their findings without a grace period."""
    for module in vars(reconcilers).values():
        if hasattr(module, "GRACE_S"):  # some define it, others import it from their neighbour
            monkeypatch.setattr(module, "GRACE_S", 0.0)
    monkeypatch.setattr(reconciler_loop, "select_due", lambda _memory, findings: list(findings))
    monkeypatch.setattr(reconciler_loop, "INITIAL_DELAY_S", 10_000.0)


def find_inconsistencies(here: RunningCloud) -> dict[str, Any]:
    """Where ports, allocations and quotas differ from the servers. One in ERROR may keep what it had on its host."""
    rows = {row["id"]: row["status"] for row in here.demo.get("/servers/detail")["servers"]}
    failed = {server for server, status in rows.items() if status == "ERROR"}
    servers = rows.keys() - failed
    owners = {
        row["device_id"]
        for row in here.admin.get("/ports", service=NETWORK)["ports"]
        if row["device_owner"].startswith("compute:")
    }
    held: set[str] = set()
    for provider in here.placement("/resource_providers")["resource_providers"]:
        held |= here.placement(f"/resource_providers/{provider['uuid']}/allocations")["allocations"].keys()
    lost = {server for server in rows if here.demo.status("GET", f"/servers/{server}") != 200}
    found = {
        "ports": (owners ^ servers) - failed,
        "allocations": (held ^ servers) - failed,
        "listed, not there": lost,
        "counted too many": here.demo.get("/limits")["limits"]["absolute"]["totalInstancesUsed"] - len(rows),
    }
    return {name: which for name, which in found.items() if which}


def wait_until_idle(here: RunningCloud, repair: Callable[[], int] = lambda: 0) -> None:
    """Wait until there is nothing to repair and no server has a task. A failure shows the log of those that have."""

    def busy() -> list[str]:
        rows = here.demo.get("/servers/detail")["servers"]
        return [row["id"] for row in rows if row["OS-EXT-STS:task_state"] or row["status"] == "BUILD"]

    try:
        wait_until(lambda: repair() == 0 and not busy())
    except AssertionError:
        pytest.fail(f"still busy: { {server: here.log(server) for server in busy()} }")


def apply_pending(here, reconciler):
    """Apply the repairs that wait for an operator: those of ports and allocations that are newer than a cell's dump."""

    def reconcile(**body):
        return here.admin.request("POST", f"/reconcilers/{reconciler}", {"reconcile": body}, service="/scheduler").body

    for finding in reconcile(dry_run=True)["reconciled"]["left"]:
        if finding["reason"] and finding["repairable"]:
            print("applying", finding["text"], reconcile(apply=[finding["id"]]))


@pytest.mark.full
@pytest.mark.usefixtures("impatient")
def test_a_cloud_on_a_database_server_is_restored_without_contradictions(
    kind: str, url: Callable[[str], str], follow: Callable[[str], None], tmp_path: Path
) -> None:
    config = configuration(url)
    (tmp_path / "backup").mkdir()
    cloud_databases = CloudDatabases(kind, "", lambda: None)
    with start_cloud(tmp_path / "state", cloud_databases, config=config) as before:
        (tmp_path / "state/state.json").write_text("{}")  # which `kilonova up` makes
        before.admin.ok(
            "PUT", f"/os-quota-sets/{before.demo.project}", {"quota_set": {"instances": -1, "cores": -1, "ram": -1}}
        )
        with generate_load(before.demo):
            wait_until(lambda: len(before.demo.get("/servers")["servers"]) > 5)
            follow(f"backup {kind}")
            follow("backup files")
    drop(kind, url)
    shutil.rmtree(tmp_path / "state")
    follow("restore files")
    follow(f"restore {kind}")
    with start_cloud(tmp_path / "state", cloud_databases, config=config) as after:
        repairs = ReconcilerLoop(after.cloud.app.main.current.api)
        # A server that was copied while its cell took it over stays in BUILD until this reconciler has run.
        wait_until_idle(after, lambda: repairs.run("stuck_boots"))
        for _ in range(4):
            for reconciler in RECONCILERS:
                repairs.run(reconciler.name)
                apply_pending(after, reconciler.name)
            wait_until_idle(after)
        assert find_inconsistencies(after) == {}
