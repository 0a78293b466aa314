"""The resources of `kilonova doctor --boot`: chooses or creates them, waits for them, and removes them."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Final, TypeVar

from kilonova.clients import pagination
from kilonova.clients.rest import Doc, RestClient
from kilonova.core import clock
from kilonova.operate.doctor.report import Problem

T = TypeVar("T")

NAME: Final = "kilonova-doctor"
_COLLECTIONS: Final = {
    "server": ("compute", "/servers"),
    "volume": ("cinder", "/volumes"),
    "port": ("neutron", "/v2.0/ports"),
    "subnet": ("neutron", "/v2.0/subnets"),
    "network": ("neutron", "/v2.0/networks"),
}
_POLL_SECONDS: Final = 0.5
_NOT_BOOTABLE: Final = ("aki", "ari")
_GIB: Final = 1 << 30


@dataclass
class Resources:
    """clients: by the name of their service. seconds: for each wait. created: kinds and ids, oldest first."""

    clients: Mapping[str, RestClient]
    seconds: float
    created: list[tuple[str, str]] = field(default_factory=list)

    def at(self, kind: str, key: str | None = None) -> tuple[RestClient, str]:
        """Return the client and the path of a collection, or of one resource."""
        service, path = _COLLECTIONS[kind]
        return self.clients[service], path if key is None else f"{path}/{key}"

    def create(self, kind: str, **fields: object) -> str:
        """Create a resource, and return its id."""
        rest, path = self.at(kind)
        key: str = rest.call("POST", path, json={kind: {"name": NAME, **fields}})[kind]["id"]
        self.created.append((kind, key))
        return key

    def show(self, kind: str, key: str) -> Doc:
        """Return a resource."""
        rest, path = self.at(kind, key)
        return dict(rest.get(path)[kind])

    def until(self, look: Callable[[], T], seconds: float | None = None) -> T | None:
        """Return the first true value; None if there is none in time."""
        deadline = clock.monotonic() + min(seconds or self.seconds, self.seconds)
        while not (found := look()):
            if clock.monotonic() >= deadline:
                return None
            clock.sleep(_POLL_SECONDS)
        return found

    def settled(self, kind: str, key: str, *passing: str) -> Doc:
        """Return a resource, once it has left these statuses or the time is over."""
        self.until(lambda: self.show(kind, key)["status"] not in passing)
        return self.show(kind, key)

    def remove_all(self) -> str:
        """Delete what was created, newest first. Raises Problem, which names all that is left."""
        left = []
        for kind, key in reversed(self.created):
            try:
                self._remove(kind, key)
            except Exception as error:
                left.append(f"The {kind} {key} is left: {error}")
        if left:
            raise Problem(" ".join(left))
        return ", ".join(kind for kind, _ in reversed(self.created)) or "nothing was created"

    def _remove(self, kind: str, key: str) -> None:
        rest, path = self.at(kind, key)
        if kind == "volume":
            self.settled(kind, key, "creating", "detaching")
        if (response := rest.request("DELETE", path)).status != 404:
            rest.expect(response)
        if not self.until(lambda: rest.request("GET", path).status == 404):
            raise Problem(f"it is still {self.show(kind, key)['status']}.")

    def image(self, wanted: str | None) -> Doc:
        """Return the image with this name or id; without one, the smallest public image."""
        filters = {"status": "active", "visibility": None if wanted else "public"}
        images = pagination.read_all(self.clients["glance"].get, "/v2/images", "images", filters)
        usable = [one for one in _named(images, wanted) if one["disk_format"] not in _NOT_BOOTABLE]
        if not usable:
            raise Problem(f"There is no active image {wanted or 'that is public'}.", "--image")
        return min(usable, key=lambda one: one["size"] or 0)

    def flavor(self, wanted: str | None, image: Doc) -> Doc:
        """Return the flavor with this name or id; without one, the smallest that the image fits."""
        flavors = _named(pagination.read_all(self.clients["compute"].get, "/flavors/detail", "flavors"), wanted)
        disk = max((image.get("min_disk") or 0) * _GIB, image.get("virtual_size") or 0, image["size"] or 1)
        fitting = [one for one in flavors if one["ram"] >= (image.get("min_ram") or 0) and one["disk"] * _GIB >= disk]
        if not (usable := flavors if wanted else fitting):
            raise Problem(f"There is no flavor {wanted or 'that the image fits'}.", "--flavor")
        return min(usable, key=lambda one: (one["ram"], one["vcpus"], one["disk"]))

    def network(self, wanted: str | None) -> str:
        """Return the id of the network with this name or id; without one, that of a new, isolated network."""
        if wanted is None:
            made = self.create("network")
            self.create("subnet", network_id=made, cidr="192.0.2.0/24", ip_version=4)
            return made
        rest, path = self.at("network")
        found = _named(pagination.read_all(rest.get, path, "networks", {"fields": ["id", "name"]}), wanted)
        if len(found) != 1:
            raise Problem(f"There are {len(found)} networks {wanted}.", "--network")
        return str(found[0]["id"])


def _named(resources: list[Doc], wanted: str | None) -> list[Doc]:
    return [one for one in resources if wanted is None or wanted in (one["id"], one["name"])]
