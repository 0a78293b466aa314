"""The passes of a takeover from Nova on MariaDB; see `make bench-takeover`. It exits with 1 if a goal is missed."""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import sqlalchemy as sa

from benchmarks.process import cpu_seconds
from kilonova.takeover.importing.server_reading import SERVER_COLUMNS
from tests.deploy.temporary_databases import SERVERS, databases
from tests.takeover import offline, recorded

_LAST_PASS_GOAL = (10_000, 60.0)  # servers, seconds
_MEMORY_GOAL_MB = 300
_DELETED_PER_SERVER = 10
_SERVERS_PER_HOST = 20
_AUDITS_PER_HOST = 365 * 24
_TOLERANCE = 1.15  # of the CPU per server in a larger cloud
_FIRST_ID = 10_000
_SEQUENCE = sa.literal_column("seq", sa.Integer)


def _renumber(value: str) -> sa.ColumnElement[str]:
    return sa.func.concat(sa.func.lower(sa.func.lpad(sa.func.hex(_SEQUENCE), 8, "0")), value[8:])


def _add_copies(nova: offline.Nova, count: int) -> None:
    """Copy a server that has a port, two migrations and four actions, with its rows in all databases."""
    server = nova.find("moved")
    ((port,),) = nova.sql("nova", "SELECT uuid FROM virtual_interfaces WHERE instance_uuid = :id", id=server)
    tables = {
        "nova": (*SERVER_COLUMNS, "instances", "instance_actions_events"),
        "nova_api": ("instance_mappings", "request_specs"),
        "placement": ("consumers", "allocations"),
    }
    actions = [row["id"] for row in recorded.list_rows("nova", "instance_actions") if server in row.values()]
    for database, names in tables.items():
        metadata = recorded.build_tables(database)
        with sa.create_engine(nova.url_of(database), poolclass=sa.NullPool).begin() as connection:
            for name in dict.fromkeys(names):
                rows = recorded.list_rows(database, name)
                rows = [row for row in rows if server in row.values() or row.get("action_id") in actions]
                for rank, row in enumerate(rows):
                    values = {column: _build_value(column, value, (server, port)) for column, value in row.items()}
                    values["id"] = _FIRST_ID + _SEQUENCE * len(rows) + rank
                    if "action_id" in row:
                        values["action_id"] = _FIRST_ID + _SEQUENCE * len(actions) + actions.index(row["action_id"])
                    select = sa.select(*values.values()).select_from(sa.table(f"seq_1_to_{count}"))
                    connection.execute(metadata.tables[name].insert().from_select(list(values), select))


def _add_history(nova: offline.Nova, kept: int, hosts: int) -> None:
    """Delete all copies but the first `kept`, as Nova does, and add a year of hourly usage audits."""
    nova.sql("nova", "UPDATE instances SET deleted = id, deleted_at = updated_at WHERE id > :id", id=_FIRST_ID + kept)
    for table in set(SERVER_COLUMNS) - {"tags", "share_mapping", "instance_actions"}:
        joined = f"{table} t JOIN instances i ON i.uuid = t.instance_uuid"
        nova.sql("nova", f"UPDATE {joined} SET t.deleted = t.id, t.deleted_at = i.deleted_at WHERE i.deleted != 0")
    is_deleted = f"BETWEEN '{kept + 1:08x}' AND '000fffff'"  # the UUID of a copy begins with its number
    nova.sql("nova_api", f"UPDATE instance_mappings SET queued_for_delete = 1 WHERE instance_uuid {is_deleted}")
    nova.sql("placement", f"DELETE FROM allocations WHERE consumer_id {is_deleted}")
    nova.sql("placement", f"DELETE FROM consumers WHERE uuid {is_deleted}")
    _add_audits(nova, hosts, 0, _AUDITS_PER_HOST)


def _add_audits(nova: offline.Nova, hosts: int, first_hour: int, hours: int) -> None:
    columns = (
        "deleted, task_name, state, message, task_items, errors, host, period_beginning, period_ending, created_at"
    )
    start, end = (f"'2026-01-01' + INTERVAL (seq DIV {hosts} + {later}) HOUR" for later in (0, 1))
    values = f"0, 'instance_usage_audit', 'DONE', 'Done.', 20, 0, concat('host', seq % {hosts}), {start}, {end}, {end}"
    sequence = f"seq_{first_hour * hosts}_to_{(first_hour + hours) * hosts - 1}"
    nova.sql("nova", f"INSERT INTO task_log ({columns}) SELECT {values} FROM {sequence}")


def _build_value(column: str, value: Any, ids: tuple[str, str]) -> sa.ColumnElement[Any]:
    if found := next((one for one in ids if isinstance(value, str) and one in value), None):
        return sa.func.replace(value, found, _renumber(found))
    return _renumber(value) if value and column == "uuid" else sa.literal(value)


class _Figures(NamedTuple):
    """cpu: seconds of the command and of the database server. memory: the command's peak in MB."""

    seconds: float
    cpu: float
    memory: float


def _measure(*words: object) -> _Figures:
    ((pid_file,),) = offline.execute(os.environ[SERVERS["mariadb"]], "SELECT @@pid_file")
    server = int(Path(pid_file).read_text())
    started, server_cpu = time.monotonic(), cpu_seconds(server)
    command = [sys.executable, "-m", offline.__name__, *map(str, words)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as child:
        assert child.stdout is not None
        output = child.stdout.read()
        _, status, usage = os.wait4(child.pid, 0)
    if status:
        raise RuntimeError(f"{words} has failed: {output[-2000:].decode()}")
    cpu = usage.ru_utime + usage.ru_stime + cpu_seconds(server) - server_cpu
    return _Figures(time.monotonic() - started, cpu, usage.ru_maxrss * 1024 / 1e6)


def _run(size: int, directory: Path, *, history: bool) -> Iterator[tuple[str, _Figures]]:
    names = (*recorded.DATABASES, *(f"new_{name}" for name in recorded.DATABASES), *offline.OWN_DATABASES)
    with databases("mariadb", names) as url_of:
        nova = offline.Nova(directory / "nova.conf", url_of)
        new = offline.Nova(directory / "new.conf", lambda name: url_of(f"new_{name}"))
        kilonova = offline.Kilonova(directory / "kilonova.conf", url_of).create()
        for file in (nova.file, kilonova.file):
            file.write_text(file.read_text().replace("report_interval = 1\n", ""))
        recorded.restore(url_of)
        recorded.restore(new.url_of, tables_only=True)
        nova.end_tasks()
        _add_copies(nova, size - 200 + history * size * _DELETED_PER_SERVER)
        if history:
            _add_history(nova, size - 200, size // _SERVERS_PER_HOST)
        words = kilonova.list_import_words(nova, "--placement", nova.file, kilonova.file)
        yield "first pass", _measure(*words)
        kilonova.pass_comparison()
        nova.sql("nova", "UPDATE instances SET display_name = 'changed' WHERE id % 100 = 0 AND deleted = 0")
        if history:
            _add_audits(nova, size // _SERVERS_PER_HOST, _AUDITS_PER_HOST, 24)
        yield "last pass", _measure(*words, "--final")
        export = ("export", "nova", "--config-file", kilonova.file, "--into", new.file, *new.cell_options)
        yield "export", _measure(*export, "--placement", kilonova.file, new.file)


def main() -> None:
    """Print the figures of each size, and the goals that are missed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--sizes", type=int, nargs="+", default=[10_000, 100_000], help="numbers of servers, above 200")
    text = "add ten deleted servers for each, and a year of hourly audits of a host for every 20"
    parser.add_argument("--history", action="store_true", help=text)
    arguments = parser.parse_args()
    missed: list[str] = []
    per_server: dict[str, float] = {}
    for size in sorted(arguments.sizes):
        with tempfile.TemporaryDirectory(prefix="kilonova-bench-") as directory:
            for step, (seconds, cpu, memory) in _run(size, Path(directory), history=arguments.history):
                ratio = cpu / size / per_server.setdefault(step, cpu / size)
                figures = f"{seconds:.0f} s, {cpu:.0f} s of CPU ({ratio:.2f} times as much per server), {memory:.0f} MB"
                print(f"{size} servers, {step}: {figures}", flush=True)
                too_slow = step == "last pass" and size <= _LAST_PASS_GOAL[0] and seconds > _LAST_PASS_GOAL[1]
                if too_slow or memory > _MEMORY_GOAL_MB or ratio > _TOLERANCE:
                    missed.append(f"MISSED: {step} with {size} servers")
    sys.exit("\n".join(missed) or None)


if __name__ == "__main__":
    main()
