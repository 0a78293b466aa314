"""Starts the two Placement services of the benchmark: Kilonova's, and OpenStack's as the peer.

Kilonova's is `kilonova placement` (one process) or a number of gunicorn workers, and validates tokens
with the embedded identity service. It keeps connections alive, writes an access log, and has a pool of eight database
connections. The peer runs behind gunicorn with two synchronous workers and `noauth2`, so it validates no
tokens. It closes each connection after the response, and writes no access log.
"""

from __future__ import annotations

import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import sqlalchemy as sa

from benchmarks.placement.datasets import CUSTOM_TRAITS, NETS, WIDE_CLASS
from benchmarks.target import Api, issue_token, list_process_tree
from tests.support.processes import ROOT, Process, end

VERSION = "placement 1.39"
PEER = ROOT / ".venv-peers"
_PASSWORD = "bench-secret"
_KILONOVA = """
[DEFAULT]
state_path = {directory}
[placement_database]
connection = {database}
max_pool_size = 8
[keystone_authtoken]
www_authenticate_uri = {identity}
auth_type = password
auth_url = {identity}
username = nova
password = {password}
project_name = service
user_domain_id = default
project_domain_id = default
[embedded]
services = identity
listen_port = {port}
admin_password = {password}
service_password = {password}
"""
_PEER = """
[DEFAULT]
log_file = {directory}/placement.log
default_log_levels = placement=WARNING,sqlalchemy=WARNING,oslo_policy=ERROR
[api]
auth_strategy = noauth2
[placement_database]
connection = {database}
sync_on_startup = false
[oslo_policy]
enforce_new_defaults = false
"""


@dataclass(frozen=True)
class Service:
    """A running Placement service under test.

    own, database, beside: process ids of the service, its database server, and its identity service.
    """

    name: str
    url: str
    token: str
    own: tuple[int, ...]
    database: tuple[int, ...]
    beside: tuple[int, ...] = ()

    def api(self) -> Api:
        """Return a new HTTP connection to the service."""
        return Api(self.url, self.token, VERSION)

    def cpu(self) -> float:
        """Return the CPU seconds used so far by the service, its database and its identity service."""
        return sum(process.cpu for process in list_process_tree((*self.own, *self.database, *self.beside)))

    def database_cpu(self) -> float:
        """Return the CPU seconds used so far by the database server."""
        return sum(process.cpu for process in list_process_tree(self.database))

    def rss(self) -> float:
        """Return the resident memory of the service's own processes, in MB."""
        return sum(process.rss for process in list_process_tree(self.own))


@contextmanager
def run_kilonova(directory: Path, database: str, workers: int) -> Iterator[Service]:
    """Run Kilonova's Placement on a filled database, with an embedded identity service, during the block.

    workers: number of gunicorn workers; 0 runs `kilonova placement`.
    """
    directory.mkdir()
    first, second = _find_free_port(), _find_free_port()
    identity = f"http://127.0.0.1:{first}/identity"
    file = directory / "kilonova.conf"
    words = {"directory": directory, "database": database, "identity": identity}
    file.write_text(_KILONOVA.format(port=first, password=_PASSWORD, **words))
    embedded = Process("embedded", ["embedded", "--config-file", str(file)], directory)
    placement = (
        Process("placement", ["placement", "--config-file", str(file), "--port", str(second)], directory)
        if not workers
        else Process(
            "placement",
            [
                "--bind",
                f"127.0.0.1:{second}",
                "--workers",
                str(workers),
                "--threads",
                "8",
                "--keep-alive",
                "60",
                "kilonova.wsgi.placement:application",
            ],
            directory,
            [sys.executable, "-m", "gunicorn"],
        )
    )
    try:
        embedded.start()
        placement.start(KILONOVA_CONFIG=str(file))
        embedded.says("ready: ")
        placement.says("Booting worker" if workers else "ready: ")
        login = {
            "OS_USERNAME": "admin",
            "OS_PASSWORD": _PASSWORD,
            "OS_PROJECT_NAME": "admin",
            "OS_USER_DOMAIN_ID": "default",
            "OS_PROJECT_DOMAIN_ID": "default",
        }
        token, _ = issue_token(f"{identity}/v3", login)
        url = f"http://127.0.0.1:{second}"
        yield Service("kilonova", url, token, (placement.pid,), find_database_pids(database), (embedded.pid,))
    finally:
        _stop([embedded, placement])


@contextmanager
def run_peer(environment: Path, directory: Path, database: str, fill: Callable[[], object]) -> Iterator[Service]:
    """Run OpenStack's Placement on an empty database during the block.

    fill: called to insert the data once the tables, resource classes and traits exist.
    """
    directory.mkdir()
    port = _find_free_port()
    file = directory / "placement.conf"
    # with psycopg 3 the peer fails every claim with 500
    file.write_text(_PEER.format(directory=directory, database=database.replace("+psycopg:", "+psycopg2:")))
    programs = environment / "bin"
    command = [str(programs / "placement-manage"), "--config-file", str(file), "db", "sync"]
    subprocess.run(command, check=True, capture_output=True, timeout=300)
    # The first start writes the standard names. Two workers that do so at once can fail, which ends gunicorn.
    load = [str(programs / "python"), "-c", "import placement.wsgi.api"]
    subprocess.run(load, check=True, capture_output=True, timeout=300, env={"OS_PLACEMENT_CONFIG_DIR": str(directory)})
    served = Process(
        "placement",
        [
            "--bind",
            f"127.0.0.1:{port}",
            "--workers",
            "2",
            "--backlog",
            "512",
            "--timeout",
            "900",
            "--log-level",
            "info",
            "placement.wsgi.api:application",
        ],
        directory,
        [str(programs / "gunicorn")],
    )
    try:
        served.start(OS_PLACEMENT_CONFIG_DIR=str(directory))
        served.says("Booting worker")
        url = f"http://127.0.0.1:{port}"
        service = Service("peer", url, "admin", (served.pid,), find_database_pids(database))
        api = service.api()
        for path in (f"/resource_classes/{WIDE_CLASS}", *(f"/traits/{name}" for name in (*CUSTOM_TRAITS, *NETS))):
            api.call("PUT", path)
        fill()
        yield service
    finally:
        _stop([served])


def _stop(processes: list[Process]) -> None:
    """Stop the processes, and print the end of the output of each that failed."""
    codes = end(processes)
    for process in processes:
        if codes.get(process.name):
            print(f"{process.name} exited with {codes[process.name]}:\n{process.output[-2000:]}", file=sys.stderr)


def find_database_pids(url: str) -> tuple[int, ...]:
    """Return the id of the database server's main process, which must be local; empty for SQLite."""
    engine = sa.create_engine(url)
    with engine.connect() as connection:
        if engine.dialect.name == "postgresql":
            backend_pid = int(connection.execute(sa.text("SELECT pg_backend_pid()")).scalar_one())
            pid = Path(f"/proc/{backend_pid}/stat").read_text().rpartition(")")[2].split()[1]
        elif engine.dialect.name in ("mysql", "mariadb"):
            pid = Path(str(connection.execute(sa.text("SELECT @@pid_file")).scalar_one())).read_text()
        else:
            return ()
    engine.dispose()
    return (int(pid),)


def _find_free_port() -> int:
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        return int(listener.getsockname()[1])
