"""Evacuation, as administrators see it."""

from __future__ import annotations

import socket
from pathlib import Path

import pytest

from kilonova.clients.fencing import FencingFailed
from kilonova.lab.faults.fencing import LabFencing
from tests.databases import CloudDatabases
from tests.scenario.lab_helpers import add_fault
from tests.scenario.move_helpers import (
    act_and_wait,
    boot_with_volume,
    force_down,
    get_status_and_host,
    host_of,
    last_migration,
    refusal,
)
from tests.support.cloud import start_cloud
from tests.support.resources import boot, wait_for_status


@pytest.mark.also_with_threads
def test_a_server_leaves_a_host_that_is_down_and_the_host_cleans_up(
    tmp_path: Path, cloud_databases: CloudDatabases
) -> None:
    with start_cloud(tmp_path / "state", cloud_databases) as here:
        server, _ = boot_with_volume(here.demo)
        admin, source, used = here.admin.at("2.94"), host_of(here, server), here.used()
        assert "still in use" in refusal(admin, 400, server, "evacuate", {})
        force_down(here, source)
        act_and_wait(admin, server, "evacuate", {}, "ACTIVE")
        assert (host_of(here, server) != source, here.used()) == (True, used)
        assert last_migration(here, server)["migration_type"] == "evacuation"
        here.admin.ok("POST", "/reconcilers/migrations", {"reconcile": {}}, service="/scheduler")
        assert last_migration(here, server)["status"] == "completed"
        force_down(here, source, False)


@pytest.mark.slow
def test_what_the_microversions_of_evacuate_change(tmp_path: Path) -> None:
    config = "[filter_scheduler]\nenabled_filters = ComputeFilter, IsolatedHostsFilter\nisolated_hosts = sim-0003\n"
    with start_cloud(tmp_path / "state", hosts=3, config=config) as here:
        admin, isolated = here.admin, {"host": "sim-0003"}
        first, second, third = (boot(admin.at("2.74"), host="sim-0001", networks="none")["id"] for _ in range(3))
        force_down(here, "sim-0001")
        refusal(admin.at("2.13"), 400, first, "evacuate", {})
        refusal(admin.at("2.13"), 400, first, "evacuate", {"onSharedStorage": True, "adminPass": "p"})
        refusal(admin.at("2.14"), 400, first, "evacuate", {"onSharedStorage": False})
        refusal(admin.at("2.14"), 404, first, "evacuate", {"host": "nowhere"})
        refusal(admin.at("2.28"), 400, first, "evacuate", isolated | {"force": True})
        refusal(admin.at("2.68"), 400, first, "evacuate", isolated | {"force": True})
        assert "force needs a host" in refusal(admin.at("2.29"), 400, first, "evacuate", {"force": True})

        body = {"evacuate": isolated | {"onSharedStorage": "False", "adminPass": "p"}}
        assert admin.at("2.13").ok("POST", f"/servers/{first}/action", body) == {"adminPass": "p"}
        wait_for_status(admin, first, "ACTIVE")
        assert (
            "No valid host" in act_and_wait(admin.at("2.29"), second, "evacuate", isolated, "ERROR")["fault"]["message"]
        )
        assert (host_of(here, second), last_migration(here, second)["status"]) == ("sim-0001", "error")
        act_and_wait(admin.at("2.67"), second, "evacuate", isolated | {"force": True}, "ACTIVE")
        act_and_wait(admin.at("2.95"), third, "evacuate", {}, "SHUTOFF")
        assert [host_of(here, one) for one in (first, second, third)] == ["sim-0003", "sim-0003", "sim-0002"]


def _cannot_check(_self, _host, _address):
    raise FencingFailed(reason="It has no address and port to check.")


@pytest.mark.parametrize(
    ("check", "why"),
    [(LabFencing.check, "responds"), (_cannot_check, "has no address"), (lambda *_: None, "no working host responds")],
)
def test_a_host_that_is_only_silent_is_evacuated_only_when_it_is_forced_down(tmp_path, monkeypatch, check, why):
    monkeypatch.setattr(LabFencing, "check", check)
    with start_cloud(tmp_path / "state") as here:
        server, _ = boot_with_volume(here.demo)
        admin, source, used = here.admin.at("2.94"), host_of(here, server), here.used()
        add_fault(here, "agent-silent", host=source)
        message = refusal(admin, 400, server, "evacuate", {})
        assert why in message
        assert f"openstack compute service set --down {source} nova-compute" in message
        assert (get_status_and_host(here, server), here.used()) == (("ACTIVE", source), used)
        assert last_migration(here, server)["status"] == "error"
        force_down(here, source)
        act_and_wait(admin, server, "evacuate", {}, "ACTIVE")
        assert host_of(here, server) != source


@pytest.mark.integration
def test_the_check_connects_to_the_address_of_a_host_that_the_fencing_file_does_not_name(tmp_path):
    (file := tmp_path / "fencing.yaml").write_text("hosts: []")
    with socket.create_server(("127.0.0.1", 0)) as host:
        config = f"[ha]\nfencing_file = {file}\ncheck_ports = {host.getsockname()[1]}\n"
        with start_cloud(tmp_path / "state", config=config) as here:
            server = boot(here.demo)["id"]
            add_fault(here, "host-unreachable", host=host_of(here, server))
            assert "TCP connections at 127.0.0.1" in refusal(here.admin.at("2.94"), 400, server, "evacuate", {})
