"""Creates, polls and deletes the temporary server, port, volume and network of `kilonova doctor --boot`."""

from __future__ import annotations

import signal
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import field
from functools import partial
from typing import Final, TypeVar

from kilonova.clients import pagination
from kilonova.clients.rest import Doc, RemoteNotFound, RemoteUnavailable, RestClient
from kilonova.core import clock, ids
from kilonova.core.data_classes import dataclass
from kilonova.operate.doctor.report import CheckFailed, format_error

T = TypeVar("T")

NAME: Final = "kilonova-doctor"
_COLLECTIONS: Final = {
    "server": ("compute", "/servers"),
    "volume": ("cinder", "/volumes"),
    "port": ("neutron", "/v2.0/ports"),
    "subnet": ("neutron", "/v2.0/subnets"),
    "network": ("neutron", "/v2.0/networks"),
}
"""The service and the path of each kind of resource, in the order of deletion."""
_POLL_SECONDS: Final = 0.5
_NOT_BOOTABLE: Final = ("aki", "ari")
_GIB: Final = 1 << 30
_WITH_DESCRIPTION: Final = "2.19"


@contextmanager
def defer_interrupt() -> Iterator[None]:
    """Raise the KeyboardInterrupt of a signal only after the block. A second signal raises it at once."""
    received: list[int] = []

    def receive(number: int, _frame: object) -> None:
        received.append(number)
        if len(received) > 1:
            raise KeyboardInterrupt

    numbers = [n for n in signal.valid_signals() if signal.getsignal(n) is signal.default_int_handler]
    try:
        for number in numbers:
            signal.signal(number, receive)
        yield
    finally:
        for number in numbers:
            signal.signal(number, signal.default_int_handler)
        if received:
            raise KeyboardInterrupt


@dataclass
class BootTestResources:
    """Creates and tracks the temporary cloud resources of `kilonova doctor --boot`.

    clients: REST clients by service name.
    seconds: the timeout of each wait.
    created: (kind, id) pairs of the resources that are not deleted yet, oldest first.
    unanswered: the kinds of resources that may exist although the request to create them has failed.
    description: marks the resources of this run, because other runs use the same name.
    network: the id of the network of all test servers, once it is chosen.
    """

    clients: Mapping[str, RestClient]
    seconds: float
    created: list[tuple[str, str]] = field(default_factory=list)
    unanswered: set[str] = field(default_factory=set)
    description: str = field(default_factory=lambda: f"Run {ids.new_uuid()} of kilonova doctor")
    network: str = ""

    def locate(self, kind: str, key: str | None = None) -> tuple[RestClient, str]:
        """Return the REST client and URL path for a kind of resource, or for the resource with the id `key`."""
        service, path = _COLLECTIONS[kind]
        return self.clients[service], path if key is None else f"{path}/{key}"

    def create(self, kind: str, version: str | None = None, /, **fields: object) -> str:
        """Create a server, volume, port, subnet or network, record it for cleanup, and return its id."""
        rest, path = self.locate(kind)
        body = {kind: {"name": NAME, "description": self.description, **fields}}
        with defer_interrupt():
            try:
                key: str = rest.call("POST", path, json=body, version=version)[kind]["id"]
            except (RemoteUnavailable, KeyboardInterrupt):
                self.unanswered.add(kind)
                raise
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

    def build_timeout(self, state: str, fix: str) -> CheckFailed:
        """Return the failure of a wait that has timed out."""
        return CheckFailed(f"{state} after {self.seconds:g} seconds.", f"{fix}, or --boot-timeout")

    def remove_all(self) -> str:
        """Delete all created resources. Raises CheckFailed naming those that are left, also if it is interrupted."""
        try:
            return self.remove(0) or "nothing is left"
        except KeyboardInterrupt:
            left = [f"The {kind} {key} may be left." for kind, key in reversed(self.created)]
            left += [f"A {kind} named {NAME} may be left." for kind in sorted(self.unanswered)]
            raise CheckFailed(" ".join(["It was interrupted.", *left])) from None

    def remove(self, keep: int) -> str:
        """Delete all resources but the oldest `keep`, and return their kinds. Raises CheckFailed naming those left."""
        failures, removed = [], []
        for kind in sorted(self.unanswered):
            try:
                self._find_unanswered(kind)
            except Exception as error:
                failures.append(f"A {kind} named {NAME} may be left: {format_error(error)}")
        for kind, key in sorted(self.created[keep:], key=lambda resource: list(_COLLECTIONS).index(resource[0])):
            try:
                self._remove(kind, key)
            except Exception as error:
                reason = error.details if isinstance(error, CheckFailed) else format_error(error)
                failures.append(f"The {kind} {key} is left: {reason}")
            else:
                self.created.remove((kind, key))
                removed.append(kind)
        if failures:
            raise CheckFailed(" ".join(failures))
        return ", ".join(removed)

    def _find_unanswered(self, kind: str) -> None:
        rest, path = self.locate(kind)
        get = partial(rest.get, version=_WITH_DESCRIPTION if kind == "server" else None)
        path += "/detail" if kind in ("server", "volume") else ""
        for resource in pagination.read_all(get, path, f"{kind}s", {"name": NAME}):
            if resource.get("description") == self.description and (kind, resource["id"]) not in self.created:
                self.created.append((kind, resource["id"]))
        self.unanswered.remove(kind)

    def _remove(self, kind: str, key: str) -> None:
        rest, path = self.locate(kind, key)
        with suppress(RemoteNotFound):
            if kind != "volume" or self._wait_for_release(key) != "deleting":
                rest.call("DELETE", path)
        if not self.wait_until(lambda: rest.request("GET", path).status == 404):
            raise CheckFailed(f"it is still {self.show(kind, key).get('status', 'there')}.")

    def _wait_for_release(self, volume: str) -> str:
        """Wait until Cinder has finished its work on a volume, and return the status."""
        has_server = any(kind == "server" for kind, _ in self.created)
        attached = () if has_server else ("reserved", "attaching", "in-use")
        return str(self.wait_for_status_change("volume", volume, "creating", "detaching", *attached)["status"])

    def find_volume_type(self, name_or_id: str | None) -> str | None:
        """Return the id of the volume type with this name or id; by default None."""
        if name_or_id is None:
            return None
        if "cinder" not in self.clients:
            raise CheckFailed("There are no volume types without Cinder.", "--volume-type")
        types = pagination.read_all(self.clients["cinder"].get, "/types", "volume_types", {"is_public": "None"})
        if not (found := _filter_by_name(types, name_or_id)):
            raise CheckFailed(f"There is no volume type {name_or_id}.", "--volume-type")
        return str(found[0]["id"])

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
            fix = "--flavor; a private flavor needs access for the project of the user that calls Neutron"
            raise CheckFailed(f"There is no flavor {name_or_id or 'that the image fits'}.", fix)
        return min(usable, key=lambda flavor: (flavor["ram"], flavor["vcpus"], flavor["disk"]))

    def choose_network(self, name_or_id: str | None) -> None:
        """Use the network with this name or id; by default, create an isolated network."""
        if name_or_id is None:
            self.network = self.create("network")
            self.create("subnet", network_id=self.network, cidr="192.0.2.0/24", ip_version=4)
            return
        rest, path = self.locate("network")
        networks = _filter_by_name(
            pagination.read_all(rest.get, path, "networks", {"fields": ["id", "name", "subnets"]}), name_or_id
        )
        if len(networks) != 1:
            raise CheckFailed(f"There are {len(networks)} networks {name_or_id}.", "--network")
        if not networks[0]["subnets"]:
            raise CheckFailed(f"The network {name_or_id} has no subnet.", "--network")
        self.network = networks[0]["id"]


def _filter_by_name(resources: list[Doc], name_or_id: str | None) -> list[Doc]:
    return [
        resource for resource in resources if name_or_id is None or name_or_id in (resource["id"], resource["name"])
    ]
