"""A user who sends random requests for their own servers, and tracks each server's expected final state.

An accepted request decides the state, and a refused one changes nothing. A request without a response may have been
accepted: then either state is valid until the next accepted request.
"""

from __future__ import annotations

import json
import random
import threading
import time
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final

from kilonova.clients.rest import TransportError
from kilonova.embedded.volumes.volumes import POOLS
from tests.support.api_client import Response
from tests.support.compute_client import ComputeClient
from tests.support.resources import VOLUME, image, network

GONE: Final = "gone"
_BACK_WITHIN: Final = 60.0  # seconds
_LOST: Final = (500, 502, 503, 504)  # answers after which nobody knows whether the order was taken


@dataclass(frozen=True)
class ServerAction:
    """A server action that the user may request.

    after: the states in which it is requested. to: the states that it may lead to; if empty, the server keeps its
    state. admin: an administrator requests it.
    """

    name: str
    after: tuple[str, ...]
    to: str
    body: Mapping[str, Any] = field(default_factory=dict)
    admin: bool = False


_ALL: Final = ("ACTIVE", "SHUTOFF", "PAUSED", "SUSPENDED")
ORDERS: Final = (
    ServerAction("stop", ("ACTIVE",), "SHUTOFF", {"os-stop": None}),
    ServerAction("start", ("SHUTOFF",), "ACTIVE", {"os-start": None}),
    ServerAction("pause", ("ACTIVE",), "PAUSED", {"pause": None}),
    ServerAction("unpause", ("PAUSED",), "ACTIVE", {"unpause": None}),
    ServerAction("suspend", ("ACTIVE",), "SUSPENDED", {"suspend": None}),
    ServerAction("resume", ("SUSPENDED",), "ACTIVE", {"resume": None}),
    ServerAction("rescue", ("ACTIVE", "SHUTOFF"), "RESCUE", {"rescue": None}),
    ServerAction("unrescue", ("RESCUE",), "ACTIVE", {"unrescue": None}),
    ServerAction("snapshot", _ALL, "", {"createImage": {"name": "snapshot"}}),
    ServerAction("backup", _ALL, "", {"createBackup": {"name": "backup", "backup_type": "daily", "rotation": 1}}),
    ServerAction("crash dump", ("ACTIVE", "PAUSED"), "", {"trigger_crash_dump": None}),
    ServerAction("password", ("ACTIVE",), "", {"changePassword": {"adminPass": "another"}}),
    ServerAction("rebuild", ("ACTIVE", "SHUTOFF"), "", {"rebuild": {"imageRef": "{image}"}}),
    ServerAction(
        "live migration",
        ("ACTIVE", "PAUSED"),
        "",
        {"os-migrateLive": {"host": None, "block_migration": "auto"}},
        admin=True,
    ),
    ServerAction("resize", ("ACTIVE", "SHUTOFF"), "VERIFY_RESIZE", {"resize": {"flavorRef": "{flavor}"}}),
    ServerAction("migrate", ("ACTIVE", "SHUTOFF"), "VERIFY_RESIZE", {"migrate": None}, admin=True),
    ServerAction("confirm", ("VERIFY_RESIZE",), "ACTIVE SHUTOFF", {"confirmResize": None}),
    ServerAction("revert", ("VERIFY_RESIZE",), "ACTIVE SHUTOFF", {"revertResize": None}),
    ServerAction("shelve", _ALL, "SHELVED_OFFLOADED", {"shelve": None}),
    ServerAction("unshelve", ("SHELVED_OFFLOADED",), "ACTIVE", {"unshelve": None}),
    ServerAction("soft reboot", ("ACTIVE",), "ACTIVE", {"reboot": {"type": "SOFT"}}),
    ServerAction("hard reboot", _ALL, "ACTIVE", {"reboot": {"type": "HARD"}}),
)
BY_VOLUME_SERVICE: Final = {"extend_volume": "extend volume", "swap_volume": "swap volume"}
"""Instance actions that the volume service starts, and the orders that make it do so."""
_ONE_HOST_DOWN: Final = threading.Lock()

OWN_VOLUME: Final = "chaos"
"""The name of the users' volumes. One can exist although the answer to its creation was lost."""


@dataclass
class TrackedResource:
    """A user's server, or a volume with the server that it should be attached to. may_be: its valid states."""

    id: str
    may_be: set[str]


@dataclass
class Tally:
    """Counts of accepted, refused and unanswered requests per action. requests: the accepted ones by id."""

    accepted: Counter[str] = field(default_factory=Counter)
    refused: Counter[str] = field(default_factory=Counter)
    lost: Counter[str] = field(default_factory=Counter)
    requests: dict[str, str] = field(default_factory=dict)


def _tries(failure: str) -> Iterator[None]:
    """Yields ten times a second. Raises AssertionError after ten minutes."""
    deadline = time.monotonic() + 600
    while time.monotonic() < deadline:
        yield
        time.sleep(0.1)
    raise AssertionError(failure)


class User:
    """A user who sends random requests. most: the maximum number of the user's servers."""

    def __init__(self, client: ComputeClient, admin: ComputeClient, seed: int, most: int = 4) -> None:
        self._admin = admin.at("2.68")
        self._client, self._chance, self._most = client, random.Random(seed), most
        self._image, self._network = image(client), network(client)
        self.servers: dict[str, TrackedResource] = {}
        self.volumes: dict[str, TrackedResource] = {}
        self.tally = Tally()

    def order(self) -> None:
        """Send one random request."""
        there = [server for server in self.servers.values() if server.may_be != {GONE}]
        if not there or (len(there) < self._most and self._chance.random() < 0.3):
            self._create()
        elif self._chance.random() < 0.05:
            self._chance.choice((self._evacuate, self._delete_and_restore))(self._chance.choice(there))
        elif self._chance.random() < 0.07:
            self._delete(self._chance.choice(there))
        elif self._chance.random() < 0.25:
            self._volume(self._chance.choice(there))
        else:
            self._act(self._chance.choice(there))

    def _create(self) -> None:
        server = {"name": "s", "flavorRef": "42", "imageRef": self._image, "networks": [{"uuid": self._network}]}
        answer = self._ask("create", "POST", "/servers", {"server": server})
        if answer is not None and answer.status == 202:
            made = answer.body["server"]["id"]
            self.servers[made] = TrackedResource(made, {"ACTIVE"})

    def _delete(self, server: TrackedResource) -> None:
        self._given(server, GONE, self._ask("delete", "POST", f"/servers/{server.id}/action", {"forceDelete": None}))
        if GONE in server.may_be:
            for volume in self.volumes.values():
                if server.id in volume.may_be:
                    volume.may_be.add("")

    def _act(self, server: TrackedResource) -> None:
        fitting = [order for order in ORDERS if server.may_be & set(order.after)]
        order = self._chance.choice(fitting or ORDERS)
        text = json.dumps(order.body).replace("{image}", self._image)
        body = json.loads(text.replace("{flavor}", self._chance.choice(("1", "42"))))
        if order.name == "suspend":
            self._overtake_volume_orders(server)
        answer = self._ask(order.name, "POST", f"/servers/{server.id}/action", body, admin=order.admin)
        if order.to:
            self._given(server, order.to, answer)

    def _delete_and_restore(self, server: TrackedResource) -> None:
        if self._host_if_idle(server) is None:
            return
        self._cancel_volume_orders(server)
        self._ask("soft delete", "DELETE", f"/servers/{server.id}")
        for _ in _tries(f"server {server.id} is not restored"):
            answer = self._ask("restore", "POST", f"/servers/{server.id}/action", {"restore": None})
            if answer is not None and answer.status == 404:  # servers are not kept while their host is forced down
                server.may_be = {GONE}
                return
            if (answer is not None and answer.status == 202) or self._host_if_idle(server):
                return

    def _evacuate(self, server: TrackedResource) -> None:
        """An administrator forces the host down, evacuates this server, and brings the host back."""
        host = self._host_if_idle(server)
        if host is None or not _ONE_HOST_DOWN.acquire(blocking=False):
            return
        try:
            service = "/os-services/" + self._insist("GET", f"/os-services?host={host}").body["services"][0]["id"]
            self._insist("PUT", service, {"forced_down": True})
            self._cancel_volume_orders(server)
            self._ask("evacuate", "POST", f"/servers/{server.id}/action", {"evacuate": {}}, admin=True)
            for _ in _tries(f"host {host} stays down"):
                if self._host_if_idle(server):
                    self._insist("POST", "/reconcilers/migrations", {"reconcile": {}}, service="/scheduler")
                    if self._insist("PUT", service, {"forced_down": False}).status == 200:
                        return
        finally:
            _ONE_HOST_DOWN.release()

    def _cancel_volume_orders(self, server: TrackedResource) -> None:
        """The next order may cancel an attachment or a detachment that is under way."""
        listed = self._insist("GET", f"/servers/{server.id}/os-volume_attachments").body["volumeAttachments"]
        for volume in self.volumes.values():
            if server.id in volume.may_be or any(one["volumeId"] == volume.id for one in listed):
                volume.may_be |= {"", server.id}

    def _overtake_volume_orders(self, server: TrackedResource) -> None:
        """A host refuses an attachment or a detachment that reaches it only after the guest is suspended."""
        path = f"/servers/{server.id}/os-volume_attachments"
        listed = {one["volumeId"] for one in self._insist("GET", path).body.get("volumeAttachments", ())}
        for volume in (one for one in self.volumes.values() if server.id in one.may_be or one.id in listed):
            status = self._insist("GET", f"/volumes/{volume.id}", service=VOLUME).body["volume"]["status"]
            if status in ("reserved", "attaching", "detaching"):
                volume.may_be |= {"", server.id}

    def _host_if_idle(self, server: TrackedResource) -> str | None:
        """The host of a server that is ACTIVE and has no task."""
        shown = self._insist("GET", f"/servers/{server.id}").body.get("server", {})
        is_idle = shown.get("status") == "ACTIVE" and shown["OS-EXT-STS:task_state"] is None
        return shown["OS-EXT-SRV-ATTR:host"] if is_idle else None

    def _insist(self, method: str, path: str, body: Any = None, **more: Any) -> Response:
        """An administrator repeats a request until it is answered."""
        for _ in _tries(f"no answer to {method} {path}"):
            with suppress(TransportError):
                if (answer := self._admin.request(method, path, body, **more)).status not in _LOST:
                    break
        return answer

    def _change_volume(self, volume: TrackedResource) -> None:
        """Have the volume service extend an attached volume, or move it to another pool."""
        order, body = self._chance.choice((
            ("extend volume", {"os-extend": {"new_size": self._chance.randint(2, 20)}}),
            ("swap volume", {"os-migrate_volume": {"host": self._chance.choice(POOLS)}}),
        ))  # fmt: skip
        path = f"/volumes/{volume.id}/action"
        self._ask(order, "POST", path, body, admin=True, service=VOLUME, OpenStack_API_Version="volume 3.42")

    def _volume(self, server: TrackedResource) -> None:
        """Attach a free volume, a new one if need be, or change or detach one."""
        attached = [volume for volume in self.volumes.values() if volume.may_be == {server.id}]
        if attached and self._chance.random() < 0.3:
            self._change_volume(attached[0])
            return
        if attached and self._chance.random() < 0.6:
            path = f"/servers/{server.id}/os-volume_attachments/{attached[0].id}"
            self._given(attached[0], "", self._ask("detach volume", "DELETE", path))
            if "PAUSED" in server.may_be:  # its host refuses, unless a later hard reboot comes first
                attached[0].may_be.add(server.id)
            return
        free = [volume for volume in self.volumes.values() if volume.may_be == {""}]
        volume = self._chance.choice(free) if free else self._new_volume()
        if volume is not None:
            body = {"volumeAttachment": {"volumeId": volume.id}}
            path = f"/servers/{server.id}/os-volume_attachments"
            self._given(volume, server.id, self._ask("attach volume", "POST", path, body))

    def _new_volume(self) -> TrackedResource | None:
        answer = self._ask(
            "create volume", "POST", "/volumes", {"volume": {"size": 1, "name": OWN_VOLUME}}, service=VOLUME
        )
        if answer is None or answer.status >= 300:
            return None
        made = answer.body["volume"]["id"]
        self.volumes[made] = TrackedResource(made, {""})
        return self.volumes[made]

    def _wait(self) -> None:
        """Wait until the cloud responds again, so that most requests reach a running cloud."""
        deadline = time.monotonic() + _BACK_WITHIN
        while time.monotonic() < deadline:
            with suppress(TransportError):
                if self._client.status("GET", "/limits") == 200:
                    return
            time.sleep(0.05)

    def _given(self, thing: TrackedResource, to: str, answer: Response | None) -> None:
        """Update a resource's valid states from the response to a request."""
        if answer is None:
            thing.may_be.update(to.split(" "))
        elif answer.status < 300 or (to == GONE and answer.status == 404):
            thing.may_be = set(to.split(" "))

    def _ask(
        self, order: str, method: str, path: str, body: Any = None, *, admin: bool = False, **more: Any
    ) -> Response | None:
        """Send a request; return its response, or None if the outcome is unknown."""
        try:
            answer = (self._admin if admin else self._client).request(method, path, body, **more)
        except TransportError:
            answer = None
        if answer is None or answer.status in _LOST:
            self.tally.lost[order] += 1
            self._wait()
            return None
        (self.tally.accepted if answer.status < 300 else self.tally.refused)[order] += 1
        if answer.status < 300 and path.startswith("/servers"):
            self.tally.requests[answer.headers["x-openstack-request-id"]] = order
        return answer
