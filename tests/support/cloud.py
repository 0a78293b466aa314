"""The test cloud: that of `kilonova up`, in the test's process."""

from __future__ import annotations

import logging
import os
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, nullcontext
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any, ClassVar
from unittest import mock

import pytest

from kilonova.all_in_one import up_process
from kilonova.all_in_one.process_wide_objects import SharedResources
from kilonova.clients.rest import Transport
from kilonova.cmd.support import state_dir
from kilonova.cmd.support.client_files import write_client_files
from kilonova.conf.all_in_one import AllInOneSettings, Secrets
from kilonova.conf.load import load
from kilonova.core.concurrency import run_token
from kilonova.http.client_address import IN_PROCESS
from kilonova.http.server.server import HttpServer
from kilonova.http.server.settings import ServerSettings
from kilonova.http.transport import SocketTransport, WsgiTransport
from kilonova.wiring.process_components import Cloud
from tests.databases import CloudDatabases
from tests.support import fake_port, waiting
from tests.support.compute_client import BASE, PASSWORD, ComputeClient, login
from tests.support.resources import NETWORK, PLACEMENT, VOLUME
from tests.support.waiting import is_stepping

SECRETS = Secrets(PASSWORD, PASSWORD, PASSWORD, "service-secret")


def _flush_log() -> None:
    for handler in logging.getLogger().handlers:
        handler.flush()


@dataclass(frozen=True)
class RunningCloud:
    """A running test cloud, its state directory, and clients for the users `admin` and `demo` (a member)."""

    cloud: Cloud
    directory: Path
    transport: Transport
    admin: ComputeClient
    demo: ComputeClient

    settle, advance, run = map(staticmethod, (waiting.settle, waiting.advance, waiting.run))

    def log(self, request_id: str = "") -> list[str]:
        """Lines of the log so far, those of one request when it is named."""
        _flush_log()
        lines = (self.directory / "kilonova.log").read_text().splitlines()
        return [line for line in lines if request_id in line]

    def provider(self, host: str) -> str:
        """The uuid of a host's resource provider."""
        found = self.placement(f"/resource_providers?name={host}")["resource_providers"]
        return str(found[0]["uuid"])

    def placement(self, path: str) -> Any:
        """Send a GET to Placement as the administrator and return the response body."""
        return self.admin.get(path, service=PLACEMENT, OpenStack_API_Version="placement 1.36")

    def allocations(self, consumer: str) -> dict[str, Any]:
        """Return a consumer's allocations, by resource provider."""
        return self.placement(f"/allocations/{consumer}")["allocations"]

    def used(self) -> dict[str, int]:
        """Return the total usage of all providers, by resource class."""
        sums: dict[str, int] = {}
        for provider in self.placement("/resource_providers")["resource_providers"]:
            for name, amount in self.placement(f"/resource_providers/{provider['uuid']}/usages")["usages"].items():
                sums[name] = sums.get(name, 0) + amount
        return {name: amount for name, amount in sums.items() if amount}

    def left(self) -> dict[str, list[str]]:
        """Return the resources that servers could leak: their ports, volumes, and usage in Placement."""
        ports = self.admin.get("/ports", service=NETWORK)["ports"]
        volumes = self.admin.get("/volumes/detail?all_tenants=1", service=VOLUME)["volumes"]
        return {
            "ports": [port["id"] for port in ports if port["device_owner"].startswith("compute:")],
            "volumes": [volume["id"] for volume in volumes],
            "usage": sorted(self.used()),
        }


NO_LEFTOVERS: dict[str, list[str]] = {"ports": [], "volumes": [], "usage": []}


def settings(directory: Path, *, hosts: int = 2, port: int = 8774, config: str = "") -> AllInOneSettings:
    """Return all-in-one settings like those of `kilonova up`. config: the text of a kilonova.conf."""
    directory.mkdir(exist_ok=True)
    files: tuple[Path, ...] = ()
    if config:
        (directory / "kilonova.conf").write_text(config)
        files = (directory / "kilonova.conf",)
    return AllInOneSettings(
        host="127.0.0.1",
        port=port,
        state_dir=directory,
        hosts=hosts,
        private_cidr="127.100.0.0/16",
        public_cidr="127.200.0.0/24",
        secrets=SECRETS,
        config_files=files,
    )


@contextmanager
def start_cloud(
    directory: Path, cloud_databases: CloudDatabases | None = None, *, config: str = "", listen: bool = False, **changes
) -> Iterator[RunningCloud]:
    """Run the cloud of `kilonova up` during the block: stepped or with threads, as the test is.

    cloud_databases: by default SQLite files in the directory. They are emptied unless the directory exists.
    listen: serve a port, which commands find through the state directory. In a stepped test it is no real one.
    changes: other values for its AllInOneSettings.
    """
    with ExitStack() as stack:
        if cloud_databases is not None:
            stack.enter_context(cloud_databases.held())
            config = cloud_databases.config + config
            if not directory.exists():
                cloud_databases.empty()
        if listen:
            changes.setdefault("port", fake_port.choose_port())
            held = stack.enter_context(state_dir.acquire(directory))
        chosen = replace(settings(directory, config=config), **changes)
        with nullcontext() if "policy" in config else mock.patch.object(up_process, "SharedResources", _Resources):
            cloud = up_process.all_in_one(chosen)
        if cloud.only_files and not is_stepping() and not run_token.is_enabled():
            run_token.enable_if_gil()
            stack.callback(run_token.disable)
        stack.callback(_flush_log)  # as the exit of a process does
        stack.callback(cloud.stop)
        cloud.start(listen=listen and not is_stepping())
        transport = WsgiTransport(cloud.app)
        if listen:
            if is_stepping():
                stack.enter_context(fake_port.serve(create_remote_transport(cloud, "127.0.0.1"), chosen.port))
            write_client_files(directory, cloud.base_url, SECRETS, None, chosen.project, chosen.region)
            held.write("secrets.json", asdict(SECRETS))
            held.write("process.json", {"pid": os.getpid(), "url": cloud.base_url})
            transport = Redirected(SocketTransport(), cloud.base_url)
        yield RunningCloud(cloud, directory, transport, *(login(transport, name, name) for name in ("admin", "demo")))


def cloud_fixture(*, scope: str = "module", each_database: bool = False, **options: Any) -> Any:
    """Return a fixture that provides `start_cloud(…, **options)`. each_database: use the fixture `cloud_databases`."""

    def on_each_database(tmp_path_factory, cloud_databases):
        with start_cloud(tmp_path_factory.mktemp("cloud") / "state", cloud_databases, **options) as cloud:
            yield cloud

    def on_sqlite(tmp_path_factory):
        yield from on_each_database(tmp_path_factory, None)

    return pytest.fixture(on_each_database if each_database else on_sqlite, scope=scope)


class _Resources(SharedResources):
    """Loads the default policies once per process, because that is half of a cloud's start."""

    _policies: ClassVar[dict[str, Any]] = {}

    def __init__(self, conf: Any, *others: Any) -> None:
        super().__init__(conf, *others)
        if not any(path for file in conf.config_file for path in Path(file).parent.glob("*policy*")):
            if not self._policies:
                defaults = SharedResources(load(), load(application="placement"), None)
                names = "compute_policy", "placement_policy", "scheduler_policy"
                self._policies.update({name: getattr(defaults, name) for name in names})
            vars(self).update(self._policies)


@dataclass(frozen=True)
class Redirected:
    """A transport that sends the requests of a ComputeClient to the cloud at `url`."""

    transport: Transport
    url: str

    def send(self, method: str, url: str, headers: Any, body: Any) -> Any:
        return self.transport.send(method, url.replace(BASE, self.url), headers, body)


def create_remote_transport(cloud: Cloud, address: str = "192.0.2.1") -> WsgiTransport:
    """Return a transport whose requests appear to come from another machine, not from this process."""

    def app(environ: dict[str, Any], start_response: Any) -> Iterable[bytes]:
        del environ[IN_PROCESS]
        return cloud.app(environ | {"REMOTE_ADDR": address}, start_response)

    return WsgiTransport(app)


def create_http_server(cloud: Cloud, settings: ServerSettings | None = None) -> HttpServer:
    """Return an unstarted HTTP server for a cloud that does not listen itself."""
    host, port = cloud.base_url.removeprefix("http://").split(":")
    return HttpServer(cloud.app, host, int(port), settings or ServerSettings(), mounted=cloud.mounted)


def find_files_containing(state: Path, word: str) -> list[str]:
    """Names of the files below a state directory that hold a word."""
    files = [path for path in state.rglob("*") if path.is_file() and not path.is_symlink()]
    return sorted(path.relative_to(state).as_posix() for path in files if word.encode() in path.read_bytes())
