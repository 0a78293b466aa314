"""The machine's MariaDB and RabbitMQ servers as benchmarks see them, and the work of all other processes."""

from __future__ import annotations

import os
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager

from benchmarks.target import list_process_tree, read_machine_cpu

_CONNECTIONS = 1000
_STATEMENTS = ("select", "insert", "insert_select", "update", "delete")


def _query(statement: str) -> list[list[str]]:
    """Run a statement as MariaDB's administrator, which needs root."""
    return [
        line.split("\t") for line in subprocess.check_output(["mariadb", "-NBe", statement], text=True).splitlines()
    ]


@contextmanager
def more_connections() -> Iterator[None]:
    """Let MariaDB accept the connections of two clouds during the block."""
    before = int(_query("SELECT @@max_connections")[0][0])
    _query(f"SET GLOBAL max_connections = {max(before, _CONNECTIONS)}")
    try:
        yield
    finally:
        _query(f"SET GLOBAL max_connections = {before}")


def count_statements() -> dict[str, int]:
    """Return how many statements, without commits, and how many commits MariaDB has run."""
    counts = {name.removeprefix("Com_"): int(value) for name, value in _query("SHOW GLOBAL STATUS LIKE 'Com\\_%'")}
    return {"statements": sum(counts[name] for name in _STATEMENTS), "commits": counts["commit"]}


def count_connections() -> int:
    """Return the number of MariaDB's connections, without the one that asks."""
    return int(_query("SHOW GLOBAL STATUS LIKE 'Threads_connected'")[0][1]) - 1


def find_processes(pattern: str) -> list[int]:
    """Return the ids of the processes whose name matches."""
    return [int(pid) for pid in subprocess.run(["pgrep", "-x", pattern], capture_output=True).stdout.split()]


@contextmanager
def watch_other_work(found: list[float]) -> Iterator[None]:
    """Append to `found` how many cores were busy during the block with neither this benchmark nor the servers.

    Time that the hypervisor gives to other virtual machines counts too.
    """
    roots = [os.getpid(), *find_processes("mariadbd|beam.smp")]

    def read_other_cpu() -> float:
        ended_children = sum(os.times()[2:4])
        return read_machine_cpu()[0] - sum(process.cpu for process in list_process_tree(roots)) - ended_children

    before, started = read_other_cpu(), time.perf_counter()
    yield
    found.append((read_other_cpu() - before) / (time.perf_counter() - started))
