"""Random requests of users to Kilonova after the switch, among them some whose data Nova's tables cannot hold."""

from concurrent.futures import ThreadPoolExecutor
from random import Random

from tests.openstack.access import ETC, User, wait_long
from tests.takeover.aging.pristine import LARGER_WITH_EPHEMERAL
from tests.takeover.aging.real_kilonova import URLS

_TEXTS = ("web 🚀", "🚀" * 60, "ü" * 255, "x" * 255, "Grüße", "cafe\u0301", "'; --", "日本語")
_SIMILAR = (("deploy", "Deploy", "DEPLOY"), ("role", "Role", "ROLE"))
_SIMILAR_TAGS = (("a", "A", "á"), ("🚀", "🎉"), ("straße", "strase", "Straße"), ("b", "b "))
_DEVICE_TAG = "🚀"
_SERVERS_AT_ONCE, _SMALL_REQUESTS = 4, 10


class Session:
    """A user of Kilonova's API. Methods raise AssertionError if it refuses a request, or a server fails."""

    def __init__(self, user):
        self.user, self._compute = user, user.compute

    def call(self, method, path, body=None):
        return self._compute.call(method, URLS[0] + path, body)

    def show(self, server):
        return self.call("GET", f"/servers/{server}")["server"]

    def becomes(self, server, *statuses):
        def has_no_task():
            shown = self.show(server)
            return shown["OS-EXT-STS:task_state"] is None and shown["status"] != "BUILD" and shown

        shown = wait_long(has_no_task, seconds=90, interval=0.2, explain=lambda: self.show(server))
        assert shown["status"] in statuses, f"it is {shown['status']}, not {statuses}: {self._explain(server)}"

    def act(self, server, action, body, *statuses):
        self.call("POST", f"/servers/{server}/action", {action: body})
        self.becomes(server, *statuses)

    def lacks(self, path):
        return self._compute.lacks(URLS[0] + path)

    def _explain(self, server):
        latest = self.call("GET", f"/servers/{server}/os-instance-actions")["instanceActions"][0]
        action = self.call("GET", f"/servers/{server}/os-instance-actions/{latest['request_id']}")["instanceAction"]
        return self.show(server).get("fault", {}).get("message"), [row.get("details") for row in action["events"]]


def rename(session, server, random):
    session.call(
        "PUT", f"/servers/{server}", {"server": {random.choice(("name", "description")): random.choice(_TEXTS)}}
    )


def set_metadata(session, server, random):
    metadata = {key: random.choice(_TEXTS) for key in random.choice(_SIMILAR)}
    session.call("POST", f"/servers/{server}/metadata", {"metadata": metadata})


def set_tags(session, server, random):
    session.call("PUT", f"/servers/{server}/tags", {"tags": random.choice(_SIMILAR_TAGS)})


def lock_with_reason(session, server, random):
    session.call("POST", f"/servers/{server}/action", {"lock": {"locked_reason": random.choice(_TEXTS)}})


def create_key_pair(session, _server, random):
    name = random.choice(random.choice(_SIMILAR))
    if session.lacks(f"/os-keypairs/{name}"):
        key = f"{(ETC / 'ssh-key.pub').read_text().strip()} {random.choice(_TEXTS)}"
        session.call("POST", "/os-keypairs", {"keypair": {"name": name, "public_key": key}})


def create_group(session, _server, random):
    policy = random.choice(("affinity", "soft-anti-affinity"))
    session.call("POST", "/os-server-groups", {"server_group": {"name": random.choice(_TEXTS), "policy": policy}})


def stop_and_start(session, server, _random):
    session.act(server.uuid, "os-stop", None, "SHUTOFF")
    session.act(server.uuid, "os-start", None, "ACTIVE")


def pause(session, server, random):
    session.act(server.uuid, *random.choice((("pause", None, "PAUSED"), ("suspend", None, "SUSPENDED"))))


def resize(session, server, random):
    flavor = LARGER_WITH_EPHEMERAL if session.show(server.uuid)["flavor"]["ephemeral"] else "3"  # disks cannot shrink
    session.act(server.uuid, "resize", {"flavorRef": flavor}, "VERIFY_RESIZE")
    session.call("POST", f"/servers/{server.uuid}/action", {random.choice(("confirmResize", "revertResize")): None})
    wait_long(lambda: session.show(server.uuid)["status"] != "VERIFY_RESIZE", seconds=90)  # a confirmation has no task
    session.becomes(server.uuid, "ACTIVE")


def live_migrate(session, server, _random):
    before = session.show(server.uuid)["OS-EXT-SRV-ATTR:host"]
    session.act(server.uuid, "os-migrateLive", {"host": None, "block_migration": "auto"}, "ACTIVE")
    assert session.show(server.uuid)["OS-EXT-SRV-ATTR:host"] != before, "it has not moved"


def shelve(session, server, _random):
    session.act(server.uuid, "shelve", None, "SHELVED", "SHELVED_OFFLOADED")
    wait_long(lambda: session.show(server.uuid)["status"] == "SHELVED_OFFLOADED", seconds=90)


def change_interfaces(session, server, random):
    path = f"/servers/{server.uuid}/os-interface"
    if (attached := session.call("GET", path)["interfaceAttachments"]) and random.getrandbits(1):
        session.call("DELETE", f"{path}/{attached[-1]['port_id']}")
        wait_long(lambda: len(session.call("GET", path)["interfaceAttachments"]) < len(attached), seconds=90)
    else:
        session.call("POST", path, {"interfaceAttachment": {"net_id": _find_network(session), "tag": _DEVICE_TAG}})


def change_volumes(session, server, _random):
    path, cinder = f"/servers/{server.uuid}/os-volume_attachments", session.user.volume
    if server.data_volume and (volume := server.data_volume["volume_id"]) in server.expected["volumes"]:
        session.call("DELETE", f"{path}/{volume}")
        status = "available"
    else:
        volume, status = cinder.create("volume", size=1)["id"], "in-use"
        wait_long(lambda: cinder.get(f"/volumes/{volume}")["volume"]["status"] == "available", seconds=90)
        session.call("POST", path, {"volumeAttachment": {"volumeId": volume, "tag": _DEVICE_TAG}})
    wait_long(lambda: cinder.get(f"/volumes/{volume}")["volume"]["status"] == status, seconds=90)


def delete(session, server, _random):
    session.call("DELETE", f"/servers/{server.uuid}")
    wait_long(lambda: session.lacks(f"/servers/{server.uuid}"), seconds=90)


def create(session, _server, random):
    image = session.user.image.get("/images?sort=created_at:asc")["images"][0]["id"]
    fields = {"name": random.choice(_TEXTS), "flavorRef": "1", "imageRef": image, "key_name": "deploy"}
    fields |= {"networks": [{"uuid": _find_network(session)}], "tags": random.choice(_SIMILAR_TAGS)}
    session.becomes(session.call("POST", "/servers", {"server": fields})["server"]["id"], "ACTIVE")


def _find_network(session):
    return session.user.network.get("/networks?name=private")["networks"][0]["id"]


def _make_active(session, server):
    status = session.show(server.uuid)["status"]
    if status == "SHELVED_OFFLOADED":
        session.act(server.uuid, "unshelve", None, "ACTIVE")
    elif status != "ACTIVE":
        session.act(server.uuid, "reboot", {"type": "HARD"}, "ACTIVE")


_OF_DATA = (rename, set_metadata, set_tags, lock_with_reason, create_key_pair, create_group)
_OF_GUESTS = (stop_and_start, pause, resize, live_migrate, shelve, change_interfaces, change_volumes, delete)


class Users:
    """A member, and an administrator who can act on the servers of every project."""

    def __init__(self):
        self._member, self._admin = Session(User("demo", "demo")), Session(User("admin", "demo"))

    def send_requests(self, servers, random):
        """Operate some servers at once, create one, and change data. Returns a line for each failure."""
        operable = [server for server in servers if server.operable and server.expected.get("deleted") is False]
        chosen = random.sample(operable, min(_SERVERS_AT_ONCE, len(operable)))
        jobs = [(self._choose(server, random), server, Random(random.random())) for server in chosen]
        with ThreadPoolExecutor(len(jobs) + 1) as pool:
            created = pool.submit(self._send, create, self._member, None, Random(random.random()))
            faults = [*pool.map(lambda job: self._operate(*job), jobs), created.result()]
        listed = self._admin.call("GET", "/servers/detail?all_tenants=1")["servers"]
        listed = [row for row in listed if row["OS-SRV-USG:launched_at"]]
        stable = [row for row in listed if row["status"] in ("ACTIVE", "SHUTOFF", "PAUSED")]
        for _ in range(_SMALL_REQUESTS):
            request, server = random.choice(_OF_DATA), random.choice(sorted(stable, key=lambda row: row["created"]))
            session = self._member if request in (create_key_pair, create_group) else self._admin
            faults.append(self._send(request, session, server["id"], random))
        return [fault for fault in faults if fault]

    def _choose(self, server, random):
        is_alone_in_zone = server.row["availability_zone"] == "east"
        return random.choice([row for row in _OF_GUESTS if not (is_alone_in_zone and row in (resize, live_migrate))])

    def _operate(self, request, server, random):
        try:
            _make_active(self._admin, server)
        except AssertionError as error:
            return f"starting server {server.uuid}: {error}"
        return self._send(request, self._admin, server, random)

    def _send(self, request, session, server, random):
        try:
            request(session, server, random)
        except AssertionError as error:
            return f"{request.__name__} of server {getattr(server, 'uuid', server)}: {error}"
        return None
