"""Creates, polls and deletes the temporary server, port, volume and network of `kilonova doctor --boot`."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Final, TypeVar

from kilonova.clients import pagination
from kilonova.clients.rest import Doc, RestClient
from kilonova.core import clock
from kilonova.operate.doctor.report import CheckFailed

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
class BootTestResources:
    """Creates and tracks the temporary cloud resources of `kilonova doctor --boot`.

    clients: REST clients by service name.
    seconds: the timeout of each wait.
    created: (kind, id) pairs, oldest first.
    """

    clients: Mapping[str, RestClient]
    seconds: float
    created: list[tuple[str, str]] = field(default_factory=list)

    def locate(self, kind: str, key: str | None = None) -> tuple[RestClient, str]:
        """Return the REST client and URL path for a kind of resource, or for the resource with the id `key`."""
        service, path = _COLLECTIONS[kind]
        return self.clients[service], path if key is None else f"{path}/{key}"

    def create(self, kind: str, **fields: object) -> str:
        """Create a server, volume, port, subnet or network, record it for cleanup, and return its id."""
        rest, path = self.locate(kind)
        key: str = rest.call("POST", path, json={kind: {"name": NAME, **fields}})[kind]["id"]
        self.created.append((kind, key))
        return key

    def show(self, kind: str, key: str) -> Doc:
        """Fetch a resource from its service by kind and id."""
        rest, path = self.locate(kind, key)
        return dict(rest.get(path)[kind])

    def wait_until(self, probe: Callable[[], T], seconds: float | None = None) -> T | None:
        """Poll `probe` until it returns a true value, and return that value; None on timeout."""
        deadline = clock.monotonic() + min(seconds or self.seconds, self.seconds)
        while not (value := probe()):
            if clock.monotonic() >= deadline:
                return None
            clock.sleep(_POLL_SECONDS)
        return value

    def wait_for_status_change(self, kind: str, key: str, *pending: str) -> Doc:
        """Wait until a resource is in none of the `pending` statuses, or the timeout expires; return the resource."""
        self.wait_until(lambda: self.show(kind, key)["status"] not in pending)
        return self.show(kind, key)

    def remove_all(self) -> str:
        """Delete all created resources, newest first. Raises CheckFailed naming any that could not be deleted."""
        failures = []
        for kind, key in reversed(self.created):
            try:
                self._remove(kind, key)
            except Exception as error:
                failures.append(f"The {kind} {key} is left: {error}")
        if failures:
            raise CheckFailed(" ".join(failures))
        return ", ".join(kind for kind, _ in reversed(self.created)) or "nothing was created"

    def _remove(self, kind: str, key: str) -> None:
        rest, path = self.locate(kind, key)
        if kind == "volume":
            self.wait_for_status_change(kind, key, "creating", "detaching")
        if (response := rest.request("DELETE", path)).status != 404:
            rest.expect(response)
        if not self.wait_until(lambda: rest.request("GET", path).status == 404):
            raise CheckFailed(f"it is still {self.show(kind, key)['status']}.")

    def find_image(self, name_or_id: str | None) -> Doc:
        """Return the image with this name or id; by default, the smallest public image."""
        filters = {"status": "active", "visibility": None if name_or_id else "public"}
        images = pagination.read_all(self.clients["glance"].get, "/v2/images", "images", filters)
        usable = [image for image in _filter_by_name(images, name_or_id) if image["disk_format"] not in _NOT_BOOTABLE]
        if not usable:
            raise CheckFailed(f"There is no active image {name_or_id or 'that is public'}.", "--image")
        return min(usable, key=lambda image: image["size"] or 0)

    def find_flavor(self, name_or_id: str | None, image: Doc) -> Doc:
        """Return the flavor with this name or id; by default, the smallest flavor that fits the image."""
        flavors = _filter_by_name(
            pagination.read_all(self.clients["compute"].get, "/flavors/detail", "flavors"), name_or_id
        )
        disk = max((image.get("min_disk") or 0) * _GIB, image.get("virtual_size") or 0, image["size"] or 1)
        fitting = [
            flavor
            for flavor in flavors
            if flavor["ram"] >= (image.get("min_ram") or 0) and flavor["disk"] * _GIB >= disk
        ]
        if not (usable := flavors if name_or_id else fitting):
            raise CheckFailed(f"There is no flavor {name_or_id or 'that the image fits'}.", "--flavor")
        return min(usable, key=lambda flavor: (flavor["ram"], flavor["vcpus"], flavor["disk"]))

    def find_or_create_network(self, name_or_id: str | None) -> str:
        """Return the id of the network with this name or id; by default, create an isolated network."""
        if name_or_id is None:
            network_id = self.create("network")
            self.create("subnet", network_id=network_id, cidr="192.0.2.0/24", ip_version=4)
            return network_id
        rest, path = self.locate("network")
        networks = _filter_by_name(
            pagination.read_all(rest.get, path, "networks", {"fields": ["id", "name"]}), name_or_id
        )
        if len(networks) != 1:
            raise CheckFailed(f"There are {len(networks)} networks {name_or_id}.", "--network")
        return str(networks[0]["id"])


def _filter_by_name(resources: list[Doc], name_or_id: str | None) -> list[Doc]:
    return [
        resource for resource in resources if name_or_id is None or name_or_id in (resource["id"], resource["name"])
    ]
