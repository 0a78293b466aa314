"""/os-services in its two forms: by host until 2.52, by UUID later."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.compute_client import ComputeClient
from tests.support.resources import boot_bare, create_aggregate, delete
from tests.support.waiting import wait_until

HOST, DOOMED = "sim-0002", "sim-0005"


def service(client: ComputeClient, host: str = HOST) -> dict[str, Any]:
    (found,) = client.get(f"/os-services?host={host}&binary=nova-compute")["services"]
    return dict(found)


def traits(admin: ComputeClient, host: str) -> list[str]:
    (provider,) = admin.get(f"/resource_providers?name={host}", service="/placement")["resource_providers"]
    path = f"/resource_providers/{provider['uuid']}/traits"
    return list(admin.get(path, service="/placement", OpenStack_API_Version="placement 1.6")["traits"])


@pytest.fixture
def enabled(admin: ComputeClient) -> Iterator[str]:
    """The UUID of a compute service that is put back in use afterwards."""
    uuid = str(service(admin.at("2.53"))["id"])
    yield uuid
    admin.at("2.53").ok("PUT", f"/os-services/{uuid}", {"status": "enabled", "forced_down": False})


def test_the_list_has_every_process_with_its_zone(admin: ComputeClient) -> None:
    found = admin.at("2.53").get("/os-services")["services"]
    zones = {one["binary"]: one["zone"] for one in found}
    assert zones == {"nova-conductor": "internal", "nova-scheduler": "internal", "nova-compute": "nova"}
    assert {one["state"] for one in found} == {"up"}
    assert {one["status"] for one in found} == {"enabled"}


def test_what_a_service_shows_by_version(admin: ComputeClient) -> None:
    keys = {"id", "binary", "host", "zone", "status", "state", "updated_at", "disabled_reason"}
    assert set(service(admin.at("2.10"))) == keys
    assert set(service(admin.at("2.11"))) == keys | {"forced_down"}
    assert isinstance(service(admin.at("2.52"))["id"], int)
    assert len(service(admin.at("2.53"))["id"]) == 36


def test_an_empty_filter_counts_as_absent(admin: ComputeClient) -> None:
    everything, filtered = (admin.get(f"/os-services{query}")["services"] for query in ("", "?host=&binary="))
    assert [row["id"] for row in filtered] == [row["id"] for row in everything]


def test_filters_are_exact(admin: ComputeClient) -> None:
    assert admin.get("/os-services?host=sim")["services"] == []
    assert admin.get("/os-services?binary=nova")["services"] == []
    assert admin.get("/os-services?nonsense=1")["services"]
    admin.at("2.75").refused(400, "GET", "/os-services?nonsense=1")


@pytest.mark.parametrize(("number", "status"), [("abc", 400), ("-1", 404), ("9" * 30, 404)])
def test_an_id_must_be_numeric_and_exist(admin: ComputeClient, number: str, status: int) -> None:
    assert number in admin.refused(status, "DELETE", f"/os-services/{number}")


def test_only_administrators(demo: ComputeClient) -> None:
    demo.refused(403, "GET", "/os-services")
    demo.refused(403, "PUT", "/os-services/enable", {"host": HOST, "binary": "nova-compute"})
    demo.refused(403, "DELETE", "/os-services/999")


def test_a_disabled_host_gets_no_servers(admin: ComputeClient, enabled: str) -> None:
    latest = admin.at("2.53")
    answer = latest.ok("PUT", f"/os-services/{enabled}", {"status": "disabled", "disabled_reason": "new disk"})
    assert answer["service"]["status"] == "disabled"
    assert answer["service"]["disabled_reason"] == "new disk"
    assert answer["service"]["zone"] == "nova"
    refused = boot_bare(admin.at("2.74"), host=HOST)  # at once, before placement has the trait
    assert (refused["status"], refused["fault"]["code"]) == ("ERROR", 500)
    assert "No valid host" in refused["fault"]["message"]
    delete(admin, refused["id"])
    wait_until(lambda: "COMPUTE_STATUS_DISABLED" in traits(admin, HOST))
    again = latest.ok("PUT", f"/os-services/{enabled}", {"status": "enabled"})["service"]
    assert (again["status"], again["disabled_reason"]) == ("enabled", None)
    wait_until(lambda: "COMPUTE_STATUS_DISABLED" not in traits(admin, HOST))
    server = boot_bare(admin.at("2.74"), host=HOST)
    assert server["OS-EXT-SRV-ATTR:host"] == HOST
    delete(admin, server["id"])


def test_a_fenced_host_counts_as_down(admin: ComputeClient, enabled: str) -> None:
    latest = admin.at("2.53")
    fenced = latest.ok("PUT", f"/os-services/{enabled}", {"forced_down": True})["service"]
    assert (fenced["state"], fenced["forced_down"], fenced["status"]) == ("down", True, "enabled")
    back = latest.ok("PUT", f"/os-services/{enabled}", {"forced_down": False})["service"]
    assert (back["state"], back["forced_down"]) == ("up", False)


@pytest.mark.parametrize(
    "body",
    [
        {},
        {"disabled_reason": "why"},
        {"status": "enabled", "disabled_reason": "why"},
        {"status": "off"},
        {"status": "disabled", "disabled_reason": ""},
        {"forced_down": "perhaps"},
        {"host": "h", "binary": "b"},
    ],
)
def test_an_update_by_uuid_refuses(admin: ComputeClient, enabled: str, body: dict[str, Any]) -> None:
    admin.at("2.53").refused(400, "PUT", f"/os-services/{enabled}", body)


def test_an_update_by_uuid_needs_one_of_a_compute_service(admin: ComputeClient) -> None:
    latest = admin.at("2.53")
    latest.refused(400, "PUT", "/os-services/enable", {"status": "enabled"})
    latest.refused(404, "PUT", "/os-services/5d1dd49e-5b6c-4d7b-9ad4-5d1dd49e5b6c", {"status": "enabled"})
    (conductor,) = latest.get("/os-services?binary=nova-conductor")["services"]
    latest.refused(400, "PUT", f"/os-services/{conductor['id']}", {"status": "disabled"})


def test_the_actions_by_host(admin: ComputeClient, enabled: str) -> None:
    named = {"host": HOST, "binary": "nova-compute"}
    answer = admin.ok("PUT", "/os-services/disable", named)
    assert answer == {"service": named | {"status": "disabled"}}
    answer = admin.ok("PUT", "/os-services/disable-log-reason", named | {"disabled_reason": "x"})
    assert answer == {"service": named | {"status": "disabled", "disabled_reason": "x"}}
    assert service(admin)["disabled_reason"] == "x"
    assert admin.ok("PUT", "/os-services/enable", named) == {"service": named | {"status": "enabled"}}
    fence = named | {"forced_down": True}
    assert admin.at("2.11").ok("PUT", "/os-services/force-down", fence) == {"service": fence}
    assert service(admin)["state"] == "down"


def test_the_actions_by_host_refuse(admin: ComputeClient) -> None:
    named = {"host": HOST, "binary": "nova-compute"}
    admin.refused(404, "PUT", "/os-services/enable", named | {"host": "nowhere"})
    admin.refused(404, "PUT", "/os-services/destroy", named)
    admin.refused(404, "PUT", "/os-services/force-down", named)  # not yet at 2.1
    admin.refused(400, "PUT", "/os-services/enable", named | {"forced_down": True})
    admin.at("2.11").refused(400, "PUT", "/os-services/force-down", named)
    admin.refused(400, "PUT", "/os-services/disable-log-reason", named)
    admin.refused(400, "PUT", "/os-services/disable", named | {"binary": "nova-conductor"})
    admin.refused(400, "PUT", "/os-services/disable", {"host": HOST})


@pytest.mark.parametrize(
    ("version", "key", "status"),
    [
        ("2.1", "abc", 400),
        ("2.1", "99999", 404),
        ("2.53", "7", 400),
        ("2.53", "5d1dd49e-5b6c-4d7b-9ad4-5d1dd49e5b6c", 404),
    ],
)
def test_delete_needs_an_id_of_the_version(admin: ComputeClient, version: str, key: str, status: int) -> None:
    admin.at(version).refused(status, "DELETE", f"/os-services/{key}")


def test_a_host_leaves_with_all_that_belongs_to_it_and_not_while_it_has_servers(admin: ComputeClient) -> None:
    latest = admin.at("2.53")
    for left in latest.get(f"/servers?all_tenants=1&host={DOOMED}")["servers"]:  # by other tests
        delete(admin, left["id"])
    uuid = service(latest, DOOMED)["id"]
    group = create_aggregate(latest, "last", DOOMED)
    placement: dict[str, Any] = {"service": "/placement", "OpenStack_API_Version": "placement 1.20"}
    (provider,) = admin.get(f"/resource_providers?name={DOOMED}", **placement)["resource_providers"]
    below = {"name": "below it", "parent_provider_uuid": provider["uuid"]}
    admin.ok("POST", "/resource_providers", below, **placement)
    server = boot_bare(admin, availability_zone=f"nova:{DOOMED}")
    assert "servers" in latest.refused(409, "DELETE", f"/os-services/{uuid}")
    delete(admin, server["id"])
    latest.ok("DELETE", f"/os-services/{uuid}", status=204)
    latest.refused(404, "DELETE", f"/os-services/{uuid}")
    assert latest.get(f"/os-aggregates/{group}")["aggregate"]["hosts"] == []
    assert latest.status("GET", f"/os-hypervisors?hypervisor_hostname_pattern={DOOMED}") == 404
    for name in (DOOMED, "below%20it"):
        assert admin.get(f"/resource_providers?name={name}", **placement)["resource_providers"] == []
    latest.ok("DELETE", f"/os-aggregates/{group}")
