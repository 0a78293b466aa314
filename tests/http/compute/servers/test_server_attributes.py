"""Attributes of a server that the request gives in one form and the API shows in another."""

from __future__ import annotations

from typing import Any

import pytest

from kilonova.core.context import service_context
from kilonova.db.queries import actions
from kilonova.sql.engine import Database
from tests.support.compute_client import ComputeClient
from tests.support.resources import boot_bare, delete

LONG, SHORT = "2001:0DB8:0:0:0:0:0:0001", "2001:db8::1"


def test_addresses_for_access_are_shown_in_their_short_form(demo: ComputeClient) -> None:
    server = boot_bare(demo, accessIPv6=LONG)
    assert server["accessIPv6"] == SHORT
    changed = demo.ok("PUT", f"/servers/{server['id']}", {"server": {"accessIPv6": "FE80:0::00A"}})
    assert changed["server"]["accessIPv6"] == "fe80::a"
    said = demo.refused(400, "PUT", f"/servers/{server['id']}", {"server": {"accessIPv6": "fe80::a%eth0"}})
    assert "accessIPv6" in said
    delete(demo, server["id"])


def test_the_host_name_of_a_guest_is_one_label_without_dots(demo: ComputeClient) -> None:
    server = boot_bare(demo.at("2.90"), name="Web_1.example.com")
    assert server["OS-EXT-SRV-ATTR:hostname"] == "web-1-example-com"
    delete(demo, server["id"])


def test_a_server_has_not_changed_after_the_second_that_its_updated_at_shows(demo: ComputeClient) -> None:
    server = boot_bare(demo)
    newer = demo.at("2.66")
    updated = newer.get(f"/servers/{server['id']}")["server"]["updated"]
    found = newer.get(f"/servers?changes-since={updated}&changes-before={updated}")["servers"]
    assert server["id"] in [row["id"] for row in found]
    newer.refused(400, "GET", "/servers?changes-since=2026-01-01T00:00:01.7Z&changes-before=2026-01-01T00:00:01.2Z")
    delete(demo, server["id"])


def test_the_console_log_has_as_many_lines_as_were_asked_for(demo: ComputeClient, server: dict[str, object]) -> None:
    action = {"os-getConsoleOutput": {"length": 3}}
    output = demo.ok("POST", f"/servers/{server['id']}/action", action)["output"]
    assert len(output.split("\n")) == 3


@pytest.mark.parametrize("path", ["/servers", "/servers/detail", "/flavors", "/os-keypairs", "/os-hypervisors"])
def test_an_unknown_marker_is_refused_with_the_text_that_clients_look_for(admin: ComputeClient, path: str) -> None:
    said = admin.at("2.96").refused(400, "GET", f"{path}?marker=nowhere")
    assert said == "marker [nowhere] not found"


def test_servers_are_numbered_unless_the_quota_leaves_one(demo: ComputeClient, admin: ComputeClient) -> None:
    quota, used = f"/os-quota-sets/{demo.project}", demo.get("/limits")["limits"]["absolute"]["totalInstancesUsed"]
    image = demo.get("/images")["images"][0]["id"]
    body = {"server": {"name": "web", "flavorRef": "42", "imageRef": image, "min_count": 1, "max_count": 2}}
    for room, names in (2, ["web-1", "web-2"]), (1, ["web"]):
        admin.ok("PUT", quota, {"quota_set": {"instances": used + room}})
        demo.ok("POST", "/servers", body, status=202)
        made = demo.get("/servers?name=^web")["servers"]
        assert sorted(server["name"] for server in made) == names
        for server in made:
            delete(demo, server["id"])
    admin.ok("DELETE", quota)


def test_an_action_that_is_not_finished_has_a_time_of_change(
    demo: ComputeClient, server: dict[str, Any], cell: Database
) -> None:
    with cell.write() as connection:
        actions.start(connection, server["id"], "reboot", service_context())
    newest = demo.at("2.58").get(f"/servers/{server['id']}/os-instance-actions")["instanceActions"][0]
    assert newest["updated_at"] == newest["start_time"]
