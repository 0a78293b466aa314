"""A port with a resource request records its provider on binding, and loses it on release."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from kilonova.compute.servers.network.interfaces import AttachInterface
from kilonova.compute.servers.network.port_ownership import SERVER_PROFILE_KEY
from kilonova.core.scheduling.port_resources import get_request_groups, with_allocation
from kilonova.workflows import interfaces
from kilonova.workflows.steps import ports

PORT = "p1"
GROUPS = {"request_groups": [{"id": "bw", "resources": {"X": 1}}, {"id": "pps", "resources": {"Y": 1}}]}
OLD_FORM = {"resources": {"X": 1}, "required": []}


class Network:
    """A fake network client with one user-created port."""

    def __init__(self) -> None:
        self.port: dict[str, Any] = {
            "id": PORT,
            "network_id": "n",
            "mac_address": "m",
            "device_id": "",
            "binding:profile": {"capabilities": []},
        }

    def show_port(self, port: str) -> dict[str, Any]:
        return self.port

    def list_bindings(self, port: str) -> list[dict[str, Any]]:
        return []

    def update_port(self, port: str, body: dict[str, Any]) -> dict[str, Any]:
        self.port |= body
        return self.port

    def list_ports(self, **filters: Any) -> list[dict[str, Any]]:
        return [self.port] if self.port["device_id"] == filters["device_id"] else []


def interface(asked: dict[str, Any] | None) -> dict[str, Any]:
    network = {"id": "n", "label": "", "mtu": 1500}
    return {"network": network, "port": PORT} | ({"resource_request": asked} if asked else {})


@pytest.mark.parametrize(
    ("asked", "mappings", "allocation"),
    [
        (None, {"": ["root"]}, None),
        (OLD_FORM, {"": ["root"], PORT: ["agent"]}, "agent"),
        (GROUPS, {"": ["root"], "bw": ["ovs"], "pps": ["switch"]}, {"bw": "ovs", "pps": "switch"}),
        (OLD_FORM, {"": ["root"]}, None),  # a host that was forced past Placement
    ],
)
def test_a_port_records_its_resource_provider_until_it_is_released(
    asked: dict[str, Any] | None, mappings: dict[str, list[str]], allocation: Any
) -> None:
    network = Network()
    api: Any = SimpleNamespace(network=network)
    server: Any = SimpleNamespace(uuid="s", host="h", availability_zone="nova", project_id="p")
    ports.ensure(api, server, [with_allocation(interface(asked), mappings)], [], may_exist=False)
    profile = {"capabilities": []} | ({} if allocation is None else {"allocation": allocation})
    assert network.port["binding:profile"] == profile
    assert (network.port["device_id"], network.port["binding:host_id"]) == ("s", "h")
    ports.release(api, "s", "p", [PORT])
    assert network.port["binding:profile"] == {"capabilities": []}
    assert network.port["device_id"] == ""


def test_the_suffixes_that_were_asked_for_are_those_that_are_looked_up() -> None:
    assert [group.requester for group in get_request_groups(interface(OLD_FORM))] == [PORT]
    assert [group.requester for group in get_request_groups(interface(GROUPS))] == ["bw", "pps"]


class NetworkWithExistingPort:
    """A fake network client in which a port already names the server as its device."""

    def __init__(self, profile: dict[str, Any]) -> None:
        self.ports = [self._port("there") | {"binding:profile": profile}]

    def _port(self, key: str) -> dict[str, Any]:
        return {"id": key, "network_id": "n", "mac_address": key, "device_id": "s", "binding:profile": {}}

    def list_ports(self, **filters: Any) -> list[dict[str, Any]]:
        return self.ports

    def update_port(self, port: str, body: dict[str, Any]) -> dict[str, Any]:
        return next(one for one in self.ports if one["id"] == port) | body

    def create_port(self, body: dict[str, Any]) -> dict[str, Any]:
        return self._port("new") | body


@pytest.mark.parametrize(
    ("profile", "taken"), [({SERVER_PROFILE_KEY: "s"}, "there"), ({SERVER_PROFILE_KEY: "another"}, "new"), ({}, "new")]
)
def test_a_step_that_is_repeated_takes_the_port_that_it_made_and_no_other(profile: dict[str, Any], taken: str) -> None:
    api: Any = SimpleNamespace(network=NetworkWithExistingPort(profile))
    server: Any = SimpleNamespace(uuid="s", host="h", availability_zone="nova", project_id="p")
    (vif,) = ports.ensure(api, server, [interface(None) | {"port": None}], [], may_exist=True)
    assert vif["id"] == taken


def test_a_port_that_the_network_service_could_not_bind_is_named() -> None:
    params = AttachInterface("key", {"id": PORT, "vif_type": "binding_failed"})
    run: Any = SimpleNamespace(params=params)
    api: Any = None
    with pytest.raises(ports.BindingFailed, match="Binding failed for port p1"):
        interfaces.plug(api, run)
