"""A process starts only on databases with its own schema version, and otherwise names the remedy."""

from __future__ import annotations

import socket
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
import sqlalchemy as sa

from kilonova.bus.in_process import LocalBus
from kilonova.cmd.main import main
from kilonova.conf.load import load
from kilonova.core.errors import Unavailable
from kilonova.sql import migrate
from kilonova.sql.engine import Database
from kilonova.sql.migrate import DatabaseEmpty, DatabaseNewer, DatabaseOlder
from kilonova.wiring import conductor, region_connections
from kilonova.wiring.conductor import CellZeroMissing, create_conductor_service


@pytest.fixture
def conf(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(region_connections, "open_bus", lambda *_, **__: LocalBus())
    path = tmp_path / "kilonova.conf"
    path.write_text(
        f"[DEFAULT]\nstate_path = {tmp_path}\ntransport_url = rabbit://h/\n"
        f"[api_database]\nconnection = sqlite:///{tmp_path}/api.db\n"
        f"[database]\nconnection = sqlite:///{tmp_path}/cell.db\n"
        "[keystone_authtoken]\nauth_type = password\nauth_url = http://h\nusername = nova\npassword = x\n"
    )
    return path


def start(conf: Path) -> Any:
    return create_conductor_service(load([conf], warn=False))


def run(*words: str, conf: Path) -> None:
    assert main([*words[:2], "--config-file", str(conf), *words[2:]]) == 0


def stamp(path: Path, revision: str) -> None:
    database = Database(f"sqlite:///{path}")
    with database.write() as connection:
        connection.execute(sa.text("UPDATE alembic_version SET version_num = :r"), {"r": revision})
    database.dispose()


@pytest.mark.integration
def test_each_step_of_a_first_set_up_is_waited_for(conf: Path) -> None:
    with pytest.raises(DatabaseEmpty, match=r"api.db has no tables yet"):
        start(conf)
    run("db", "sync", "--api", conf=conf)
    run("cell", "create_cell", "--name", "cell1", conf=conf)
    with pytest.raises(DatabaseEmpty, match=r"cell.db has no tables yet"):
        start(conf)
    run("db", "sync", conf=conf)
    with pytest.raises(CellZeroMissing, match="map_cell0"):
        start(conf)
    run("cell", "map_cell0", conf=conf)
    with pytest.raises(DatabaseEmpty, match=r"cell_cell0.db has no tables yet"):
        start(conf)
    run("db", "sync", conf=conf)
    start(conf).stop()
    assert issubclass(DatabaseEmpty, Unavailable)  # which the commands of services wait for
    assert issubclass(CellZeroMissing, Unavailable)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["api", "cell", "cell_cell0"])
def test_tables_of_another_version_are_refused(conf: Path, name: str) -> None:
    run("db", "sync", "--api", conf=conf)
    run("cell", "create_cell", "--name", "cell1", conf=conf)
    run("cell", "map_cell0", conf=conf)
    run("db", "sync", conf=conf)
    stamp(conf.parent / f"{name}.db", "9999")
    with pytest.raises(DatabaseNewer, match=f"{name}.db is at revision 9999"):
        start(conf)


def test_tables_that_lack_a_revision_are_waited_for(conf: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    run("db", "sync", "--api", conf=conf)
    known = migrate.list_revisions("kilonova.db.migrations.api")
    monkeypatch.setattr("kilonova.sql.migrate.list_revisions", lambda _: [*known, "9998"])
    with pytest.raises(DatabaseOlder, match=f"at revision {known[-1]} and not at 9998 yet"):
        start(conf)
    assert issubclass(DatabaseOlder, Unavailable)


@pytest.mark.integration
def test_a_conductor_without_a_fencing_file_checks_hosts_for_evacuations(conf, monkeypatch):
    run("db", "sync", "--api", conf=conf)
    run("cell", "create_cell", "--name", "cell1", conf=conf)
    run("cell", "map_cell0", conf=conf)
    run("db", "sync", conf=conf)
    monkeypatch.setattr(conductor, "create_conductor", create := Mock(wraps=conductor.create_conductor))
    with socket.create_server(("127.0.0.1", 0)) as host:
        conf.write_text(f"{conf.read_text()}[ha]\ncheck_ports = {host.getsockname()[1]}\n")
        start(conf).stop()
        assert "responds" in create.call_args.args[1].check_host("host", "127.0.0.1")
