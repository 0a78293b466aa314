"""The control plane that both scenarios use: one process of each service, on MariaDB with the C driver."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from benchmarks.region import with_driver
from benchmarks.target import Target
from tests.deploy.deployment import DATABASES, Deployment, Ports, configuration, create_tables
from tests.deploy.temporary_databases import databases
from tests.support.processes import Process, end


@contextmanager
def create(
    directory: Path, region_broker: str, cells: Mapping[str, str], route: Callable[[str, str], str] = lambda _, url: url
) -> Iterator[Deployment]:
    """Create a deployment whose processes are not started yet, and end them after the block.

    cells: the transport URL of each cell. If there are several, each has the file `<cell>.conf` for its conductor.
    route: returns the URL by which a named database is to be reached.
    """
    names = tuple(dict.fromkeys((*DATABASES, *cells)))
    with databases("mariadb", names) as plain_url:

        def url(name: str) -> str:
            return route(name, with_driver(plain_url(name), "mysqldb"))

        ports = Ports.free()
        config = configuration(directory, ports, url, region_broker, own_cell=len(cells) == 1, pool="")
        deployment = Deployment(directory, ports, config, url, names)
        deployment.add("embedded", "embedded")
        deployment.add("placement", "placement", "--port", str(ports.placement))
        deployment.add("api", "api", "--port", str(ports.compute))
        deployment.add("scheduler", "scheduler")
        deployment.add("conductor", "conductor")
        for number, (cell, transport_url) in enumerate(cells.items() if len(cells) > 1 else (), 2):
            file = directory / f"{cell}.conf"
            file.write_text(f"[DEFAULT]\ntransport_url = {transport_url}\n[database]\nconnection = {url(cell)}\n")
            deployment.add(f"conductor-{cell}", "conductor", "--instance", str(number)).more("--config-file", str(file))
        create_tables(config, url, cells)
        try:
            yield deployment
        finally:
            end(process for process in deployment.processes.values() if process.is_started)


def start(processes: Iterable[Process], within: float = 120.0) -> None:
    """Start those of the processes that do not run yet, and wait until they are ready."""
    new = [process for process in processes if not process.is_started]
    for process in new:
        process.start()
    for process in new:
        process.says("ready: ", within)


def list_compute_services(target: Target) -> list[dict[str, Any]]:
    """Return the compute services of all hosts, as the API shows them."""
    return list(target.compute().call("GET", "/os-services?binary=nova-compute")["services"])


def log(text: str) -> None:
    """Print a line of progress."""
    print(time.strftime("%T"), text, file=sys.stderr, flush=True)
