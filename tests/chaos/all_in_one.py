"""The cloud of `kilonova up` as a deployment whose one process, `cloud`, can be killed and started like any other."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from kilonova.conf.database_urls import CELL0_FILE, FILES
from tests.deploy.deployment import Deployment, Ports
from tests.support.cloud_process import NETWORKS, CloudProcess
from tests.support.compute_client import ComputeClient
from tests.support.processes import Process, assert_no_thread_crashed, end

HOSTS = 4


@dataclass
class AllInOneDeployment(Deployment):
    """An all-in-one cloud as a `Deployment`. It keeps its port across restarts, so clients keep working."""

    @property
    def guest_files(self) -> list[Path]:
        return [self.directory / "state/guests.db"]

    def login(self, user: str, project: str) -> ComputeClient:
        assert user == project
        return CloudProcess(self.directory / "state").login(user, "2.1")


@contextmanager
def one_process(directory: Path, config: str = "", hosts: int = HOSTS) -> Iterator[Deployment]:
    """A new cloud, ready; gone afterwards. config: lines of its kilonova.conf."""
    state, file, ports = directory / "state", directory / "kilonova.conf", Ports.free()
    file.write_text(config)
    made = AllInOneDeployment(
        directory, ports, file, lambda name: f"sqlite:///{state}/databases/{name}.db", (*FILES.values(), CELL0_FILE)
    )
    words = ["up", "--state-dir", str(state), "--port", str(ports.compute), "--hosts", str(hosts)]
    words += [*NETWORKS, "--config-file", str(file)]
    made.processes["cloud"] = Process("cloud", words, directory)
    try:
        made.processes["cloud"].start()
        made.processes["cloud"].says("ready")
        yield made
    finally:
        end(made.processes.values())
    assert_no_thread_crashed(directory)
