"""Members read no tracebacks, paths or names of hosts in faults and events. Administrators read all."""

from __future__ import annotations

from typing import Any

import pytest

from kilonova.bus.interface import BrokerUnreachable, NoConsumer
from kilonova.clients.network import HttpNetwork
from kilonova.clients.rest import RemoteInvalid, RemoteUnavailable
from kilonova.compute.servers.fault_text import redact
from kilonova.db.queries import servers
from kilonova.sql.engine import Database
from kilonova.virt.driver import HostUnknown, ShareFailed
from kilonova.virt.simulated.driver import SimulatedDriver
from tests.support.compute_client import ComputeClient
from tests.support.resources import boot_bare, delete, network


def texts(client: ComputeClient, server: dict[str, Any]) -> str:
    """All that a client can read about the failures of a server."""
    client, path = client.at("2.84"), f"/servers/{server['id']}"
    actions = client.get(f"{path}/os-instance-actions")["instanceActions"]
    events = [client.get(f"{path}/os-instance-actions/{action['request_id']}") for action in actions]
    return str((client.get(path)["server"]["fault"], events))


@pytest.mark.background_errors
def test_of_an_unexpected_exception_members_read_only_the_class(
    demo: ComputeClient, admin: ComputeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    def start(*_: object, **__: object) -> None:
        raise KeyError("/etc/private")

    monkeypatch.setattr(SimulatedDriver, "start", start)
    server = boot_bare(demo)
    assert server["fault"].keys() == {"code", "created", "message"}
    assert server["fault"]["message"].endswith("KeyError")
    assert "private" not in texts(demo, server)
    assert all(words in texts(admin, server) for words in ("/etc/private", "Traceback"))
    delete(demo, server["id"])


def test_a_refusal_is_stored_without_a_traceback_and_one_of_an_earlier_release_is_hidden(
    demo: ComputeClient, admin: ComputeClient, cell: Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    def create_port(*_: object, **__: object) -> None:
        raise RemoteInvalid(service="network", reason="No.")

    monkeypatch.setattr(HttpNetwork, "create_port", create_port)
    server = boot_bare(demo, networks=[{"uuid": network(demo)}])
    assert server["fault"]["code"] == 400
    assert "Traceback" not in texts(admin, server)
    with cell.write() as connection:
        servers.add_fault(connection, server["id"], 409, "It is in use.", "Traceback (most recent call last)", None)
    assert "It is in use." in texts(demo, server)
    assert "Traceback" not in texts(demo, server)
    delete(demo, server["id"])


@pytest.mark.parametrize(
    "message",
    [
        "OperationalError: (1054) [SQL: SELECT internal\nFROM instances]",
        "gaierror: internal",
        "The hypervisor failed: libvirtError: internal",
        "start_guest on internal: no report in 600 seconds",
        RemoteUnavailable(service="network", reason="internal:9696 refuses").text,
        RemoteInvalid(service="volume", reason="see http://internal:8776/v3").text,
        BrokerUnreachable(brokers="internal:5672 /", reason="refused").text,
        NoConsumer(topic="agent", address="internal").text,
        HostUnknown(host="internal").text,
        ShareFailed(share="s", done="mounted", host="internal", reason="no answer").text,
    ],
)
def test_internals_are_removed_from_a_message(message: str) -> None:
    assert "internal" not in redact(message)


def test_a_reason_that_the_owner_can_act_on_stays() -> None:
    message = RemoteInvalid(service="network", reason="IP address 10.0.0.5 is allocated already.").text
    assert redact(message) == message
