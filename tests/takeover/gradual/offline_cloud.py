"""A shared cloud in one process: the recorded Nova's databases, Kilonova's, and a front without other services.

The steps on hosts and Nova's API only change the rows that the real ones would.
"""

import json
import re
from contextlib import ExitStack, contextmanager
from types import SimpleNamespace
from unittest import mock

from kilonova.clients.rest import TransportError
from kilonova.cmd.takeover import deployments
from kilonova.core import clock
from kilonova.db.queries import hosts, services
from kilonova.http.noauth import NoAuth
from kilonova.http.transport import WsgiTransport
from kilonova.takeover.brokers import Brokers
from kilonova.takeover.gradual import nova_api, state
from kilonova.takeover.gradual.following import follower
from kilonova.takeover.gradual.front import compute_front
from kilonova.takeover.gradual.handover import host_command, settling
from kilonova.takeover.gradual.sides import Sides
from kilonova.wiring import compute_api
from kilonova.wiring.region_connections import open_region
from kilonova.wiring.service_users import ServiceUsers
from tests.deploy.temporary_databases import databases
from tests.support.compute_client import ComputeClient
from tests.takeover import recorded
from tests.takeover.offline import CELLS, Kilonova, Nova, run

NOVA_URL = "http://nova.invalid"
_WORKERS = ("conductor", "scheduler")
_OPTIONS = f"""[takeover]
nova_api_url = {NOVA_URL}/v2.1
nova_metadata_url = {NOVA_URL}:8775
host_command = host-command
"""


class Killed(BaseException):
    """Ends a command, without the cleaning up that follows an error."""


class OfflineCloud:
    """steps: those that were run on hosts. forwarded: the method, URL, headers and body of each request to Nova.

    respond: returns the status and the document of Nova's response to a forwarded request.
    failing: a step that fails. listening: the hosts whose nova-compute runs.
    """

    def __init__(self, nova, kilonova, stack):
        self.nova, self.kilonova, self._stack = nova, kilonova, stack
        self.steps, self.forwarded, self.failing, self.limit = [], [], None, -1
        self.respond = lambda *_: (202, None)
        self.listening = {host for (host,) in nova.sql("nova", "SELECT host FROM services")}
        for owner, name, replacement in (
            (settling, "CHECK_EVERY", 0),
            (host_command, "run", self._run_step),
            (nova_api.NovaApi, "call", self._call),
            (Brokers, "list_running", lambda _, _warnings, _cell, names: self.listening.intersection(names)),
            (Brokers, "purge", lambda _, _cell, host: self.steps.append((host, "purge"))),
            (ServiceUsers, "create_transport", lambda *_: SimpleNamespace(send=self._send)),
            (compute_api, "Auth", lambda _: SimpleNamespace(authenticate=NoAuth().authenticate, load=lambda: None)),
        ):
            stack.enter_context(mock.patch.object(owner, name, replacement))

    def run(self, *words, code=0):
        return run(*words, "--config-file", self.kilonova.file, code=code, neighbours=self.nova.neighbours)

    def share(self):
        self.kilonova.copy(self.nova)
        self.kilonova.pass_comparison()
        self.run("handover", "start")
        region = open_region(conf := deployments.load([self.kilonova.file]), for_clients=True, publish=False)
        self._stack.callback(region.close)
        self._stack.callback(region.notifier.stop)
        self.sides = Sides(conf, region.cells)
        self._stack.callback(self.sides.databases.close)
        self._transport = WsgiTransport(compute_api.create_api_app(conf, region, self))
        self.project = self.nova.sql("nova", "SELECT project_id FROM instances")[0][0]
        self.admin = ComputeClient(self._transport, f"admin:{self.project}", self.project, "admin", "2.90")
        return self

    def wrap(self, app, api):
        """Be the front, without the follower's threads."""
        self.api = api
        return compute_front.build(app, self.sides)

    def follow(self):
        follower.copy_changes(self.sides, clock.utcnow())

    def send_heartbeats(self):
        """Let the control planes of both sides seem to run."""
        now = clock.utcnow()
        self._update_services("last_seen_up = :now WHERE topic = 'conductor'", now=str(now.replace(microsecond=0)))
        state.take_lease(self.sides.cells.api, state.FOLLOWER, "front", 60, {"copied_at": now.isoformat()})
        for cell in self.sides.cells:
            services.register_own(cell.database, "controller", {f"nova-{name}": name for name in _WORKERS}, 1)

    def hand_to(self, side, *words, code=0):
        self.send_heartbeats()
        return json.loads(self.run("handover", f"to-{side}", "-f", "json", *words, code=code))

    def list_problems(self, side, *words):
        return " ".join(row["problem"] for row in self.hand_to(side, *words, code=1)["obstacles"])

    def list_owners(self, host):
        """Return the owners of a host and of its existing servers."""
        tables = ("services WHERE", "instances WHERE NOT deleted AND")
        rows = (self.kilonova.sql("cell1", f"SELECT owner FROM {table} host = :host", host=host) for table in tables)
        return {owner for of_table in rows for (owner,) in of_table}

    def list_servers(self, host):
        statement = "SELECT uuid FROM instances WHERE host = :host AND deleted = 0 AND vm_state = 'active' ORDER BY id"
        return [uuid for (uuid,) in self.nova.sql("nova", statement, host=host)]

    def _run_step(self, words, _timeout):
        _, host, step = words
        self.steps.append((host, step))
        if step == self.failing:
            return host_command.Failure("has ended with 1.")
        if step == "stop-nova":
            self.listening.discard(host)
        elif step == "start-nova":
            self.listening.add(host)
            self._update_services("report_count = report_count + 1 WHERE host = :host", host=host)
        elif step == "start-agent":
            hosts.assign_to_offline_agent(self.sides.list_hosts()[host][1].database, host, [host], clock.utcnow())
        return None

    def _update_services(self, text, **values):
        for database in ("nova", "nova_cell2"):
            self.nova.sql(database, f"UPDATE services SET {text}", **values)

    def _call(self, method, path, body=None):
        if service := re.fullmatch("/os-services/(.+)", path):
            values = {"off": body["status"] == "disabled", "why": body.get("disabled_reason"), "uuid": service[1]}
            self._update_services("disabled = :off, disabled_reason = :why WHERE uuid = :uuid", **values)
            hosts = self.nova.sql("nova", "SELECT host FROM services WHERE uuid = :uuid", uuid=service[1])
            if any(host not in self.listening for (host,) in hosts):
                raise nova_api.NovaUnavailable  # after a timeout, because Nova's API calls the host
        elif method == "POST":
            self.forwarded.append((method, path, {}, body))
        return {"quota_class_set": {"instances": self.limit}, "version": {"version": "2.96"}}

    def _send(self, method, url, headers, body, **_options):
        if not url.startswith(NOVA_URL):
            raise TransportError("Only Nova's API exists.")
        self.forwarded.append((method, url, headers, body and json.loads(body)))
        status, document = self.respond(*self.forwarded[-1])
        headers = {"content-type": "application/json", "x-compute-request-id": "req-1"}
        return status, headers, b"" if document is None else json.dumps(document).encode()


@contextmanager
def open_cloud(directory, kind, options=""):
    """Yield a cloud that is not yet shared. kind: of Kilonova's databases. Nova's are the same for MariaDB."""
    with ExitStack() as stack:
        theirs = stack.enter_context(databases("mariadb" if kind == "mariadb" else "sqlite", recorded.DATABASES))
        recorded.restore(theirs, plain_servers=4)
        nova = Nova(directory / "nova.conf", theirs)
        nova.end_tasks()
        nova.file.write_text(f"{nova.file.read_text()}[quota]\ndriver = nova.quota.NoopQuotaDriver\n")
        for cell, name in CELLS.items():
            statement = "UPDATE cell_mappings SET database_connection = :address WHERE name = :cell"
            nova.sql("nova_api", statement, address=theirs(name), cell=cell)
        ours = stack.enter_context(databases(kind, ("api", *CELLS)))
        kilonova = Kilonova(directory / "kilonova.conf", ours)
        kilonova.file.write_text(kilonova.file.read_text().partition("[placement_database]")[0])
        kilonova.create()
        files = f"nova_config_file = {nova.file}\nbackup_directory = {directory}/backups\n"
        kilonova.file.write_text(kilonova.file.read_text() + _OPTIONS + files + options)
        yield OfflineCloud(nova, kilonova, stack)
