"""Fills the cloud that has Nova's fake driver with servers in every stable state, through Nova's API."""

import base64
import json
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

from tests.openstack.access import ETC, User, wait_long

CELL1, CELL2 = ("sim-0001", "sim-0002", "sim-0003"), ("sim-0101", "sim-0102")
ACTIONS = {
    "SHUTOFF": {"os-stop": None},
    "PAUSED": {"pause": None},
    "SUSPENDED": {"suspend": None},
    "RESCUE": {"rescue": None},
    "VERIFY_RESIZE": {"resize": {"flavorRef": "2"}},
    "SHELVED": {"shelve": None},  # only the hosts of the second cell keep a shelved server
    "SHELVED_OFFLOADED": {"shelve": None},
}
STATES = {"ACTIVE", "ERROR", "SOFT_DELETED", "DELETED", *ACTIONS}
TOTAL = 200


class FakeCloud:
    """The cloud as the administrator uses it in the project demo. `named` has the ids of the servers by name."""

    def __init__(self):
        self.admin, self.member = User("admin", "demo"), User("demo", "demo")
        self.compute = self.admin.compute
        self.image = self.admin.image.get("/images")["images"][0]["id"]
        self.network = self.admin.network.get("/networks?name=private")["networks"][0]["id"]

    def list_servers(self):
        found = [self.compute.get(f"/servers/detail?all_tenants=1&deleted={flag}")["servers"] for flag in (False, True)]
        return list({server["id"]: server for servers in found for server in servers}.values())

    @property
    def named(self):
        return {server["name"]: server["id"] for server in self.list_servers()}

    def show(self, server):
        return self.compute.get(f"/servers/{server}")["server"]

    def becomes(self, server, status):
        def reached():
            shown = self.show(server)
            assert "ERROR" not in {shown["status"]} - {status}, shown.get("fault")
            return (shown["status"], shown["OS-EXT-STS:task_state"]) == (status, None)

        wait_long(reached, explain=lambda: self.show(server))

    def create(self, name, status="ACTIVE", hints=None, **fields):
        usual = {"name": name, "flavorRef": "1", "imageRef": self.image, "networks": [{"uuid": self.network}]}
        server = self.compute.post("/servers", {"server": usual | fields, "os:scheduler_hints": hints or {}})
        self.becomes(server["server"]["id"], status)
        return server["server"]["id"]

    def act(self, server, action, then):
        self.compute.post(f"/servers/{server}/action", action)
        self.becomes(server, then)

    def fill(self):
        """Create TOTAL servers, unless the cloud has some."""
        if self.list_servers():
            return
        self._add_settings()
        self._add_special_servers()
        wanted = [(status, host) for status in sorted(STATES - {"ERROR"}) for host in (CELL1[0], CELL2[0])]
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(lambda pair: self._add_in_state(*pair), wanted))
        body = {"name": "plain", "flavorRef": "42", "imageRef": self.image, "networks": "none"}
        while rest := TOTAL - len(self.list_servers()):
            self.member.compute.post("/servers", {"server": body | {"min_count": min(rest, 40)}})
            wait_long(lambda: not self.compute.get("/servers?all_tenants=1&status=BUILD")["servers"])

    def _add_settings(self):
        compute, project = self.compute, self.admin.identity.get("/projects?name=demo")["projects"][0]["id"]
        compute.put(f"/os-quota-sets/{project}", {"quota_set": {"instances": -1, "cores": -1, "ram": -1}})
        compute.put("/os-quota-class-sets/default", {"quota_class_set": {"key_pairs": 7}})
        sizes = {"vcpus": 2, "ram": 1024, "disk": 2, "swap": 64, "OS-FLV-EXT-DATA:ephemeral": 1}
        compute.create(
            "flavor", name="private", id="p", description="Grüße", **sizes, **{"os-flavor-access:is_public": False}
        )
        compute.post("/flavors/p/os-extra_specs", {"extra_specs": {"hw:watchdog_action": "reset"}})
        compute.post("/flavors/p/action", {"addTenantAccess": {"tenant": project}})
        compute.create("flavor", name="huge", id="huge", vcpus=999, ram=1, disk=1)
        aggregate = compute.post("/os-aggregates", {"aggregate": {"name": "east", "availability_zone": "east"}})
        for host in CELL2:
            compute.post(f"/os-aggregates/{aggregate['aggregate']['id']}/action", {"add_host": {"host": host}})
        key = (ETC / "ssh-key.pub").read_text()
        compute.post("/os-keypairs", {"keypair": {"name": "key", "public_key": key}})

    def _add_special_servers(self):
        compute, policy = (
            self.compute,
            {"name": "apart", "policy": "anti-affinity", "rules": {"max_server_per_host": 2}},
        )
        group = compute.post("/os-server-groups", {"server_group": policy})["server_group"]["id"]
        port = self.admin.network.create("port", network_id=self.network)["id"]
        public = self.admin.network.get("/networks?name=public")["networks"][0]["id"]
        self.admin.network.create("floatingip", floating_network_id=public, port_id=port)
        rich = self.create(
            "<rich> & grüße", hints={"group": group}, flavorRef="p", key_name="key", config_drive=True, tags=["a", "b"],
            user_data=base64.b64encode(b"a secret of the user").decode(), metadata={"token": "another secret"},
            description="described", hostname="rich", accessIPv4="192.0.2.9",
            networks=[{"port": port, "tag": "own"}, {"uuid": self.network}],
        )  # fmt: skip
        assert "floating" in json.dumps(self.show(rich)["addresses"])
        compute.post(f"/servers/{rich}/action", {"lock": {"locked_reason": "in use"}})
        volume = {"destination_type": "volume", "volume_size": 1, "delete_on_termination": True}
        devices = [
            {"source_type": "image", "uuid": self.image, "boot_index": 0},
            {"source_type": "blank", "tag": "data"},
        ]
        self.create("on-volume", imageRef="", block_device_mapping_v2=[device | volume for device in devices])
        moved = self.create("moved", hints={"group": group}, host=CELL1[1])
        self.act(moved, {"resize": {"flavorRef": "2"}}, "VERIFY_RESIZE")
        self.act(moved, {"confirmResize": None}, "ACTIVE")
        self.act(moved, {"os-migrateLive": {"host": None, "block_migration": "auto"}}, "ACTIVE")
        self.create("no-host", "ERROR", flavorRef="huge")
        self.act(self.create("broken", availability_zone="east"), {"os-resetState": {"state": "error"}}, "ERROR")

    def _add_in_state(self, status, host):
        host = {"SHELVED": CELL2[1], "SHELVED_OFFLOADED": CELL1[1]}.get(status, host)
        server = self.create(status.lower(), host=host)
        if status in ACTIONS:
            self.act(server, ACTIONS[status], status)
        elif status == "SOFT_DELETED":
            self.compute.delete(f"/servers/{server}")
            self.becomes(server, status)
        elif status == "DELETED":
            self.compute.post(f"/servers/{server}/action", {"forceDelete": None})
            wait_long(lambda: self.compute.lacks(f"/servers/{server}"))

    def count_states(self):
        return Counter(server["status"] for server in self.list_servers())
