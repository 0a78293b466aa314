"""A port identifies a server only if the port, the server's row and the port's project agree."""

from __future__ import annotations

from typing import Any

import pytest

from kilonova.compute.servers.network.port_ownership import get_owner_fields, may_identify
from kilonova.core.context import Context

PORT = {"id": "p1", "device_id": "s", "project_id": "mine"}


def server(*vifs: dict[str, Any]) -> Any:
    class Row:
        uuid, project_id, network_info = "s", "mine", list(vifs)

    return Row()


@pytest.mark.parametrize(
    ("port", "vif", "may"),
    [
        (PORT, {"id": "p1"}, True),
        (PORT, {"id": "another"}, False),
        (PORT | {"device_id": "t"}, {"id": "p1"}, False),
        (PORT | {"project_id": "theirs"}, {"id": "p1"}, False),
        (PORT | {"project_id": "theirs"}, {"id": "p1", "project": "theirs"}, True),
    ],
)
def test_a_port_identifies_a_server_when_all_agree(port: dict[str, Any], vif: dict[str, Any], may: bool) -> None:
    assert may_identify(port, server(vif)) is may


@pytest.mark.parametrize(
    ("who", "vouched"), [({"is_admin": True}, True), ({"roles": ["service"]}, True), ({"roles": ["member"]}, False)]
)
def test_administrators_and_services_vouch_for_a_port_of_another_project(who: dict[str, Any], vouched: bool) -> None:
    ctx = Context(project_id="mine", overwrite=False, **who)
    assert get_owner_fields(PORT | {"project_id": "theirs"}, ctx) == ({"project": "theirs"} if vouched else {})
    assert get_owner_fields(PORT, ctx) == {}
