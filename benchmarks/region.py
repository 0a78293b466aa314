"""Runs Kilonova with one process per service, to benchmark it against a peer with the same layout.

It has two processes for Compute and two for Placement behind one port each (gunicorn), two conductors, two schedulers,
four agents of ten hosts, and the embedded services or a peer's neighbours. It uses the servers of
KILONOVA_TEST_MARIADB and KILONOVA_TEST_RABBITMQ, and deletes at the end what it has created there.

`python -m benchmarks.region DIRECTORY` writes `openrc` and `run/*.pid` there, and runs until Ctrl-C.
"""

from __future__ import annotations

import argparse
import signal
import sys
import threading
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

from benchmarks.cloud import wait_until
from benchmarks.neighbours import Neighbours
from benchmarks.target import Api, Target, log_in, read_openrc
from tests.deploy.deployment import DATABASES, Deployment, Ports, configuration, create_tables
from tests.deploy.temporary_databases import databases
from tests.rabbitmq import virtual_host
from tests.support.compute_client import PASSWORD
from tests.support.processes import Process, end

AGENTS, HOSTS, TWICE = 4, 10, ("conductor", "scheduler")
_OPENRC = """
export OS_AUTH_URL=http://127.0.0.1:{port}/identity OS_USERNAME=admin OS_PASSWORD={password} OS_PROJECT_NAME=admin
export OS_USER_DOMAIN_ID=default OS_PROJECT_DOMAIN_ID=default
"""


def build_gunicorn(deployment: Deployment, service: str, port: int, threads: int) -> Process:
    """Return a gunicorn process, not yet started, that serves a service with two workers on one port."""
    words = ["--bind", f"127.0.0.1:{port}", "--workers", "2", "--threads", str(threads), "--keep-alive", "60"]
    command = [sys.executable, "-m", "gunicorn"]
    return Process(service, [*words, f"kilonova.wsgi.{service}:application"], deployment.directory, command)


def start(deployment: Deployment, threads: int, *, embedded: bool = True) -> None:
    """Add all services and agents to a deployment, start them, and wait until they are ready."""
    served = [
        build_gunicorn(deployment, "placement", deployment.ports.placement, threads),
        build_gunicorn(deployment, "compute", deployment.ports.compute, threads),
    ]
    if embedded:
        deployment.add("embedded", "embedded")
    for number in (1, 2):
        for service in TWICE:
            deployment.add(f"{service}-{number}", service, "--instance", str(number))
    for number in range(1, AGENTS + 1):
        deployment.agent(number, hosts=HOSTS)
    reporting = list(deployment.processes.values())
    deployment.processes |= {process.name: process for process in served}
    for process in deployment.processes.values():
        process.start(KILONOVA_CONFIG=str(deployment.config))
    for process in reporting:
        process.says("ready: ")


def with_driver(url: str, driver: str) -> str:
    """Return a MariaDB URL with another driver, such as `mysqldb`."""
    return f"mysql+{driver}://{url.partition('://')[2]}"


def log_in_to(deployment: Deployment, processes: Iterable[Process]) -> Target:
    """Write a deployment's `openrc`, and log in with it."""
    openrc = deployment.directory / "openrc"
    openrc.write_text(_OPENRC.format(port=deployment.ports.embedded, password=PASSWORD))
    return log_in("Distributed", read_openrc(openrc), [process.pid for process in processes])


def count_usable_hosts(target: Target) -> int:
    """Return the number of hosts that have an inventory in Placement."""
    placement = Api(target.urls["placement"], target.token, "placement 1.39")
    return len(placement.call("GET", "/resource_providers?resources=VCPU:1")["resource_providers"])


@contextmanager
def run_region(
    directory: Path, driver: str, threads: int = 8, neighbours: Neighbours | None = None
) -> Iterator[Target]:
    """Run the deployment during the block.

    driver: SQLAlchemy's name of the database driver.
    neighbours: the services to use in place of the embedded ones. Their catalog may name another cloud's APIs.
    """
    (directory / "run").mkdir(parents=True)
    with virtual_host() as transport_url, databases("mariadb", DATABASES) as plain_url:

        def url(name: str) -> str:
            return with_driver(plain_url(name), driver)

        ports = Ports.free()
        config = configuration(directory, ports, url, transport_url, pool="")
        urls = {"compute": f"http://127.0.0.1:{ports.compute}/v2.1"}
        urls["placement"] = f"http://127.0.0.1:{ports.placement}/placement"
        if neighbours is not None:
            with config.open("a") as file:
                file.write(f"{neighbours.options}[placement]\nendpoint_override = {urls['placement']}\n")
        create_tables(config, url, {"cell1": transport_url})
        deployment = Deployment(directory, ports, config, url, DATABASES)
        try:
            start(deployment, threads, embedded=neighbours is None)
            for process in deployment.processes.values():
                (directory / "run" / f"{process.name}.pid").write_text(f"{process.pid}\n")
            if neighbours is None:
                target = log_in_to(deployment, deployment.processes.values())
            else:
                pids = [process.pid for process in deployment.processes.values()]
                target = log_in("Kilonova", neighbours.login, pids, urls)
            wait_until(lambda: count_usable_hosts(target) == AGENTS * HOSTS, shortest=0.5)
            yield target
        finally:
            end(process for process in deployment.processes.values() if process.is_started)


def main() -> None:
    """Run the deployment until SIGINT or SIGTERM."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("directory", type=Path, help="a new directory")
    parser.add_argument("--threads", type=int, default=8, help="threads per HTTP worker (default %(default)s)")
    parser.add_argument("--driver", default="pymysql", help="MariaDB driver, such as mysqldb (default %(default)s)")
    args = parser.parse_args()
    stopped = threading.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: stopped.set())
    with run_region(args.directory, args.driver, args.threads):
        print(f"ready: {args.directory / 'openrc'}", flush=True)
        stopped.wait()


if __name__ == "__main__":
    main()
