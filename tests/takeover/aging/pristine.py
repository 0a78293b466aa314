"""Prepares the real Nova that each seed starts from: nine servers, and services that write only on request."""

import base64

from tests.openstack.access import ETC, User, control, wait_long
from tests.takeover.fake_servers import CELL1, FakeCloud

CACHE_PORT = 11212
LARGER_WITH_EPHEMERAL = "larger"
_QUIET = f"""
[DEFAULT]
periodic_enable = false
report_interval = 1000000
service_down_time = 100000000
[api]
metadata_cache_expiration = 600
[cache]
enabled = true
backend = dogpile.cache.memcached
memcache_servers = 127.0.0.1:{CACHE_PORT}
[oslo_messaging_notifications]
driver = noop
"""
_APIS = ("nova-api", "nova-metadata")


def start_cache():
    """Start a memcached for Nova alone, which the tests can clear."""
    memcached = ("memcached", "--user=nobody", "--listen=127.0.0.1", f"--port={CACHE_PORT}")
    control("call", "start", "nova-cache", "controller", *memcached)


def _restart_nova():
    """Restart Nova with that cache, and without periodic tasks. Each service then sends only one heartbeat."""
    file = ETC / "nova.conf"
    file.write_text(file.read_text().replace("driver = log\n", "") + _QUIET)
    control("stop", *CELL1, *_APIS, "nova-scheduler")
    control("stop", "nova-conductor")
    control("start", "nova-conductor", "nova-scheduler", *_APIS, *CELL1)
    for name, port in zip(_APIS, (8774, 8775), strict=True):
        control("call", "await_api", name, f"http://controller:{port}")


class PristineCloud(FakeCloud):
    """Creates the servers as members of two projects. The administrator acts from a third."""

    def __init__(self):
        super().__init__()
        self.operator, self.other = User("admin", "admin").compute, User("alt_demo", "alt_demo").compute

    def fill(self):
        assert not self.list_servers(), "This part needs a cloud without servers."
        _restart_nova()
        self._add_settings()
        self.compute = self.member.compute
        self._add_servers_of_demo()
        self.create("no-host", "ERROR", flavorRef="huge")
        deleted = self.create("deleted")
        self.compute.delete(f"/servers/{deleted}")
        wait_long(lambda: self.compute.lacks(f"/servers/{deleted}"))
        self.compute = self.other
        self._operate(self.create("stopped"), {"os-stop": None}, "SHUTOFF")
        self.create("in-zone", availability_zone="east", metadata={"role": "web"})

    def _add_settings(self):
        operator, project = self.operator, self.admin.identity.get("/projects?name=demo")["projects"][0]["id"]
        operator.put(f"/os-quota-sets/{project}", {"quota_set": {"instances": -1, "cores": -1, "ram": -1}})
        operator.put("/os-quota-class-sets/default", {"quota_class_set": {"key_pairs": 70}})
        sizes = {"vcpus": 2, "ram": 1024, "disk": 2, "swap": 64, "OS-FLV-EXT-DATA:ephemeral": 1}
        operator.create("flavor", name="private", id="p", **sizes, **{"os-flavor-access:is_public": False})
        operator.post("/flavors/p/os-extra_specs", {"extra_specs": {"hw:watchdog_action": "reset"}})
        operator.post("/flavors/p/action", {"addTenantAccess": {"tenant": project}})
        operator.create("flavor", name="larger", id=LARGER_WITH_EPHEMERAL, **sizes | {"ram": 4096, "disk": 40})
        operator.create("flavor", name="huge", id="huge", vcpus=999, ram=1, disk=1)
        aggregate = operator.post("/os-aggregates", {"aggregate": {"name": "east", "availability_zone": "east"}})
        operator.post(f"/os-aggregates/{aggregate['aggregate']['id']}/action", {"add_host": {"host": CELL1[2]}})
        key = {"name": "deploy", "public_key": (ETC / "ssh-key.pub").read_text()}
        self.member.compute.post("/os-keypairs", {"keypair": key})

    def _add_servers_of_demo(self):
        policy = {"name": "apart", "policy": "anti-affinity"}
        hints = {"group": self.compute.post("/os-server-groups", {"server_group": policy})["server_group"]["id"]}
        port = self.member.network.create("port", network_id=self.network)["id"]
        public = self.member.network.get("/networks?name=public")["networks"][0]["id"]
        self.member.network.create("floatingip", floating_network_id=public, port_id=port)
        moved = self.create("moved", hints=hints)
        self.act(moved, {"resize": {"flavorRef": "2"}}, "VERIFY_RESIZE")
        self.act(moved, {"confirmResize": None}, "ACTIVE")
        self._operate(moved, {"os-migrateLive": {"host": None, "block_migration": "auto"}}, "ACTIVE")
        self.create(
            "rich", hints=hints, flavorRef="p", key_name="deploy", config_drive=True, tags=["a", "b"],
            user_data=base64.b64encode(b"#!/bin/sh").decode(), metadata={"role": "database"}, description="grüße",
            networks=[{"port": port, "tag": "own"}, {"uuid": self.network}],
        )  # fmt: skip
        volume = {"destination_type": "volume", "volume_size": 1, "delete_on_termination": True}
        devices = [{"source_type": "image", "uuid": self.image, "boot_index": 0}, {"source_type": "blank"}]
        self.create("on-volume", imageRef="", block_device_mapping_v2=[device | volume for device in devices])
        self._attach_volume(self.create("with-volume", key_name="deploy"))
        self.act(self.create("offloaded"), {"shelve": None}, "SHELVED_OFFLOADED")

    def _attach_volume(self, server):
        cinder = self.member.volume
        volume, _spare = (cinder.create("volume", size=1, name=name)["id"] for name in ("data", "spare"))
        wait_long(lambda: cinder.get(f"/volumes/{volume}")["volume"]["status"] == "available")
        self.compute.post(f"/servers/{server}/os-volume_attachments", {"volumeAttachment": {"volumeId": volume}})
        wait_long(lambda: cinder.get(f"/volumes/{volume}")["volume"]["status"] == "in-use")

    def _operate(self, server, action, then):
        self.operator.post(f"/servers/{server}/action", action)
        self.becomes(server, then)
