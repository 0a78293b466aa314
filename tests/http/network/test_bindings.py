"""Multiple bindings of a port: one is active at a time."""

from __future__ import annotations

from typing import Any

import pytest

SERVER = "5d1dd49e-5b6c-4d7b-9ad4-5d1dd49e5b6c"


@pytest.fixture
def port(demo: Any, service: Any) -> str:
    """The path of a port that is bound to host a, and has an inactive binding on b."""
    network = demo.make("network")["id"]
    made = service.make("port", network_id=network, device_id=SERVER, device_owner="compute:nova", binding__host_id="a")
    path = f"/ports/{made['id']}"
    assert service.call("POST", f"{path}/bindings", {"binding": {"host": "b", "profile": {"x": 1}}})[0] == 201
    return path


def _states(service: Any, port: str, query: str = "") -> dict[str, str]:
    return {binding["host"]: binding["status"] for binding in service.get(f"{port}/bindings{query}")["bindings"]}


def test_activation_moves_the_port_and_notifies_compute(app: Any, notifier: Any, service: Any, port: str) -> None:
    assert _states(service, port) == {"a": "ACTIVE", "b": "INACTIVE"}
    assert service.call("PUT", f"{port}/bindings/b/activate")[1]["status"] == "ACTIVE"
    assert _states(service, port, "?status=INACTIVE") == {"a": "INACTIVE"}
    shown = service.get(port)["port"]
    assert (shown["binding:host_id"], shown["binding:profile"], shown["revision_number"]) == ("b", {"x": 1}, 1)
    app.start()
    app.stop()
    assert notifier.names == ["network-vif-plugged"] * 3  # created, activated, repeated at the start


def test_a_port_without_its_active_binding_is_down_until_it_gets_one(service: Any, port: str) -> None:
    assert service.call("DELETE", f"{port}/bindings/a")[0] == 204
    assert service.get(port)["port"]["status"] == "DOWN"
    service.call("POST", f"{port}/bindings", {"binding": {"host": "c"}})
    assert _states(service, port) == {"c": "ACTIVE", "b": "INACTIVE"}
    assert service.call("DELETE", port)[0] == 204


def test_an_update_cannot_move_a_port_to_the_host_of_an_inactive_binding(service: Any, port: str) -> None:
    status, body = service.call("PUT", port, {"port": {"binding:host_id": "b"}})
    assert (status, body["NeutronError"]["type"]) == (500, "PortBindingError")
    assert _states(service, port) == {"a": "ACTIVE", "b": "INACTIVE"}


def test_refusals_have_neutrons_types(service: Any, port: str) -> None:
    answers = [
        service.call("POST", f"{port}/bindings", {"binding": {"host": "b"}}),
        service.call("PUT", f"{port}/bindings/a/activate"),
        service.call("DELETE", f"{port}/bindings/c"),
    ]
    assert [(status, body["NeutronError"]["type"]) for status, body in answers] == [
        (409, "PortBindingAlreadyExists"),
        (409, "PortBindingAlreadyActive"),
        (404, "PortBindingNotFound"),
    ]
