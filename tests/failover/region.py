"""A region on the two clusters: two controllers with every service, two cells, and a machine for each host.

The machine `front` never fails. It has the load balancer and the embedded services, whose databases are in the cluster.
Timeouts and intervals are the defaults, except `[ha] startup_delay`.
"""

import http.client
import sys
import time
from urllib.parse import urlsplit

from tests.deploy.clock_offsets import WITH_FAKETIME
from tests.deploy.deployment import DATABASES, Ports, configuration, create_tables
from tests.deploy.users_and_invariants import DeploymentUsers
from tests.failover.checks import QUOTA, SLOTS
from tests.failover.history import Exchange, History
from tests.failover.hosts import FENCING_FILE, Host, Observer
from tests.failover.network import DATA
from tests.support.compute_client import PASSWORD, login
from tests.support.processes import KILONOVA
from tests.support.resources import create_aggregate
from tests.support.waiting import wait_until

CELLS = {"cell1": ("host1", "host2", "host3"), "cell2": ("host4", "host5")}
"""The hosts of each cell, which is also an availability zone."""
PROBE_FLAVOR = {"name": "probe", "id": "probe", "ram": 16, "disk": 0, "vcpus": 1}
RESPONSE_WITHIN = 130.0  # seconds
_PORTS = Ports(embedded=8780, keystone=0, compute=8774, placement=8778, apis=(), placements=())
_PORT_OF_PREFIX = {"compute": _PORTS.compute, "scheduler": _PORTS.compute, "placement": _PORTS.placement}
_HEALTH_PORTS = {"api": 8774, "placement": 8778, "scheduler": 9110, "cell1": 9100, "cell2": 9101, "agent": 9120}
_SETTINGS = """
[embedded]
listen = {front}
[prometheus]
listen = 0.0.0.0
conductor_port = {cell1}
scheduler_port = {scheduler}
agent_port = {agent}
[filter_scheduler]
# Fill the hosts, so that requests compete for their last room.
disk_weight_multiplier = -10
[ha]
fencing_file = {data}/fencing.yaml
default_recovery = rebuild
startup_delay = 10
[simulated]
local_gb = {slots}
spawn_delay = 0.5
migration_speed = 200
"""
_BALANCER = """
listen {name}
    bind {front}:{port}
    timeout connect 3s
    timeout check 3s
    timeout client 5m
    timeout server 5m
    retries 3
    option redispatch 1
    option httpchk GET /healthz
    default-server check inter 2s fall 3 rise 2 on-marked-down shutdown-sessions
"""


class Region:
    """It stands in for a `Deployment`. bug: the name of a planted bug that all services get."""

    databases = (*DATABASES, "cell2")

    def __init__(self, network, database, broker, bug=None):
        self.network, self.database, self.broker, self.url = network, database, broker, database.url
        self._program = (sys.executable, "-m", "tests.failover.planted_bugs", bug) if bug else KILONOVA
        self._front, self.controllers = network.add("front"), [network.add(f"control{n}") for n in (1, 2)]
        self.hosts = [Host(network, network.add(name), cell) for cell, names in CELLS.items() for name in names]
        self.guest_files = [host.guest_file for host in self.hosts]
        self.clocks = {}
        """The file with the offset of its clock, for each process that has one."""
        self.history, self.observer, self._services = History(), None, []
        self._config = self._configure()
        self._add_processes()

    def _configure(self):
        path = configuration(DATA, _PORTS, self.url, self.broker.url("cell1"), pool="")
        text = path.read_text().replace("127.0.0.1", self._front.address).replace(f"log_dir = {DATA}/log\n", "")
        path.write_text(text + _SETTINGS.format(front=self._front.address, data=DATA, slots=SLOTS, **_HEALTH_PORTS))
        (DATA / "fencing.yaml").write_text(FENCING_FILE)
        for cell in CELLS:
            own = f"[DEFAULT]\ntransport_url = {self.broker.url(cell)}\n[database]\nconnection = {self.url(cell)}\n"
            (DATA / f"{cell}.conf").write_text(own)
        return path

    def _add_processes(self):
        balancer = self._front.data / "haproxy.cfg"
        balancer.write_text("".join(self._balance(name) for name in ("api", "placement")))
        self._front.add("haproxy", "-f", balancer, program=["/usr/sbin/haproxy"])
        self._add(self._front, "embedded", "embedded")
        for machine in self.controllers:
            for name in ("api", "placement"):
                self._add(machine, name, name, "--host", machine.address)
            self._add(machine, "scheduler", "scheduler")
            for number, cell in enumerate(CELLS, 1):
                self._add(machine, cell, "conductor", "--instance", number, cell=cell)
        for host in self.hosts:
            self._add(host.machine, "agent", "agent", cell=host.cell)

    def _balance(self, name):
        port = _HEALTH_PORTS[name]
        servers = "".join(f"    server {one.name} {one.address}:{port}\n" for one in self.controllers)
        return _BALANCER.format(name=name, front=self._front.address, port=port) + servers

    def _add(self, machine, name, *words, cell="cell1"):
        own = machine.data / "own.conf"
        own.write_text(
            f"[DEFAULT]\nhost = {machine.name}\nmy_ip = {machine.address}\nstate_path = {machine.data}\n"
            f"[simulated]\nnamed_hosts = {machine.name}\n"
        )
        files = [word for file in (self._config, DATA / f"{cell}.conf", own) for word in ("--config-file", file)]
        environment = {}
        if machine in (self.controllers[0], self.hosts[0].machine):
            offset = self.clocks[f"{machine.name}-{name}"] = machine.data / f"{name}.offset"
            offset.write_text("+0\n")
            environment = WITH_FAKETIME | {"FAKETIME_TIMESTAMP_FILE": offset, "FAKETIME_CACHE_DURATION": 1}
        process = machine.add(name, *words, *files, program=self._program, **environment)
        self._services.append((process, machine.address, _HEALTH_PORTS.get(name, _PORTS.embedded)))

    def start(self):
        """Start the clusters and the services, and create the zones, flavors and quota."""
        clusters = (self.database, self.broker)
        for cluster in clusters:
            cluster.start()
        for cluster in clusters:
            cluster.wait_until_whole()
        for name in self.databases:
            self.database.create_database(name)
        create_tables(self._config, self.url, {cell: self.broker.url(cell) for cell in CELLS})
        for machine in (self._front, *self.controllers, *(host.machine for host in self.hosts)):
            machine.start()
        for process, _, _ in self._services:
            process.says("ready: ", 600)
        for port in (_PORTS.compute, _PORTS.placement):  # the load balancer needs two checks
            wait_until(lambda port=port: _request(self._front.address, port, 15, "GET", "/healthz")[0] == 200)
        self.observer = Observer(self.hosts, self.history)
        self._populate(DeploymentUsers(self))

    def _populate(self, users):
        users.settle_in(len(self.hosts))
        users.admin.ok("POST", "/flavors", {"flavor": PROBE_FLAVOR})
        users.admin.ok("PUT", f"/os-quota-sets/{users.demo.project}", {"quota_set": {"instances": QUOTA}})
        users.admin.ok("PUT", f"/os-quota-sets/{users.admin.project}", {"quota_set": {"instances": -1, "cores": -1}})
        for cell, hosts in CELLS.items():
            create_aggregate(users.admin, cell, *hosts, availability_zone=cell)
            mode = {"scope": "aggregate", "name": cell, "mode": "recover", "shared_storage": False}
            users.admin.ok("PUT", "/ha/modes", {"mode": mode}, service="/scheduler")

    def begin_history(self):
        self.history = self.observer.history = History()

    def login(self, user, project):
        return login(self, user, project, PASSWORD)

    def send(self, method, url, headers, body):
        """Send a request on a new connection, and record it. The status is 0 if no response comes."""
        path = "/" + url.split("/", 3)[3]
        port, sent = _PORT_OF_PREFIX.get(urlsplit(url).path.split("/")[1], _PORTS.embedded), time.monotonic()
        status, fields, data = _request(self._front.address, port, RESPONSE_WITHIN, method, path, body, headers)
        text = data.decode(errors="replace")[:300] if status == 0 or status >= 400 else ""
        request_id = fields.get("x-openstack-request-id", "")
        self.history.exchanges.append(Exchange(sent, time.monotonic(), method, path, status, request_id, text))
        return status or 503, fields, data

    def list_unready(self):
        """Return a line for each service that has ended or is not ready."""
        responses = {one.name: _request(address, port, 15, "GET", "/readyz") for one, address, port in self._services}
        return [f"{name} is not ready: {data[:300]}" for name, (status, _, data) in responses.items() if status != 200]


def _request(address, port, timeout, method, path, body=None, headers=None):
    connection = http.client.HTTPConnection(address, port, timeout=timeout)
    try:
        connection.request(method, path, body, headers or {})
        response = connection.getresponse()
        return response.status, {name.lower(): value for name, value in response.getheaders()}, response.read()
    except (OSError, http.client.HTTPException) as error:
        return 0, {}, repr(error).encode()
    finally:
        connection.close()
