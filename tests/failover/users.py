"""Users who create, move and delete servers and attach volumes, and follow each operation to its outcome."""

import random
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass

from tests.failover.history import Operation
from tests.failover.region import CELLS
from tests.support.resources import VOLUME, image, network, root_volume

_MOST = 5  # servers of a user; together they want more than the quota
_PAUSE = 0.5  # seconds between two turns of a user
_HOST = "OS-EXT-SRV-ATTR:host"
_ATTACHED = "os-extended-volumes:volumes_attached"


@dataclass(frozen=True)
class Action:
    """after: the status in which it is requested. is_done: gets the server before the request, and now."""

    name: str
    after: str
    body: Callable[[dict], dict]
    is_done: Callable[[dict, dict], bool]


def _reaches(*statuses):
    return lambda _, server: server["status"] in statuses


def _resize(server):
    return {"resize": {"flavorRef": "1" if server["flavor"]["ram"] < 512 else "42"}}


_LIVE = {"os-migrateLive": {"host": None, "block_migration": "auto"}}
ACTIONS = (
    Action("live migrate", "ACTIVE", lambda _: _LIVE, lambda old, new: old[_HOST] != new[_HOST]),
    Action("migrate", "ACTIVE", lambda _: {"migrate": None}, _reaches("VERIFY_RESIZE")),
    Action("resize", "ACTIVE", _resize, _reaches("VERIFY_RESIZE")),
    Action("confirm", "VERIFY_RESIZE", lambda _: {"confirmResize": None}, _reaches("ACTIVE", "SHUTOFF")),
    Action("revert", "VERIFY_RESIZE", lambda _: {"revertResize": None}, _reaches("ACTIVE", "SHUTOFF")),
    Action("shelve", "ACTIVE", lambda _: {"shelve": None}, _reaches("SHELVED_OFFLOADED")),
    Action("unshelve", "SHELVED_OFFLOADED", lambda _: {"unshelve": None}, _reaches("ACTIVE")),
    Action("start", "SHUTOFF", lambda _: {"os-start": None}, _reaches("ACTIVE")),
)


class User(threading.Thread):
    """A member, for whom an administrator reads and moves servers. groups: the id for each policy.

    It starts operations until `finish` is set, and then follows the open ones until `give_up` is set.
    """

    def __init__(self, name, seed, region, groups, volumes):
        super().__init__(name=name, daemon=True)
        self._member, self._admin = (region.login(one, one).at("2.96") for one in ("demo", "admin"))
        self._chance, self._history, self._groups, self._volumes = random.Random(seed), region.history, groups, volumes
        self._image, self._network = image(self._member), network(self._member)
        self._servers, self._seen = {}, set()  # each server's open operation with its test of completion, or None
        self._deleted = set()  # the servers whose deletion was, or may have been, accepted
        self.finish, self.give_up, self.has_finished = threading.Event(), threading.Event(), False

    def run(self):
        while not self.give_up.wait(_PAUSE):
            busy = [server for server, pending in self._servers.items() if pending]
            if self.finish.is_set():
                if not busy:
                    break
                self._visit(self._chance.choice(busy))
            elif self._chance.random() < 0.05:
                self._adopt_servers()
            elif not self._servers or (len(self._servers) < _MOST and self._chance.random() < 0.25):
                self._create()
            else:
                self._visit(self._chance.choice(list(self._servers)))
        self.has_finished = True

    def _create(self):
        policy = self._chance.choice(["none", "none", "anti-affinity", "anti-affinity", "affinity"])
        root = "volume" if self._chance.random() < 0.15 else "image"
        server = {"name": f"{self.name} {policy} {root}", "flavorRef": "42", "networks": [{"uuid": self._network}]}
        if root == "volume":
            server["block_device_mapping_v2"] = [root_volume(self._image)]
        else:
            server["imageRef"] = self._image
        server["availability_zone"] = "cell1" if policy == "affinity" else self._chance.choice(list(CELLS))
        hints = {"os:scheduler_hints": {"group": self._groups[policy]}} if policy in self._groups else {}
        sent, response = time.monotonic(), self._member.request("POST", "/servers", {"server": server} | hints)
        if response.status == 202:
            self._add(response.body["server"]["id"], server["name"], sent, response.headers["x-openstack-request-id"])

    def _adopt_servers(self):
        """Find the servers whose creation got no result."""
        response = self._member.request("GET", f"/servers?name=^{self.name}")
        for server in response.body["servers"] if response.status == 200 else ():
            if server["id"] not in self._seen and "name" in server:
                self._add(server["id"], server["name"], time.monotonic(), "adopted")

    def _add(self, server, name, sent, request_id):
        self._seen.add(server)
        _, self._history.groups[server], root = name.split()
        self._history.on_volumes.extend([server] if root == "volume" else [])
        self._begin(Operation("create", server, sent, request_id), lambda now: now["status"] == "ACTIVE")

    def _begin(self, operation, is_done):
        self._history.operations.append(operation)
        self._deleted.update([operation.server] if operation.kind == "delete" else [])
        self._end(operation.server, "superseded")
        self._servers[operation.server] = operation, is_done

    def _end(self, server, outcome):
        if pending := self._servers.get(server):
            pending[0].outcome, pending[0].ended = outcome, time.monotonic()
        self._servers[server] = None

    def _visit(self, id_):
        response, pending = self._admin.request("GET", f"/servers/{id_}"), self._servers[id_]
        is_deleting = bool(pending) and pending[0].kind == "delete"
        if response.status == 404 and id_ in self._deleted:  # a deletion that got 503 can take effect much later
            self._end(id_, "completed" if is_deleting else "superseded")
            del self._servers[id_]
        if response.status != 200 or (server := response.body["server"])["status"] == "UNKNOWN":
            return
        if pending and (outcome := self._find_outcome(server, *pending)):
            self._end(id_, outcome)
        elif self.finish.is_set() or is_deleting:
            return
        elif self._chance.random() < (0.03 if pending else 0.12) or (not pending and server["status"] == "ERROR"):
            self._request("delete", server, lambda _: False, "DELETE", "")
        elif not pending:
            self._operate(server)

    def _find_outcome(self, server, operation, is_done):
        if server["OS-EXT-STS:task_state"] is not None or server["status"] == "BUILD":
            return ""
        if is_done(server):
            return "completed"
        if not operation.request_id:
            return "unknown"
        if operation.kind == "create":
            return "failed" if server["status"] == "ERROR" and server.get("fault", {}).get("message") else ""
        action = self._admin.request("GET", f"/servers/{server['id']}/os-instance-actions/{operation.request_id}")
        return "failed" if action.status == 200 and action.body["instanceAction"]["message"] else ""

    def _operate(self, server):
        actions = [action for action in ACTIONS if action.after == server["status"]]
        if server["status"] == "ACTIVE" and self._chance.random() < 0.35:
            self._change_volume(server, self._chance.choice(self._volumes))
        elif actions:
            action = self._chance.choice(actions)
            body, is_done = action.body(server), lambda now: action.is_done(server, now)
            self._request(action.name, server, is_done, "POST", "/action", body, self._admin)

    def _change_volume(self, server, volume):
        def is_listed(shown):
            return any(one["id"] == volume for one in shown[_ATTACHED])

        def is_attached(now):
            response = self._member.request("GET", f"/volumes/{volume}", service=VOLUME)
            return is_listed(now) and response.status == 200 and response.body["volume"]["status"] == "in-use"

        if is_listed(server):
            self._request(
                "detach", server, lambda now: not is_listed(now), "DELETE", f"/os-volume_attachments/{volume}"
            )
        else:
            body = {"volumeAttachment": {"volumeId": volume}}
            self._request("attach", server, is_attached, "POST", "/os-volume_attachments", body)

    def _request(self, kind, server, is_done, method, path, body=None, client=None):
        sent, response = (
            time.monotonic(),
            (client or self._member).request(method, f"/servers/{server['id']}{path}", body),
        )
        if response.status < 300 or response.status >= 500:
            request_id = response.headers["x-openstack-request-id"] if response.status < 300 else ""
            self._begin(Operation(kind, server["id"], sent, request_id), is_done)
