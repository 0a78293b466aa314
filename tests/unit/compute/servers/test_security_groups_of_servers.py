"""The user sees Neutron's reason for refusing to add a security group to a port."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any, NoReturn

import pytest

from kilonova.clients.rest import RemoteInvalid
from kilonova.compute.servers.lookup import FoundServer
from kilonova.compute.servers.network import security_groups
from kilonova.core.context import Context
from tests.unit.db.sample_rows import server


class Network:
    """A network service that changes no port."""

    def as_user(self, _ctx: Context) -> Network:
        return self

    def list_security_groups(self, _project: str, **_filters: Any) -> list[dict[str, Any]]:
        return [{"id": "g"}]

    def list_ports(self, **_filters: Any) -> list[dict[str, Any]]:
        return [{"id": "p", "device_id": SERVER.uuid, "fixed_ips": [{}], "project_id": SERVER.project_id}]

    def update_port(self, _port: str, _changes: Any) -> NoReturn:
        raise RemoteInvalid("the port has no address")


SERVER = server("s", network_info=[{"id": "p"}])


def test_a_port_that_cannot_have_a_security_group_is_named_with_the_reason() -> None:
    api: Any = SimpleNamespace(network=Network())
    with pytest.raises(security_groups.GroupUnusable, match="web cannot be applied to port p: the port has no address"):
        security_groups.add(api, Context(overwrite=False), FoundServer(SERVER, "cell"), "web")
