"""A cloud in this process that listens on a socket, for tests of faults, recordings and the request log."""

from __future__ import annotations

import os
import socket
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

from kilonova.all_in_one.up_process import all_in_one
from kilonova.cmd.main import main
from kilonova.cmd.support import state_dir
from kilonova.cmd.support.client_files import write_client_files
from kilonova.http.transport import SocketTransport
from tests.http.compute.cloud import BASE, login
from tests.scenario.running_cloud import SECRETS, RunningCloud, settings

LAB = "/lab"


class _ToCloud(SocketTransport):
    def __init__(self, base_url: str) -> None:
        super().__init__()
        self._base_url = base_url

    def send(self, method: str, url: str, headers: Mapping[str, str], body: Any) -> tuple[int, dict[str, str], bytes]:
        return super().send(method, url.replace(BASE, self._base_url), headers, body)


@contextmanager
def start_listening_cloud(directory: Path, config: str = "", **changes: Any) -> Iterator[RunningCloud]:
    """Run a two-host cloud on a real socket, with a state directory through which commands can find it.

    changes: other values for its AllInOneSettings.
    """
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    with state_dir.acquire(directory) as held:
        cloud = all_in_one(replace(settings(directory, port=port, config=config), **changes))
        try:
            cloud.start()
            write_client_files(directory, cloud.base_url, SECRETS)
            held.write("secrets.json", asdict(SECRETS))
            held.write("process.json", {"pid": os.getpid(), "url": cloud.base_url})
            transport = _ToCloud(cloud.base_url)
            yield RunningCloud(
                cloud, directory, transport, *(login(transport, name, name) for name in ("admin", "demo"))
            )
        finally:
            cloud.stop()


def add_fault(cloud: RunningCloud, kind: str, **parameters: Any) -> int:
    """Set a fault; returns its id."""
    body = {"fault": {"kind": kind, **parameters}}
    return int(cloud.admin.ok("POST", "/faults", body, service=LAB, status=201)["fault"]["id"])


def clear_faults(cloud: RunningCloud) -> None:
    cloud.admin.ok("DELETE", "/faults", service=LAB, status=204)


def command(cloud: RunningCloud, *words: object) -> int:
    """Run `kilonova` on the cloud; returns the exit code."""
    return main([*map(str, words), "--state-dir", str(cloud.directory)])
