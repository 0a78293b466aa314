"""Counters of a running guest, for administrators."""

from __future__ import annotations

from typing import Any

from tests.support.compute_client import ComputeClient
from tests.support.resources import boot_bare, delete, network
from tests.support.waiting import wait_until

ZEROS = ("octets", "errors", "drop", "packets", "rate")


def test_a_running_guest_is_described_in_the_form_of_each_version(admin: ComputeClient, demo: ComputeClient) -> None:
    server = boot_bare(demo, networks=[{"uuid": network(demo)}], config_drive=True)
    path, flavor = f"/servers/{server['id']}/diagnostics", demo.get("/flavors/42")["flavor"]
    mac = server["addresses"]["private"][0]["OS-EXT-IPS-MAC:mac_addr"]
    found = admin.at("2.48").get(path)
    assert found.pop("uptime") < 60
    assert found == {
        "state": "running",
        "driver": "libvirt",
        "hypervisor": "simulated",
        "hypervisor_os": None,
        "config_drive": True,
        "num_cpus": flavor["vcpus"],
        "num_nics": 1,
        "num_disks": 1,
        "cpu_details": [{"id": 0, "time": 0, "utilisation": 0}],
        "nic_details": [{"mac_address": mac} | {f"{way}_{name}": 0 for way in ("rx", "tx") for name in ZEROS}],
        "disk_details": [
            dict.fromkeys(("read_bytes", "read_requests", "write_bytes", "write_requests", "errors_count"), 0)
        ],
        "memory_details": {"maximum": flavor["ram"], "used": 0},
    }
    older = admin.at("2.47").get(path)
    assert older["memory"] == flavor["ram"] * 1024
    assert {"cpu0_time", "vda_read", "vda_read_req", "vda_errors", "vnet0_rx", "vnet0_tx_drop"} < older.keys()
    assert set(map(type, older.values())) == {int}
    assert admin.at("2.101").status("GET", path + "?colour=red") == 200
    assert admin.at("2.102").status("GET", path + "?colour=red") == 400
    delete(demo, server["id"])


def test_a_guest_that_is_off_has_no_counters(admin: ComputeClient, demo: ComputeClient, server: dict[str, Any]) -> None:
    path = f"/servers/{server['id']}"
    demo.ok("POST", f"{path}/action", {"os-stop": None})
    wait_until(lambda: demo.get(path)["server"]["status"] == "SHUTOFF")
    assert "while it is in power_state shutdown" in admin.refused(409, "GET", f"{path}/diagnostics")
    assert demo.status("GET", f"{path}/diagnostics") == 403
