"""`kilonova doctor` on a deployment with the embedded services."""

from __future__ import annotations

from pathlib import Path

import pytest

from kilonova.db.queries import hosts
from kilonova.sql.engine import Database
from kilonova.wiring.embedded_process import WARNING
from tests.deploy.users_and_invariants import DeploymentUsers, wait_until_consistent
from tests.rabbitmq import virtual_host
from tests.support.doctor import assert_named, doctor, faults

pytestmark = pytest.mark.full


def test_only_the_embedded_services_get_a_warning_as_they_do_in_their_log(
    users: DeploymentUsers, tmp_path: Path
) -> None:
    checks = doctor(tmp_path, [users.made.config], "", "--boot")
    assert faults(checks) == {"embedded services": "warning"}, checks
    assert checks["embedded services"]["details"] == WARNING
    assert any(WARNING in log.read_text() for log in users.made.directory.glob("log/*embedded*"))
    assert "boot: events of neutron" in checks
    wait_until_consistent(users)
    assert users.servers() == []


def test_a_virtual_host_that_no_conductor_uses_is_named(users: DeploymentUsers, tmp_path: Path) -> None:
    with virtual_host() as url:
        checks = doctor(tmp_path, [users.made.config], f"[DEFAULT]\ntransport_url = {url}")
    assert_named(checks, "conductor", "failure", "[DEFAULT] transport_url")
    assert checks["conductor of cell1"]["result"] == "success"


def test_a_host_that_is_in_no_cell_is_named(users: DeploymentUsers, tmp_path: Path) -> None:
    api = Database(users.made.url("api"))
    with api.write() as connection:
        host, cell = hosts.list_mappings(connection)[0]
        hosts.unmap_host(connection, host)
    try:
        assert_named(doctor(tmp_path, [users.made.config]), "agents of cell1", "warning", "discover_hosts")
    finally:
        hosts.map_hosts(api, cell, [host])
        api.dispose()


def test_a_cell_whose_hosts_are_all_disabled_is_named(users: DeploymentUsers, tmp_path: Path) -> None:
    def set_status(status: str) -> None:
        for service in users.admin.get("/os-services?binary=nova-compute")["services"]:
            users.admin.ok("PUT", f"/os-services/{service['id']}", {"status": status})

    set_status("disabled")
    try:
        assert_named(doctor(tmp_path, [users.made.config]), "agents of cell1", "failure", "--enable")
    finally:
        set_status("enabled")
