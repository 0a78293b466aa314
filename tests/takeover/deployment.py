"""The steps of docs/deploy/migrating-from-nova.md, on the controller of a cloud with real Nova."""

import json
import os
import subprocess
import sys
from pathlib import Path

from tests.openstack.access import ETC, control

ROOT = Path(__file__).parents[2]
KILONOVA = ("env", f"PYTHONPATH={ROOT}", str(Path(sys.executable).with_name("kilonova")))
ON_HOSTS = (*KILONOVA[:-1], str(ROOT / ".venv-system/bin/kilonova"))
CONTROLLER = "198.51.100.10"
NOVA_PORTS, SPARE_PORTS = (8774, 8775), (18774, 18775)


def get_url(database):
    return f"mysql+pymysql://openstack:{os.environ['OS_PASSWORD']}@controller/{database}"


def get_broker():
    return f"rabbit://kilonova:{os.environ['OS_PASSWORD']}@controller:5672/kilonova"


def sql(statement):
    return [line.split("\t") for line in control("sql", "-N", "-e", statement).splitlines()]


def run(*words, host=None, code=0):
    """Run a command of Kilonova, and return what it prints: standard output, and after a failure also the errors."""
    command = [*([ROOT / "tests/openstack/cloud", "on", host, *ON_HOSTS] if host else KILONOVA), *map(str, words)]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=1800)
    assert done.returncode == code, f"{words} ended with {done.returncode}:\n{done.stdout}{done.stderr}"
    return done.stdout if done.stdout or not code else done.stderr


def checksum_databases(*names):
    """Return a checksum of each table of some databases."""
    listed = ", ".join(f"'{name}'" for name in names)
    tables = sql(f"SELECT table_schema, table_name FROM information_schema.tables WHERE table_schema IN ({listed})")
    return dict(sql(f"CHECKSUM TABLE {', '.join(f'{schema}.`{table}`' for schema, table in tables)}"))


class Kilonova:
    """Files that are Nova's with the URLs of new databases. placement: Kilonova also replaces Placement."""

    def __init__(self, name, *, placement=False):
        self.name, self.placement, self._running = name, placement, set()
        self.file, self.placement_file = ETC / f"{name}.conf", ETC / f"{name}-placement.conf"
        for database in ("api", "cell0", "cell1", "cell1_cell0", "cell1_cell2", "placement"):
            sql(f"DROP DATABASE IF EXISTS {name}_{database}")
        self._write(self.file, "nova.conf", api_database="api", database="cell1")
        self._write(self.placement_file, "placement.conf", placement_database="placement", database="cell1")

    def register_cells(self):
        """Make the databases, tables and cells that the first pass would make, with another name for cell0's."""
        for database in ("api", "cell0", "cell1"):
            sql(f"CREATE DATABASE {self.name}_{database}")
        cell0 = ("cell", "map_cell0", "--database_connection", get_url(f"{self.name}_cell0"))
        for words in (("db", "sync"), cell0, ("cell", "create_cell", "--name", "cell1"), ("db", "sync")):
            run(*words, "--config-file", self.file)
        return self

    def _write(self, path, original, **databases):
        lines = [(ETC / original).read_text(), "[DEFAULT]", f"transport_url = {get_broker()}"]
        if "api_database" in databases:
            lines.append(f"password_keys = {(ETC / 'key').read_text()}")
        for group, database in databases.items():
            lines += [f"[{group}]", f"connection = {get_url(f'{self.name}_{database}')}"]
        path.write_text("\n".join([*lines, ""]))

    def copy(self, *options, code=0):
        """Run `kilonova import nova`, and return its report."""
        both = ("--placement", ETC / "placement.conf", self.placement_file)
        files = ("--config-file", ETC / "nova.conf", "--into", self.file, *(both if self.placement else ()))
        return json.loads(run("import", "nova", *files, "-f", "json", *options, code=code))

    def compare(self, *options, code=0):
        """Run `kilonova import compare`, and return its result."""
        urls = [(f"http://controller:{a}/v2.1", f"http://controller:{b}") for a, b in (NOVA_PORTS, SPARE_PORTS)]
        files = ("--config-file", ETC / "nova.conf", "--into", self.file)
        spare = ("--kilonova", *urls[1]) if "api" in self._running else ()
        words = (*files, "--nova", *urls[0], *spare, "-f", "json", *options)
        return json.loads(run("import", "compare", *words, code=code))

    def export(self, nova, *options, code=0):
        """Run `kilonova export nova` into the databases of etc/NOVA.conf, and return its report."""
        both = ("--placement", self.placement_file, ETC / f"{nova}-placement.conf")
        files = ("--config-file", self.file, "--into", ETC / f"{nova}.conf", *(both if self.placement else ()))
        return json.loads(run("export", "nova", *files, "-f", "json", *options, code=code))

    def start(self, **processes):
        """Start processes, each given by a machine and its words, and wait until they are ready."""
        for name, (machine, *words) in processes.items():
            program = KILONOVA if machine == "controller" else ON_HOSTS
            control("call", "start", f"kn-{name}", machine, *program, *map(str, words))
            self._running.add(name)
        for name in processes:
            control("call", "await_ready", f"kn-{name}")

    def start_apis(self, ports):
        self.start(**{
            name: ("controller", name, "--host", CONTROLLER, "--port", port, "--config-file", self.file)
            for name, port in zip(("api", "metadata"), ports, strict=True)
        })  # fmt: skip

    def start_placement(self):
        words = ("placement", "--host", CONTROLLER, "--port", 8778, "--config-file", self.placement_file)
        self.start(placement=("controller", *words))

    def start_workers(self):
        names = ("conductor", "scheduler")
        self.start(**{name: ("controller", name, "--instance", 1, "--config-file", self.file) for name in names})

    def write_agent_file(self, host):
        path = ETC / f"agent{host[-1]}.conf"
        self._write(path, f"nova-compute{host[-1]}.conf")
        return path

    def start_agent(self, host):
        self.start(**{f"agent{host[-1]}": (host, "agent", "--config-file", self.write_agent_file(host))})

    def stop(self, *names):
        """Stop some processes, or all."""
        names = set(names or self._running)
        control("stop", *(f"kn-{name}" for name in names))
        self._running -= names
