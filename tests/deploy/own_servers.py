"""Servers that a test starts for itself on loopback: MariaDB, a Galera cluster, PgBouncer and RabbitMQ 4."""

from __future__ import annotations

import getpass
import os
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa

from tests.rabbitmq import free_ports
from tests.support.processes import ROOT, START_WITHIN, Process, end
from tests.support.waiting import wait_until

_GALERA = Path("/usr/lib/galera/libgalera_smm.so")
_MARIADB_USER = "mysql" if os.geteuid() == 0 else getpass.getuser()  # rsync would not write as root
RABBITMQ_4 = ROOT / "build/rabbitmq-4"


def _program(name: str) -> str:
    return shutil.which(name, path=f"{os.environ['PATH']}:/usr/sbin") or pytest.skip(f"{name} is not installed")


@contextmanager
def _running(directory: Path, port: int, command: Sequence[str], **environment: str) -> Iterator[None]:
    process = Process(f"server-{port}", (), directory, command)

    def listens() -> bool:
        assert process.code is None, process.output[-2000:]
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    process.start(**environment)
    try:
        wait_until(listens, 2 * START_WITHIN)
        yield
    finally:
        end([process])


def mariadb_url(port: int, database: str = "") -> str:
    """The URL of the administrator of such a MariaDB."""
    return f"mysql+pymysql://root@127.0.0.1:{port}/{database}"


def run_sql(url: str, statement: str) -> list[Any]:
    """Run one statement on a new connection, and return its rows."""
    with sa.create_engine(url, isolation_level="AUTOCOMMIT", poolclass=sa.NullPool).connect() as connection:
        result = connection.exec_driver_sql(statement)
        return list(result) if result.returns_rows else []


@contextmanager
def _mariadb_data() -> Iterator[Path]:
    """A new data directory, outside pytest's, which only its owner can enter."""
    with tempfile.TemporaryDirectory(prefix="kilonova-mariadb-") as data:
        install = (_program("mariadb-install-db"), "--no-defaults", f"--user={_MARIADB_USER}", f"--datadir={data}")
        options = ("--auth-root-authentication-method=normal", "--innodb-log-file-size=8M")
        subprocess.run([*install, *options], check=True, capture_output=True)
        yield Path(data)


def _mariadbd(data: Path, port: int) -> list[str]:
    return [
        _program("mariadbd"), "--no-defaults", f"--user={_MARIADB_USER}", f"--datadir={data}", f"--port={port}",
        "--bind-address=127.0.0.1", "--socket=socket", "--innodb-log-file-size=8M", "--max-connections=500",
        "--innodb-flush-log-at-trx-commit=2", "--debug-no-sync",
    ]  # fmt: skip


@contextmanager
def mariadb(directory: Path, **environment: str) -> Iterator[int]:
    """The port of a MariaDB that has these environment variables."""
    (port,) = free_ports(1)
    with _mariadb_data() as data, _running(directory, port, _mariadbd(data, port), **environment):
        yield port


def _is_ready(port: int) -> bool:
    with suppress(sa.exc.OperationalError):
        return bool(run_sql(mariadb_url(port), "SHOW STATUS LIKE 'wsrep_ready'")[0][1] == "ON")
    return False


@contextmanager
def galera(directory: Path) -> Iterator[list[int]]:
    """The ports of the two nodes of a cluster."""
    if not _GALERA.exists():
        pytest.skip("Galera is not installed")
    ports = free_ports(8)
    with ExitStack() as stack:
        for node in (0, 1):
            port, group, transfer, copy = ports[node::2]
            data = stack.enter_context(_mariadb_data())
            options = [
                "--wsrep-on", f"--wsrep-provider={_GALERA}", "--binlog-format=ROW", "--innodb-autoinc-lock-mode=2",
                f"--wsrep-sst-receive-address=127.0.0.1:{copy}", f"--wsrep-node-address=127.0.0.1:{group}",
                f"--wsrep-node-name={node}",
                f"--wsrep-cluster-address=gcomm://{f'127.0.0.1:{ports[2]}' if node else ''}",
                f"--wsrep-provider-options=gmcast.listen_addr=tcp://127.0.0.1:{group};gcache.size=8M;"
                f"ist.recv_addr=127.0.0.1:{transfer}",
            ]  # fmt: skip
            stack.enter_context(_running(directory, port, [*_mariadbd(data, port), *options]))
            wait_until(partial(_is_ready, port), START_WITHIN)
        yield ports[:2]


@contextmanager
def pgbouncer(directory: Path, server: str) -> Iterator[str]:
    """The URL of a PgBouncer in transaction mode before the PostgreSQL with this URL."""
    url, (port,) = sa.make_url(server), free_ports(1)
    (directory / "users").write_text(f'"{url.username}" "{url.password or ""}"\n')
    (directory / "pgbouncer.ini").write_text(
        f"[databases]\n* = host={url.host} port={url.port}\n"
        f"[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\nauth_type = trust\n"
        f"auth_file = {directory}/users\npool_mode = transaction\ndefault_pool_size = 3\nserver_round_robin = 1\n"
        "max_client_conn = 500\n"
    )
    user = ("--user", "nobody") if os.geteuid() == 0 else ()  # it refuses to run as root
    with _running(directory, port, [_program("pgbouncer"), *user, str(directory / "pgbouncer.ini")]):
        yield url.set(host="127.0.0.1", port=port).render_as_string(hide_password=False)


def install_rabbitmq_4() -> None:
    """Install conda-forge's RabbitMQ 4.2 in `RABBITMQ_4`, unless it is there."""
    if not (RABBITMQ_4 / "bin/rabbitmq-server").exists():
        create = [_program("micromamba"), "create", "-qy", "-p", str(RABBITMQ_4), "-c", "conda-forge"]
        subprocess.run([*create, "rabbitmq-server=4.2"], check=True)


@contextmanager
def rabbitmq_4(directory: Path) -> Iterator[str]:
    """The URL of conda-forge's RabbitMQ 4.2, which refuses transient queues as 4.3 does by default."""
    install_rabbitmq_4()
    port, distribution, mapper = free_ports(3)
    (directory / "rabbitmq.conf").write_text(
        f"listeners.tcp.1 = 127.0.0.1:{port}\ndistribution.listener.interface = 127.0.0.1\n"
        "deprecated_features.permit.transient_nonexcl_queues = false\n"
    )
    settings = {
        "NODENAME": "four@localhost",
        "DIST_PORT": distribution,
        "CONFIG_FILE": directory / "rabbitmq.conf",
        "CONF_ENV_FILE": directory / "none",
        "ENABLED_PLUGINS_FILE": directory / "none",
        "MNESIA_BASE": directory / "data",
        "LOG_BASE": directory / "log",
    }
    environment = {f"RABBITMQ_{name}": str(value) for name, value in settings.items()} | {
        "HOME": str(directory),
        "PATH": f"{RABBITMQ_4}/bin:{os.environ['PATH']}",
        "ERL_EPMD_PORT": str(mapper),
    }
    with (
        _running(directory, mapper, [f"{RABBITMQ_4}/bin/epmd", "-address", "127.0.0.1", "-port", str(mapper)]),
        _running(directory, port, [f"{RABBITMQ_4}/bin/rabbitmq-server"], **environment),
    ):
        yield f"rabbit://guest:guest@127.0.0.1:{port}/"
