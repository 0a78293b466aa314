"""Kilonova on the test cloud's MariaDB and RabbitMQ, with processes that each seed starts anew."""

import json
import multiprocessing
import os
import shutil
import sys

from kilonova.cmd.main import main
from kilonova.takeover import records
from tests.openstack.access import ETC, wait_long
from tests.takeover.aging import simulated_hosts
from tests.takeover.aging.old_cloud import Database
from tests.takeover.aging.seed_run import run_in_process
from tests.takeover.deployment import CONTROLLER, SPARE_PORTS, Kilonova, get_url

NAME = "aged"
CELLS = ("api", "cell0", "cell1")
URLS = (f"http://controller:{SPARE_PORTS[0]}/v2.1", f"http://controller:{SPARE_PORTS[1]}")
_STATE = ETC.parent / "state" / NAME
_HEARTBEATS = "[DEFAULT]\nreport_interval = 1\nservice_down_time = 600\n"
_OPTIONS = f"""{_HEARTBEATS}state_path = {_STATE}
compute_driver = {simulated_hosts.__name__}:create_driver
[cache]
enabled = false
[api]
metadata_cache_expiration = 0
"""
_SERVICES = ("compute_api", "metadata", "conductor", "scheduler", "agent")


def _serve(log, words):
    with log.open("a") as file:
        for stream in (1, 2):
            os.dup2(file.fileno(), stream)
    sys.exit(main(words))


class RealKilonova:
    """Its processes are forks of one that has imported their modules, which saves seconds for each."""

    def __init__(self, mariadb):
        self._mariadb, self._processes = mariadb, {}
        self._context = multiprocessing.get_context("forkserver")
        self._context.set_forkserver_preload([__name__, *(f"kilonova.wiring.{name}" for name in _SERVICES)])
        self.file, self.nova_file = Kilonova(NAME).register_cells().file, ETC / f"{NAME}-from.conf"
        self.file.write_text(self.file.read_text() + _OPTIONS)
        self.nova_file.write_text((ETC / "nova.conf").read_text() + _HEARTBEATS)
        self.databases = {cell: Database(get_url(f"{NAME}_{cell}")) for cell in CELLS}
        mariadb.save(*(f"{NAME}_{cell}" for cell in CELLS))

    def reset(self):
        """Empty the databases and the hosts."""
        self._mariadb.restore(*(f"{NAME}_{cell}" for cell in CELLS))
        shutil.rmtree(_STATE, ignore_errors=True)
        _STATE.mkdir()

    def run_import(self, action, *options):
        return run_in_process(main, "import", action, "--config-file", self.nova_file, "--into", self.file, *options)

    def forget_differences(self):
        """Let the last pass go on after a comparison that has failed."""
        api, key = self.databases["api"], {"name": records.COMPARISON}
        summary = json.loads(api.select(records.facts.name, **key)[0]["value"])
        api.update(records.facts.name, key, value=json.dumps(summary | {"unexplained": 0}))

    def export(self, nova_file):
        return run_in_process(main, "export", "nova", "--config-file", self.file, "--into", nova_file)

    def start_apis(self):
        for name, port in zip(("api", "metadata"), SPARE_PORTS, strict=True):
            self._start(name, "--host", CONTROLLER, "--port", str(port))
        self._await_ready()

    def start_workers(self, nodes):
        """Start the other services, with an agent for some of Nova's nodes, and finish the takeover."""
        simulated_hosts.write(_STATE, nodes, self.databases["cell1"])
        for name in ("conductor", "scheduler", "agent"):
            self._start(name)
        self._await_ready()
        adopted = "SELECT host FROM services WHERE agent IS NOT NULL"
        hosts = {node["host"] for node in nodes}
        wait_long(lambda: hosts <= {row["host"] for row in self.databases["cell1"].sql(adopted)}, seconds=60)
        assert main(["import", "finish", "--without-hosts", "--config-file", str(self.file)]) == 0

    def await_workflows(self):
        running = "SELECT * FROM workflows WHERE state IN ('running', 'undoing')"
        wait_long(lambda: not self.databases["cell1"].sql(running), seconds=60, interval=0.1)

    def stop(self):
        """Kill the processes, because a graceful stop can take ten seconds."""
        while self._processes:
            _, process = self._processes.popitem()
            process.kill()
            process.join()

    def list_errors(self):
        """Return the last line of each traceback in the logs."""
        blocks = [part for log in sorted(_STATE.glob("*.log")) for part in log.read_text().split("Traceback (most")[1:]]
        return [next((line for line in block.splitlines()[1:] if line[:1].strip()), "") for block in blocks]

    def _start(self, name, *options):
        log = _STATE / f"{name}.log"
        log.touch()
        words = [name, *options, "--config-file", str(self.file)]
        self._processes[name] = self._context.Process(target=_serve, args=(log, words))
        self._processes[name].start()

    def _await_ready(self):
        def is_ready(name):
            text = (_STATE / f"{name}.log").read_text()
            assert self._processes[name].is_alive(), f"the {name} has ended: {text[-2000:]}"
            return "ready: kilonova" in text

        wait_long(lambda: all(map(is_ready, self._processes)), seconds=120, interval=0.1)
