"""PostgreSQL with a synchronous standby, managed by Patroni and etcd, and a virtual IP that follows the primary.

The address stays with a former primary until there is a new one, so clients meet silent and read-only nodes.
"""

import json
import shutil
import threading
import time
import urllib.request
from contextlib import suppress
from pathlib import Path

from tests.failover.cluster import Cluster
from tests.failover.network import run, succeeds

VIRTUAL_IP = "198.18.200.1"
_PSQL = ("psql", "-X", f"postgresql://postgres@{VIRTUAL_IP}/postgres", "-c")


class Patroni(Cluster):
    def __init__(self, network, size):
        super().__init__(network, "db", size)
        self._primary = None
        members = ",".join(f"{one.name}=http://{one.address}:2380" for one in self.machines)
        for machine in self.machines:
            run(*machine.enter, "ip", "address", "add", f"{VIRTUAL_IP}/32", "dev", "lo")
            shutil.chown(machine.data, "postgres", "postgres")
            clients, peers = (f"http://{machine.address}:{port}" for port in (2379, 2380))
            machine.add(
                "etcd", "--name", machine.name, "--data-dir", machine.data / "etcd", "--initial-cluster", members,
                "--listen-client-urls", clients, "--advertise-client-urls", clients, "--listen-peer-urls", peers,
                "--initial-advertise-peer-urls", peers, "--heartbeat-interval", 300, "--election-timeout", 3000,
                "--enable-v2", program=["etcd"],
            )  # fmt: skip
            (machine.data / "patroni.yml").write_text(json.dumps(self._configure(machine)))
            program = ["env", f"--chdir={machine.data}", "/usr/bin/patroni"]
            machine.add("patroni", "patroni.yml", program=program, user="postgres", HOME=machine.data)

    def _configure(self, machine):
        is_cluster = len(self.machines) > 1
        shared = {"synchronous_mode": is_cluster, "synchronous_mode_strict": is_cluster}
        shared |= {"postgresql": {"use_pg_rewind": True, "parameters": {"max_connections": 1000}}}
        return {
            "scope": "kilonova",
            "name": machine.name,
            "restapi": {"listen": f"{machine.address}:8008", "connect_address": f"{machine.address}:8008"},
            # With etcd's API v3, Patroni 3.0.2 lets a former primary overwrite the leader lock, which loses commits.
            "etcd": {"hosts": [f"{one.address}:2379" for one in self.machines]},
            "watchdog": {"mode": "off"},
            "bootstrap": {"dcs": shared, "initdb": [{"encoding": "UTF8"}, {"locale": "C"}, "data-checksums"]},
            "postgresql": {
                "listen": "0.0.0.0:5432",
                "connect_address": f"{machine.address}:5432",
                "data_dir": f"{machine.data}/postgresql",
                "bin_dir": str(max(Path("/usr/lib/postgresql").glob("*/bin"))),
                "authentication": {name: {"username": "postgres"} for name in ("superuser", "replication")},
                "parameters": {"unix_socket_directories": str(machine.data)},
                "pg_hba": [f"host {name} all all trust" for name in ("all", "replication")],
            },
        }

    def url(self, name):
        return f"postgresql+psycopg://postgres@{VIRTUAL_IP}/kilonova_{name}"

    def start(self):
        for machine in self.machines:
            machine.start()
        for target in (self._follow_primary, self._restart_patroni):
            threading.Thread(target=target, daemon=True).start()

    def _restart_patroni(self):
        """Do what systemd would: Patroni exits with 1 if it starts while etcd has no majority."""
        while True:
            for etcd, patroni in (machine.processes for machine in self.machines):
                if patroni.code == 1 and etcd.code is None:
                    patroni.start()
            time.sleep(2)

    def _follow_primary(self):
        while True:
            timelines = {one: _ask(one, "primary").get("timeline", 0) for one in self.machines}
            newest = max(timelines, key=timelines.get)
            if timelines[newest] and newest is not self._primary:
                run("ip", "route", "replace", VIRTUAL_IP, "via", newest.address)
                self._primary = newest
            time.sleep(0.5)

    def create_database(self, name):
        run(*_PSQL, f"CREATE DATABASE kilonova_{name}")

    def serves(self, failed=()):
        write = "CREATE TABLE IF NOT EXISTS writes (); INSERT INTO writes DEFAULT VALUES"
        return self._primary not in (None, *failed) and succeeds(*_PSQL, write)

    def is_whole(self):
        standbys = _ask(self._primary, "primary").get("replication", []) if self._primary else []
        states = sorted(one["sync_state"] for one in standbys if one["state"] == "streaming")
        return states == ["async", "sync"] or len(self.machines) == 1

    def find_primary(self):
        return self._primary


def _ask(machine, path):
    """Return the response of a node's Patroni, which is empty unless its status is 200."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with suppress(OSError), opener.open(f"http://{machine.address}:8008/{path}", timeout=1) as response:
        return json.load(response)
    return {}
