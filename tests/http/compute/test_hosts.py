"""/os-hosts, until microversion 2.42."""

from __future__ import annotations

from typing import Any

import pytest

from tests.support.compute_client import ComputeClient

HOST = "/os-hosts/sim-0003"


def test_hosts_are_listed_by_service_and_zone(admin: ComputeClient) -> None:
    hosts = admin.get("/os-hosts")["hosts"]
    assert {"host_name": "sim-0003", "service": "compute", "zone": "nova"} in hosts
    assert {host["service"] for host in hosts} >= {"compute", "conductor", "scheduler"}
    inner = admin.get("/os-hosts?zone=internal&colour=red")["hosts"]
    assert inner == [host for host in hosts if host["zone"] == "internal"]
    assert admin.get("/os-hosts?zone=")["hosts"] == hosts


def test_a_host_shows_what_each_project_uses(admin: ComputeClient, demo: ComputeClient, server: dict[str, Any]) -> None:
    host = admin.get(f"/servers/{server['id']}")["server"]["OS-EXT-SRV-ATTR:host"]
    node = next(one for one in admin.get("/os-hypervisors/detail")["hypervisors"] if one["hypervisor_hostname"] == host)
    found = {entry["resource"].pop("project"): entry["resource"] for entry in admin.get(f"/os-hosts/{host}")["host"]}
    assert found["(total)"] == {
        "host": host,
        "cpu": node["vcpus"],
        "memory_mb": node["memory_mb"],
        "disk_gb": node["local_gb"],
    }
    projects = [resource for name, resource in found.items() if not name.startswith("(")]
    assert found["(used_max)"]["cpu"] == sum(resource["cpu"] for resource in projects)
    assert found[demo.project]["memory_mb"] >= demo.get("/flavors/42")["flavor"]["ram"]
    assert found["(used_now)"]["memory_mb"] <= node["memory_mb"]


def test_a_host_is_disabled_and_enabled(admin: ComputeClient) -> None:
    for word, status in (("Disable", "disabled"), ("ENABLE", "enabled")):
        assert admin.ok("PUT", HOST, {"status": word}) == {"host": "sim-0003", "status": status}
        assert admin.get("/os-services?host=sim-0003")["services"][0]["status"] == status


@pytest.mark.parametrize(
    ("method", "path", "body"),
    [
        ("GET", "/reboot", None),
        ("GET", "/shutdown", None),
        ("GET", "/startup", None),
        ("PUT", "", {"maintenance_mode": "enable", "status": "disable"}),
    ],
)
def test_no_driver_controls_its_host(admin: ComputeClient, method: str, path: str, body: Any) -> None:
    assert "cannot" in admin.refused(501, method, HOST + path, body)
    assert admin.get("/os-services?host=sim-0003")["services"][0]["status"] == "enabled"
    assert "nowhere" in admin.refused(404, method, "/os-hosts/nowhere" + path, body)


def test_the_power_of_a_host_that_is_down_is_not_changed(admin: ComputeClient) -> None:
    down = {"host": "sim-0003", "binary": "nova-compute", "forced_down": True}
    admin.at("2.11").ok("PUT", "/os-services/force-down", down)
    assert "is down" in admin.refused(400, "GET", f"{HOST}/reboot")
    admin.at("2.11").ok("PUT", "/os-services/force-down", down | {"forced_down": False})


@pytest.mark.parametrize("body", [{}, {"status": "eNable"}, {"status": "enable", "colour": "red"}])
def test_an_invalid_update_is_rejected(admin: ComputeClient, body: dict[str, str]) -> None:
    assert admin.status("PUT", HOST, body) == 400


def test_hosts_end_with_2_42(admin: ComputeClient) -> None:
    for path in ("/os-hosts", HOST):
        assert admin.at("2.42").status("GET", path) == 200
        assert admin.at("2.43").status("GET", path) == 404
