"""A Galera cluster behind HAProxy, which has the configuration of examples/haproxy."""

import re
import shutil
import subprocess
from contextlib import suppress

from tests.failover.cluster import RECOVERS_WITHIN, Cluster
from tests.failover.network import run
from tests.support.processes import ROOT
from tests.support.waiting import wait_until

_EXAMPLE = ROOT / "examples/haproxy"
_SERVER = """[mariadbd]
user = mysql
datadir = {data}/mysql
socket = {data}/mysql/socket
skip-name-resolve
max-connections = 1000
innodb-log-file-size = 16M
binlog-format = ROW
innodb-autoinc-lock-mode = 2
wsrep-on
wsrep-provider = /usr/lib/galera/libgalera_smm.so
wsrep-provider-options = gcache.size=32M
wsrep-cluster-address = gcomm://{peers}
wsrep-node-address = {address}
wsrep-node-name = {name}
"""


class Galera(Cluster):
    def __init__(self, network, size, driver="pymysql"):
        super().__init__(network, "db", size)
        self._proxy, self._driver = network.add("dbproxy"), driver
        for machine in self.machines:
            peers = ",".join(one.address for one in self.machines)
            settings = _SERVER.format(data=machine.data, peers=peers, address=machine.address, name=machine.name)
            (machine.data / "my.cnf").write_text(settings)
            (machine.data / "mysql").mkdir()
            shutil.chown(machine.data / "mysql", "mysql", "mysql")
            machine.add("mariadb", f"--defaults-file={machine.data}/my.cnf", program=["/usr/sbin/mariadbd"])
        (self._proxy.data / "haproxy.cfg").write_text(self._configure_proxy())
        self._proxy.add("haproxy", "-f", self._proxy.data / "haproxy.cfg", program=["/usr/sbin/haproxy"])

    def _configure_proxy(self):
        """Return the example with the addresses of this cluster."""
        text = (_EXAMPLE / "galera.cfg").read_text().replace("/usr/local/bin/", f"{_EXAMPLE}/")
        for number, machine in enumerate([self._proxy, *self.machines]):
            text = text.replace(f"192.0.2.2{number}:", f"{machine.address}:")
        return re.sub(r".*192\.0\.2\..*\n", "", text)

    def url(self, name):
        return f"mysql+{self._driver}://kilonova:secret@{self._proxy.address}/kilonova_{name}"

    def start(self):
        first = self.machines[0]
        options = (f"--datadir={first.data}/mysql", "--user=mysql", "--auth-root-authentication-method=normal")
        run("mariadb-install-db", "--no-defaults", *options, "--innodb-log-file-size=16M")
        settings = (first.data / "my.cnf").read_text()
        (first.data / "my.cnf").write_text(f"{settings}wsrep-new-cluster\n")
        first.start()
        local = ("mariadb", "--no-defaults", f"--socket={first.data}/mysql/socket", "--user=root")
        wait_until(lambda: _query(local, "SHOW STATUS LIKE 'wsrep_ready'").endswith("ON"), RECOVERS_WITHIN, interval=1)
        (first.data / "my.cnf").write_text(settings)
        run(*local, input=(
            "GRANT ALL ON *.* TO kilonova IDENTIFIED BY 'secret'; CREATE USER haproxy;"
            "CREATE DATABASE probe; CREATE TABLE probe.writes (id SERIAL PRIMARY KEY);"
        ))  # fmt: skip
        self._proxy.start()
        for machine in self.machines[1:]:
            machine.start()
            wait_until(lambda machine=machine: _is_synced(machine), RECOVERS_WITHIN, interval=1)

    def create_database(self, name):
        run(*_connect(self._proxy), "--execute", f"CREATE DATABASE kilonova_{name}")

    def serves(self, failed=()):
        name = _query(_connect(self._proxy), "INSERT INTO probe.writes () VALUES (); SELECT @@wsrep_node_name")
        return name in [machine.name for machine in self.machines if machine not in failed]

    def is_whole(self):
        return all(map(_is_synced, self.machines))

    def find_primary(self):
        name = _query(_connect(self._proxy), "SELECT @@wsrep_node_name")
        return next((machine for machine in self.machines if machine.name == name), None)


def _connect(machine):
    return "mariadb", "--no-defaults", f"--host={machine.address}", "--user=kilonova", "--password=secret"


def _query(client, statement):
    """Return the output of a statement, which is empty if it fails."""
    with suppress(subprocess.TimeoutExpired):
        return subprocess.run([*client, "-BNe", statement], capture_output=True, text=True, timeout=3).stdout.strip()
    return ""


def _is_synced(machine):
    return _query(_connect(machine), "SHOW STATUS LIKE 'wsrep_local_state_comment'").endswith("Synced")
