"""Runs OpenStack's Nova with fake hypervisors, and the services that it needs, for comparison.

It has the process counts of `benchmarks.region`: two uWSGI workers for each API, two conductors, two schedulers, and
four compute services of ten nodes. It uses the servers of KILONOVA_TEST_MARIADB and KILONOVA_TEST_RABBITMQ. Its
Keystone, Glance and Neutron can serve a Kilonova at the same time.
"""

from __future__ import annotations

import shutil
import subprocess
import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from benchmarks.cloud import wait_until
from benchmarks.neighbours import Neighbours
from benchmarks.region import AGENTS, HOSTS, count_usable_hosts, with_driver
from benchmarks.target import Api, RequestFailed, Target, issue_token, log_in
from tests.deploy.temporary_databases import databases
from tests.rabbitmq import free_ports, virtual_host
from tests.support.processes import ROOT, Process, end

VENV = ROOT / ".venv-bench-nova"
_HERE = Path(__file__).parent
_DATABASES = ("keystone", "placement", "glance", "neutron", "api", "cell0", "cell1")
_PASSWORD = "benchmark"
_APIS = {
    "keystone": ("identity", "/v3", "keystone.wsgi.api"),
    "placement": ("placement", "", "placement.wsgi.api"),
    "glance": ("image", "", "glance.wsgi.api"),
    "neutron": ("network", "", "neutron_api"),
    "nova": ("compute", "/v2.1", "nova.wsgi.osapi_compute"),
}
"""Each API's service type, path and WSGI module."""
_NEIGHBOURS = ("keystone", "glance", "neutron")
_DRIVERS = ROOT / "tests/openstack/setup/drivers"
_CREDENTIALS = f"""auth_type = password
auth_url = {{keystone_url}}
username = admin
password = {_PASSWORD}
project_name = admin
user_domain_id = default
project_domain_id = default"""


class Nova:
    """A deployment of Nova and its neighbours."""

    def __init__(self, directory: Path, url: Callable[[str], str], transport_url: str) -> None:
        self._directory, self._url, self._transport_url = directory, url, transport_url
        self._ports = dict(zip(("memcached", *_APIS), free_ports(len(_APIS) + 1), strict=True))
        self._urls = {name: f"http://127.0.0.1:{self._ports[name]}{path}" for name, (_, path, _) in _APIS.items()}
        self._login = {"OS_AUTH_URL": self._urls["keystone"], "OS_PASSWORD": _PASSWORD}
        self._login |= {"OS_USERNAME": "admin", "OS_PROJECT_NAME": "admin"}
        address = ["-l", "127.0.0.1", "-p", str(self._ports["memcached"])]
        self._cache = Process("memcached", ["-u", "nobody", *address], directory, ["memcached"])
        for name in ("etc", "log", "state"):
            (directory / name).mkdir(parents=True)
        shutil.copy(VENV / "etc/nova/api-paste.ini", directory / "etc")
        shutil.copy(_HERE / "fake_nodes.py", next(VENV.glob("lib/*/site-packages/nova/virt")))  # Nova looks only there
        plugin = directory / "fake_mechanism-1.dist-info"  # ML2 finds drivers only through entry points
        plugin.mkdir()
        (plugin / "METADATA").write_text("Metadata-Version: 2.1\nName: fake-mechanism\nVersion: 1\n")
        (plugin / "entry_points.txt").write_text("[neutron.ml2.mechanism_drivers]\nfake = fake_mechanism:Driver\n")

    def _create_tables(self) -> None:
        """Create the tables of all services, and the administrator."""
        owner = ("--keystone-user", "root", "--keystone-group", "root")
        urls = [f"--bootstrap-{interface}-url={self._urls['keystone']}" for interface in ("public", "internal")]
        for words in (
            ("keystone-manage", "db_sync"),
            ("keystone-manage", "fernet_setup", *owner),
            ("keystone-manage", "credential_setup", *owner),
            ("keystone-manage", "bootstrap", f"--bootstrap-password={_PASSWORD}", *urls),
            ("placement-manage", "db", "sync"),
            ("glance-manage", "db_sync"),
            ("neutron-db-manage", "upgrade", "heads"),
            ("nova-manage", "api_db", "sync"),
            ("nova-manage", "cell_v2", "map_cell0", "--database_connection", self._url("cell0")),
            ("nova-manage", "db", "sync"),
            ("nova-manage", "cell_v2", "create_cell", "--name=cell1"),
        ):
            self._run(*words)

    @contextmanager
    def run(self) -> Iterator[tuple[Target, Neighbours]]:
        """Run all services during the block. The target's processes are those of Nova and Placement."""
        self._configure()
        apis = [self._build_api(name) for name in _APIS]
        services = [self._build_service(name, name) for name in ("nova-conductor", "nova-scheduler")]
        computes = [self._build_compute(f"fake{number}") for number in range(AGENTS)]
        shared = [self._cache, *(api for api in apis if api.name in _NEIGHBOURS)]
        own = [process for process in (*apis, *services, *computes) if process not in shared]
        try:
            self._start(self._cache)
            self._create_tables()
            self._start(apis[0])
            self._wait_for("keystone")
            self._create_catalog()
            self._start(apis[1])
            self._wait_for("placement")
            self._start(*apis[2:], *services, *computes)
            for name in _APIS:
                self._wait_for(name)
            target = log_in("Nova", self._login, [process.pid for process in own])
            wait_until(lambda: self._has_all_hosts(target), shortest=1.0)
            logs = {name: self._get_request_log(name) for name in _NEIGHBOURS}
            roots = tuple(process.pid for process in shared)
            yield target, Neighbours(roots, logs, self._login, self._format("kilonova.conf"))
        finally:
            for group in (
                computes,
                [*services, *apis, self._cache],
            ):  # compute services need the conductors until they end
                end(process for process in group if process.is_started)

    def _get_request_log(self, name: str) -> Path:
        return self._directory / "log" / f"{name}.requests"

    def _get_file(self, program: str) -> Path:
        service = program.partition("-")[0]
        return self._directory / "etc" / ("glance-api.conf" if service == "glance" else f"{service}.conf")

    def _configure(self) -> None:
        for file in map(self._get_file, _APIS):
            file.write_text(self._format("shared.conf") + self._format(file.name))

    def _format(self, template: str) -> str:
        values = {f"{name}_database": self._url(name) for name in _DATABASES}
        values |= {f"{name}_url": url for name, url in self._urls.items()}
        values |= {"directory": str(self._directory), "venv": str(VENV), "transport_url": self._transport_url}
        values |= {"memcached_port": str(self._ports["memcached"]), "credentials": _CREDENTIALS.format_map(values)}
        return (_HERE / "conf" / template).read_text().format_map(values)

    def _run(self, program: str, *words: str) -> None:
        command = [str(VENV / "bin" / program), "--config-file", str(self._get_file(program)), *words]
        done = subprocess.run(command, capture_output=True, text=True)
        if done.returncode:
            logged = "".join(file.read_text() for file in self._directory.glob(f"log/{program}*"))
            raise RuntimeError(f"{program} {words[0]} has failed: {(done.stdout + done.stderr + logged)[-2000:]}")

    def _build_api(self, name: str) -> Process:
        words = ["--master", "--processes=2", "--enable-threads", "--lazy-apps", "--need-app", "--die-on-term"]
        words += ["--thunder-lock", "--buffer-size=65535", "--set=start-time=0"]
        words += [f"--req-logger=file:{self._get_request_log(name)}", "--log-format=%(method) %(uri)"]
        words += [f"--http-socket=127.0.0.1:{self._ports[name]}", "--add-header=Connection: close"]
        words += [f"--pythonpath={path}" for path in (_HERE, _DRIVERS, self._directory)]
        words += [f"--module={_APIS[name][2]}:application"]
        return Process(name, words, self._directory, [str(VENV / "bin/uwsgi")])

    def _build_service(self, name: str, program: str) -> Process:
        words = ["--config-file", str(self._get_file(program))]
        return Process(name, words, self._directory, [str(VENV / "bin" / program)])

    def _build_compute(self, host: str) -> Process:
        state = self._directory / "state" / host
        state.mkdir(exist_ok=True)
        (state / "compute_id").write_text(str(uuid.uuid5(uuid.NAMESPACE_DNS, f"{host}-0")))
        (state / "host.conf").write_text(f"[DEFAULT]\nhost = {host}\nstate_path = {state}\n")
        process = self._build_service(host, "nova-compute")
        process.more("--config-file", str(state / "host.conf"))
        return process

    def _start(self, *processes: Process) -> None:
        environment = {f"OS_{name.upper()}_CONFIG_DIR": str(self._directory / "etc") for name in _APIS}
        for process in processes:
            process.start(**environment, OS_NEUTRON_CONFIG_FILES="neutron.conf")

    def _wait_for(self, name: str) -> None:
        def responds() -> bool:
            with suppress(OSError):
                return Api(self._urls[name]).send("GET", "/")[0] < 500
            return False

        wait_until(responds, shortest=0.5)

    def _create_catalog(self) -> None:
        """Register the services, and let the administrator be their service user."""
        token, details = issue_token(self._urls["keystone"], self._login)
        keystone = Api(self._urls["keystone"], token)
        role = keystone.call("GET", "/roles?name=service")["roles"][0]["id"]
        keystone.call("PUT", f"/projects/{details['project']['id']}/users/{details['user']['id']}/roles/{role}")
        for name in _APIS.keys() - {"keystone"}:
            body = {"service": {"name": name, "type": _APIS[name][0]}}
            service = keystone.call("POST", "/services", body)["service"]["id"]
            endpoint = {"service_id": service, "interface": "public", "url": self._urls[name]}
            keystone.call("POST", "/endpoints", {"endpoint": endpoint})

    def _has_all_hosts(self, target: Target) -> bool:
        """Map the hosts to their cell, and return whether all are up and can take servers."""
        with suppress(RequestFailed):
            if count_usable_hosts(target) == AGENTS * HOSTS:
                self._run("nova-manage", "cell_v2", "discover_hosts")
                hosts = target.compute().call("GET", "/os-hypervisors")["hypervisors"]
                return sum(host["state"] == "up" for host in hosts) == AGENTS * HOSTS
        return False


@contextmanager
def run_nova(directory: Path, driver: str) -> Iterator[tuple[Target, Neighbours]]:
    """Run a new deployment during the block. driver: SQLAlchemy's name of the database driver."""
    with (
        virtual_host() as transport_url,
        databases("mariadb", _DATABASES, "CHARACTER SET utf8mb3") as url,
        Nova(directory, lambda name: with_driver(url(name), driver), transport_url).run() as started,
    ):
        yield started
