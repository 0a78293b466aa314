"""Users who create, change and delete servers, and remember what the API has confirmed."""

import random
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

from keystoneauth1.exceptions import ConnectionError as Unreachable

from tests.openstack.access import User

_ACTIONS = ({"os-stop": None}, {"os-start": None}, {"reboot": {"type": "HARD"}}, {"pause": None}, {"unpause": None})
_MAX_SERVERS = 60


class WorkingUsers:
    """Half of their requests concern the host in `focus`.

    servers: the host of each one that must exist. deleted: those that must not.
    values: what each one's metadata may be.
    failures: the host and the status of each request that has failed for another reason than a server's state.
    """

    def __init__(self, cloud, hosts):
        self._cloud, self._hosts, self._random = cloud, hosts, random.Random(1)
        self._compute = User("admin", "demo").compute
        self.focus, self.servers, self.deleted, self.values = hosts[0], {}, set(), {}
        self.failures, self.counts, self.uncertain = [], Counter(), set()

    @contextmanager
    def working(self):
        stop = threading.Event()

        def work():
            while not stop.wait(0.25):
                self.step()

        with ThreadPoolExecutor(1) as pool:
            worker = pool.submit(work)
            try:
                yield
            finally:
                stop.set()
            worker.result()

    def step(self):
        host = self._random.choice((self.focus, self._random.choice(self._hosts)))
        own, chance = sorted(uuid for uuid in self.servers if self.servers[uuid] == host), self._random.random()
        if not own or (chance < 0.2 and len(self.servers) < _MAX_SERVERS):
            self.create(host)
        elif chance < 0.35:
            self._delete(self._random.choice(own))
        elif chance < 0.7:
            self._set_value(self._random.choice(own))
        else:
            self._act(self._random.choice(own), self._random.choice(_ACTIONS))

    def create(self, host):
        networks = self._random.choice(("none", "none", [{"uuid": self._cloud.network}]))
        server = {"name": "work", "flavorRef": "42", "imageRef": self._cloud.image, "networks": networks, "host": host}
        if response := self._send(host, "POST", "/servers", {"server": server}):
            uuid = response.json()["server"]["id"]
            self.servers[uuid], self.values[uuid] = host, {None}
            assert self._read(uuid) in (None, {}), "a new server is not listed"

    def _delete(self, uuid):
        self.uncertain.add(uuid)
        if self._send(self.servers.pop(uuid), "DELETE", f"/servers/{uuid}"):
            self.deleted.add(uuid)

    def _act(self, uuid, action):
        """Until Nova has scheduled a server, it answers `os-stop` and `os-start` with 404, also without a front."""
        if action.keys().isdisjoint(("os-stop", "os-start")) or self._read(uuid, "OS-EXT-SRV-ATTR:host"):
            self._send(self.servers[uuid], "POST", f"/servers/{uuid}/action", action)

    def _set_value(self, uuid):
        self.values[uuid].add(value := str(self.counts.total()))
        if self._send(self.servers[uuid], "POST", f"/servers/{uuid}/metadata", {"metadata": {"value": value}}):
            self.values[uuid] = {value}
            assert self._read(uuid) in (None, {"value": value}), "a list lacks a change"

    def _read(self, uuid, field="metadata"):
        """Return a field of a server from a list; None if the API is down."""
        listed = self._send(None, "GET", f"/servers/detail?uuid={uuid}")
        return next((row[field] for row in listed.json()["servers"]), "missing") if listed else None

    def _send(self, host, method, path, body=None):
        """Return the response if it is a success."""
        response = None
        with suppress(Unreachable):
            response = self._compute.send(method, path, body)
        self.counts[status := 0 if response is None else response.status_code] += 1
        if not response and status != 409:
            self.failures.append((host, status, f"{method} {path} {status and response.text}"))
        return response or None
