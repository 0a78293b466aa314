"""Every operation on a server, and every external event, works on a server that an earlier release has stored."""

import json
import re
import sqlite3
from contextlib import closing

import pytest

from kilonova.api.compute.operations import OPS
from kilonova.api.compute.server_external_events import EVENT_NAMES
from kilonova.db.queries.workflows.journal_statements import LIVE
from kilonova.embedded.volumes.volumes import POOLS
from tests.contract.roles.compute_examples import EXAMPLES
from tests.contract.roles.examples import format_operation_name
from tests.support.resources import NETWORK, VOLUME, image, network, volume, wait_for_volume_status
from tests.support.waiting import wait_until
from tests.unit.http.raw_http import listening
from tests.upgrade.keep import up
from tests.upgrade.released_state import unpack
from tests.workflows.fake_manila import Manila, share
from tools.released import release_names

OPERATIONS = {
    op.action or f"{op.method} {op.path.partition('}')[2]}".strip(): op
    for op in OPS
    if op.path.startswith("/servers/{") and op.ok != 410
}
EVENTS = EVENT_NAMES.schema(None)["enum"]
IN_ORDER = (
    "PUT /metadata", "PUT /tags", "POST /os-interface", "POST /os-volume_attachments", "addSecurityGroup",
    "removeSecurityGroup", "removeFloatingIp", "addFixedIp", "removeFixedIp", "addFloatingIp", "lock", "unlock",
    "pause", "unpause", "suspend", "resume", "rescue", "unrescue", "resize", "revertResize", "migrate", "confirmResize",
    "shelve", "shelveOffload", "unshelve", "DELETE", "restore", "os-stop", "POST /shares", "GET /shares/{id}",
    "DELETE /shares/{id}", "os-start",
)  # fmt: skip
"""Operations that need or leave a certain state. Those that this file does not name run on the active server."""
LAST = ("DELETE /metadata/{id}", "DELETE /tags/{id}", "DELETE /tags", "DELETE /os-volume_attachments/{id}")
CONFIG = """
[DEFAULT]
reclaim_instance_interval = 3600
shelved_offload_time = -1
max_concurrent_live_migrations = 0
my_shared_fs_storage_ip = 127.0.0.1
[simulated]
migration_speed = 100000
dirty_rate = 100000
assume_guest_agent = true
[manila]
endpoint_override = http://127.0.0.1:{port}/v2
"""


class OldServer:
    """A recorded server with a port, a floating IP and a volume. ids: values for the placeholders of the examples."""

    def __init__(self, state, uuid):
        self._file, self.uuid, self.ids, self.done = state / "databases/cell1.db", uuid, {}, set()
        (self.vif,) = json.loads(self.read("network_info"))

    def _execute(self, statement, *values):
        with closing(sqlite3.connect(self._file, timeout=60)) as connection, connection:
            return connection.execute(statement, values).fetchall()

    def read(self, column):
        return self._execute(f"SELECT {column} FROM instances WHERE uuid = ?", self.uuid)[0][0]

    def settle(self):
        """Wait for its workflows. Then drop the keys that they have added, so that each request meets the old shape."""
        wait_until(
            lambda: not self._execute(f"SELECT 1 FROM workflows WHERE subject = ? AND state IN {LIVE}", self.uuid)
        )
        stored = self.read("network_info")
        vifs = json.dumps([{key: vif[key] for key in self.vif} for vif in json.loads(stored)])
        self._execute("UPDATE instances SET network_info = ? WHERE network_info = ?", vifs, stored)

    def list_failed_workflows(self):
        return self._execute("SELECT name FROM workflows WHERE subject = ? AND state != 'done'", self.uuid)

    def send(self, name, body=None):
        """Send an operation's example request, or an action with another body. It must succeed."""
        op = OPERATIONS[name]
        example = format_operation_name(op)
        text = json.dumps([EXAMPLES.path(op, example), {name: body} if body else EXAMPLES.body(op, example)])
        text = re.sub(r"<[a-z ]*server>", self.uuid, text).replace("{id}", "<migration>")
        path, body = json.loads(re.sub(r"<(.*?)>", lambda match: self.ids[match[1]], text))
        self.done.add(name)
        status = 400 if name == "os-getSPICEConsole" else None  # simulated guests have no such console
        return self.admin.ok(op.method, path, body, status=status, **EXAMPLES.version(op.range.last))

    def run(self, name, body=None):
        self.send(name, body)
        self.settle()

    def report(self, name, tag):
        event = {"name": name, "server_uuid": self.uuid, "tag": tag}
        self.admin.ok("POST", "/os-server-external-events", {"events": [event]}, status=200)
        self.done.add(name)
        self.settle()


@pytest.fixture(params=release_names())
def server(request, tmp_path):
    made, state = unpack(request.param, tmp_path)["made"], tmp_path / "state"
    server = OldServer(state, made["running"])
    share_id = EXAMPLES.bodies["POST /servers/{server_id}/shares"]["share"]["share_id"]
    with listening(Manila([share(id=share_id)])) as port:
        (tmp_path / "test.conf").write_text(CONFIG.format(port=port))
        with up(state, "--config-file", str(tmp_path / "test.conf")) as cloud:
            admin, demo = cloud.login("admin"), cloud.login("demo")
            (role,) = admin.get("/roles?name=admin", service="/identity/v3")["roles"]
            admin.ok("PUT", f"/projects/{demo.project}/users/{demo.user}/roles/{role['id']}", service="/identity/v3")
            server.admin = demo = cloud.login("demo")
            server.ids = {
                "new": "new", "label": "colour", "tag": "red", "roomy flavor": "84", "image": image(demo),
                "network": network(demo), "interface": server.vif["id"], "lone group": "web", "added group": "web",
                "floating address": demo.get("/floatingips", service=NETWORK)["floatingips"][0]["floating_ip_address"],
                "volume": volume(demo), "attached volume": made["disk"],
                "request": server.send("GET /os-instance-actions")["instanceActions"][-1]["request_id"],
            }  # fmt: skip
            server.settle()
            yield server
    log = (state / "kilonova.log").read_text()
    assert [line for line in log.splitlines() if "Traceback" in line] == [], f"see {state}/kilonova.log"


def report_events(server):
    disk = server.ids["attached volume"]
    tags = {"power-update": ("POWER_OFF", "POWER_ON"), "volume-extended": (disk,), "network-vif-deleted": ()}
    for name in EVENTS:
        for tag in tags.get(name, [server.vif["id"]]):
            server.report(name, tag)


def migrate_live(server, end):
    """Start a migration that cannot converge, and end it with an operation."""
    server.send("os-migrateLive", {"host": None, "block_migration": "auto"})
    (migration,) = wait_until(
        lambda: [row for row in server.send("GET /migrations")["migrations"] if row["memory_total_bytes"]]
    )
    server.ids["migration"] = str(migration["id"])
    server.send("GET /migrations/{id}")
    server.run(end)


@pytest.mark.integration
def test_every_operation_and_event_works(server):
    admin, disk = server.admin, server.ids["attached volume"]
    report_events(server)
    for name in IN_ORDER:
        server.run(name, {"address": server.vif["fixed_ips"][0]["address"]} if name == "removeFixedIp" else None)
    migrate_live(server, "force_complete")
    later = {*LAST, "DELETE /migrations/{id}", "evacuate", "DELETE /os-interface/{id}", "forceDelete"}
    for name in sorted(OPERATIONS.keys() - server.done - later):
        server.run(name)
    admin.ok("POST", f"/volumes/{disk}/action", {"os-migrate_volume": {"host": POOLS[1]}}, service=VOLUME)
    wait_until(lambda: wait_for_volume_status(admin, disk, "in-use")["migration_status"] == "success")
    server.settle()
    assert server.list_failed_workflows() == []
    migrate_live(server, "DELETE /migrations/{id}")
    (service,) = admin.get(f"/os-services?host={server.read('host')}")["services"]
    admin.ok("PUT", f"/os-services/{service['id']}", {"forced_down": True})
    for name in ("evacuate", *LAST, "DELETE /os-interface/{id}"):
        server.run(name)
    server.run("os-resetState", {"state": "error"})  # so that the event itself releases the port's resources
    server.report("network-vif-deleted", json.loads(server.read("network_info"))[0]["id"])
    wait_until(lambda: server.read("network_info") == "[]")
    server.run("forceDelete")
    assert server.list_failed_workflows() == [("live_migration",)]
    assert server.done == {*OPERATIONS, *EVENTS}
