"""The resources that cases name, and how a session creates them."""

import base64
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from kilonova.compute.initial_data import FLAVORS
from kilonova.core import clock
from tests.differential.cases import Request
from tests.differential.kinds import KINDS

DEFAULT_FLAVORS = tuple(flavor[1] for flavor in FLAVORS)
PUBLIC_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIIyn7mIiAi91woU2cHSUtBxy4rLmPST7Nod1p51X0tMQ someone"
USER_DATA = base64.b64encode(b"#cloud-config\nhostname: web\n").decode()
FIXED_IP = "10.0.200.200"
SERVER = {"name": "web", "flavorRef": "42", "imageRef": "<image>", "networks": "none"}
NETWORKS = [{"uuid": "<network>"}]
ROOT_VOLUME = {
    "uuid": "<image>",
    "source_type": "image",
    "destination_type": "volume",
    "volume_size": 1,
    "boot_index": 0,
}
WITH_PORTS = ("servers", "ports")


@dataclass(frozen=True)
class Recipe:
    """How a session gets a resource.

    create: a function of the session that returns the id.
    kinds: those of `KINDS` that it creates. A resource without any is looked up, and stays for the whole session.
    parts: the other created resources that it uses.
    """

    create: Callable
    kinds: tuple[str, ...] = ()
    parts: tuple[str, ...] = ()


def _find(path, *keys, parts=(), **options):
    def find(session):
        found = session.ok("GET", path, user="admin", **options)
        for key in keys:
            found = found[key]
        return found

    return Recipe(find, ("servers",) if parts else (), parts)


def _post(kind, path, body, key="id", parts=(), **options):
    def create(session):
        made = session.ok("POST", path, body, **options)
        KINDS[kind].wait(session.project)
        return (made if key in made else next(iter(made.values())))[key]

    return Recipe(create, (kind,), parts)


def _change(kind, owner, path, body, value, method="POST", **options):
    """Return the recipe of something that a request adds to another resource."""

    def create(session):
        session.ok(method, path, body, **options)
        return value

    return Recipe(create, (kind,), (owner,))


def _server(*actions, kinds=("servers",), parts=(), hints=None, **fields):
    """Return the recipe of a server. actions: bodies for /action, which the administrator sends."""

    def create(session):
        body = {"server": SERVER | fields} | ({"os:scheduler_hints": hints} if hints else {})
        made = session.ok("POST", "/servers", body)["server"]["id"]
        KINDS["servers"].wait(session.project)
        for action in actions:
            session.change_server(made, "POST", "/action", action, user="admin")
        return made

    return Recipe(create, kinds, parts)


def _attach_volume(session):
    volume, body = session["second volume"], {"volumeAttachment": {"volumeId": "<second volume>"}}
    session.change_server(session["networked server"], "POST", "/os-volume_attachments", body)
    session.project.wait(lambda: KINDS["volumes"].list(session.project)[volume]["status"], "in-use".__eq__)
    return volume


def _attach_port(session):
    body = {"interfaceAttachment": {"port_id": "<port>"}}
    session.change_server(session["networked server"], "POST", "/os-interface", body)
    return session["port"]


def _associate_address(session):
    body = {"addFloatingIp": {"address": "<floating address>"}}
    session.ok("POST", "/servers/<networked server>/action", body, version="2.43")
    return session["floating address"]


def _delete_server(session):
    made = _server(name="gone").create(session)
    session.change_server(made, "DELETE", "")
    return made


def _wait_for_next_second(session):
    """Separate two creation times, which Nova stores in whole seconds, and return a time between them."""
    clock.sleep(1.05 - clock.utcnow().microsecond / 1e6)
    return clock.utcnow().strftime("%Y-%m-%dT%H:%M:%S")


def _upload_image(session):
    fields = {"name": "own", "disk_format": "raw", "container_format": "bare", "Colour": "Blue", "min_ram": 64}
    made = session.ok("POST", "/images", fields, service="image")["id"]
    octets = (("Content-Type", "application/octet-stream"),)
    session.ok("PUT", f"/images/{made}/file", bytes(1024), service="image", headers=octets)
    return made


def _find_hypervisor(version, session):
    found = session.ok("GET", "/os-hypervisors", version=version, user="admin")["hypervisors"]
    return next(item["id"] for item in found if item["hypervisor_hostname"] == "sim-0001")


def _wait_for_report(session):
    """Return a server once the hypervisors count it, and no other: Kilonova's agents report with their heartbeats."""

    def read():
        found = session.project.get("/os-hypervisors/detail", version="2.87")["hypervisors"]
        return {item["hypervisor_hostname"]: item["running_vms"] for item in found if item["running_vms"]}

    server = session["server"]
    session.project.wait(read, lambda counts: counts == {"sim-0001": 1})
    return server


def _find_console_token(session):
    console = {"remote_console": {"protocol": "vnc", "type": "novnc"}}
    url = session.send(Request("POST", "/servers/<server>/remote-consoles", console)).body["remote_console"]["url"]
    return url[-36:]


_FLAVOR = {"name": "own", "id": "own-flavor", "ram": 256, "vcpus": 1, "disk": 2, "os-flavor-access:is_public": False}
_VOLUME = _post("volumes", "/volumes", {"volume": {"size": 1, "name": "data"}}, service="volume")
_RESIZE = {"resize": {"flavorRef": "84"}}
_GROUP = {"server_group": {"name": "apart", "policy": "anti-affinity"}}
_RULE = {"security_group_id": "<security group>", "direction": "ingress", "protocol": "udp"}
_FLOATING = {"floatingip": {"floating_network_id": "<public network>"}}

RECIPES = {
    "image": _find("/images?name=cirros-0.6.3-x86_64-disk", "images", 0, "id", service="image"),
    "network": _find("/networks?name=private", "networks", 0, "id", service="network"),
    "public network": _find("/networks?name=public", "networks", 0, "id", service="network"),
    "service": _find("/os-services?host=sim-0003", "services", 0, "id"),
    "first service": _find("/os-services?host=sim-0001", "services", 0, "id"),
    "hypervisor": Recipe(partial(_find_hypervisor, "2.53")),
    "numbered hypervisor": Recipe(partial(_find_hypervisor, "2.52")),
    "start": Recipe(_wait_for_next_second, ("servers",)),
    "middle": Recipe(_wait_for_next_second, ("servers",)),
    "own image": Recipe(_upload_image, ("images",)),
    "key": _post("keypairs", "/os-keypairs", {"keypair": {"name": "Login", "public_key": PUBLIC_KEY}}, "name"),
    "second key": _post("keypairs", "/os-keypairs", {"keypair": {"name": "Spare", "public_key": PUBLIC_KEY}}, "name"),
    "flavor": _post("flavors", "/flavors", {"flavor": _FLAVOR}, user="admin"),
    "flavor access": _change(
        "flavors", "flavor", "/flavors/<flavor>/action", {"addTenantAccess": {"tenant": "<project>"}}, "", user="admin"
    ),
    "extra spec": _change(
        "flavors", "flavor", "/flavors/<flavor>/os-extra_specs", {"extra_specs": {"hw:cpu_policy": "shared"}},
        "hw:cpu_policy", user="admin",
    ),
    "aggregate": _post("aggregates", "/os-aggregates", {"aggregate": {"name": "Rack"}}, user="admin"),
    "aggregated host": _change(
        "aggregates", "aggregate", "/os-aggregates/<aggregate>/action", {"add_host": {"host": "sim-0003"}}, "sim-0003",
        user="admin",
    ),
    "server group": _post("server groups", "/os-server-groups", _GROUP),
    "volume": _VOLUME,
    "second volume": _VOLUME,
    "bootable volume": _post("volumes", "/volumes", {"volume": {"size": 1, "imageRef": "<image>"}}, service="volume"),
    "snapshot": _post(
        "snapshots", "/snapshots", {"snapshot": {"volume_id": "<volume>"}}, parts=("volume",), service="volume",
    ),
    "port": _post("ports", "/ports", {"port": {"network_id": "<network>"}}, service="network"),
    "security group": _post(
        "security groups", "/security-groups", {"security_group": {"name": "Web"}}, service="network",
    ),
    "rule": _post(
        "security groups", "/security-group-rules", {"security_group_rule": _RULE}, parts=("security group",),
        service="network",
    ),
    "floating ip": _post("floating ips", "/floatingips", _FLOATING, service="network"),
    "floating address": _find(
        "/floatingips/<floating ip>", "floatingip", "floating_ip_address", parts=("floating ip",), service="network"
    ),
    "server": _server(metadata={"Colour": "Blue"}, tags=["Red", "green"]),
    "request": _find("/servers/<server>/os-instance-actions", "instanceActions", 0, "request_id", parts=("server",)),
    "reported server": Recipe(_wait_for_report, ("servers",), ("server",)),
    "console token": Recipe(_find_console_token, ("servers",), ("server",)),
    "networked server": _server(
        kinds=WITH_PORTS, parts=("key", "security group"), name="Db.one", flavorRef="84", key_name="<key>",
        networks=NETWORKS, security_groups=[{"name": "<security group>"}],
        user_data=USER_DATA, description="Some text", accessIPv4="192.0.2.7", accessIPv6="2001:db8::7",
        metadata={"Role": "Db"}, tags=["Red"], availability_zone="nova",
    ),
    "fixed address": _find(
        "/servers/<networked server>/ips", "addresses", "private", 0, "addr", parts=("networked server",)
    ),
    "attached volume": Recipe(_attach_volume, ("servers",), ("networked server", "second volume")),
    "attached port": Recipe(_attach_port, WITH_PORTS, ("networked server", "port")),
    "associated address": Recipe(_associate_address, ("floating ips",), ("networked server", "floating address")),
    "grouped server": _server(parts=("server group",), hints={"group": "<server group>"}),
    "volume backed server": _server(kinds=("servers", "volumes"), imageRef="", block_device_mapping_v2=[ROOT_VOLUME]),
    "active server": _server(),
    "large server": _server(flavorRef="2"),
    "stopped server": _server({"os-stop": None}),
    "paused server": _server({"pause": None}),
    "suspended server": _server({"suspend": None}),
    "rescued server": _server({"rescue": None}),
    "resized server": _server(_RESIZE),
    "migrated server": _server({"migrate": None}, {"confirmResize": None}),
    "offloaded server": _server({"shelve": None}, kinds=("servers", "images")),
    "failed server": _server({"os-resetState": {"state": "error"}}),
    "locked server": _server({"lock": {"locked_reason": "In use"}}),
    "huge flavor": _post(
        "flavors", "/flavors", {"flavor": {"name": "huge", "id": "huge", "ram": 64, "vcpus": 1, "disk": 100_000_000}},
        user="admin",
    ),
    "unscheduled server": _server(parts=("huge flavor",), name="nowhere", flavorRef="<huge flavor>"),
    "deleted server": Recipe(_delete_server, ("servers",)),
}  # fmt: skip
