"""Options that decide what hosts offer: provider.yaml, vcpu_pin_set and the tags of PCI devices."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from tests.scenario.pinned_servers import flavor
from tests.support.cloud import RunningCloud, start_cloud
from tests.support.resources import boot, create, delete, wait_for_status
from tests.support.waiting import wait_until

PROVIDERS = """
meta: {schema_version: 1.0}
providers:
  - identification: {uuid: $COMPUTE_NODE}
    traits: {additional: [CUSTOM_FAST]}
    inventories: {additional: [{CUSTOM_LLC: {total: 22}}]}
  - identification: {name: "sim-0001_0000:80:00.0"}
    traits: {additional: [CUSTOM_NEW]}
  - identification: {name: elsewhere}
    traits: {additional: [CUSTOM_NEW]}
"""
CONFIG = """
[DEFAULT]
vcpu_pin_set = 2-5,^4,
[simulated]
numa_cells = 1
pci_devices = gpu:1, nic:1
[pci]
report_in_placement = true
device_spec = {"address": "0:80:0.0", "one_time_use": "yes"}
device_spec = {"devname": "nic1", "product_id": "154c", "live_migratable": "yes"}
device_spec = {"vendor_id": "1af4"}
alias = {"name": "gpu", "vendor_id": "10de", "product_id": "20b5"}
[filter_scheduler]
pci_in_placement = true
enabled_filters = ComputeFilter, NUMATopologyFilter, PciPassthroughFilter
[compute]
provider_config_location =
""".rstrip()
HOST, GPU, NIC = "sim-0001", "sim-0001_0000:80:00.0", "sim-0001_0000:81:00.0"


def get_part(cloud: RunningCloud, name: str, part: str) -> Any:
    (provider,) = cloud.placement(f"/resource_providers?name={name}")["resource_providers"]
    return cloud.placement(f"/resource_providers/{provider['uuid']}/{part}")[part]


def test_hosts_offer_what_the_configuration_says(tmp_path: Path) -> None:
    (tmp_path / "provider.yaml").write_text(PROVIDERS)
    state, config = tmp_path / "state", f"{CONFIG} {tmp_path}"
    with start_cloud(state, hosts=1, config=config) as cloud:
        totals = {name: row["total"] for name, row in get_part(cloud, HOST, "inventories").items()}
        assert (totals["VCPU"], totals["CUSTOM_LLC"], "PCPU" in totals) == (3, 22, False)
        assert "CUSTOM_FAST" in get_part(cloud, HOST, "traits")
        assert {"CUSTOM_NEW", "HW_PCI_ONE_TIME_USE"} <= set(get_part(cloud, GPU, "traits"))
        assert "HW_PCI_LIVE_MIGRATABLE" in get_part(cloud, NIC, "traits")

        admin, pinned = cloud.admin.at("2.78"), flavor(cloud, "pinned", 3, hw_cpu_policy="dedicated", pci_alias="gpu:1")
        server = boot(admin, flavorRef=pinned, networks="none")["id"]
        assert sorted(admin.get(f"/servers/{server}/topology")["nodes"][0]["cpu_pinning"].values()) == [2, 3, 5]
        live = {"os-migrateLive": {"host": None, "block_migration": "auto"}}
        assert "live_migratable" in admin.refused(400, "POST", f"/servers/{server}/action", live)
        delete(admin, server)
        wait_until(lambda: get_part(cloud, GPU, "inventories")["CUSTOM_PCI_10DE_20B5"]["reserved"])

    log = "".join(path.read_text() for path in state.rglob("*.log"))
    assert '{"vendor_id":"1af4"} matches no device' in log
    assert "provider.yaml:9: this agent has no resource provider elsewhere" in log

    (tmp_path / "provider.yaml").unlink()
    with start_cloud(state, hosts=1, config=config) as cloud:
        wait_until(lambda: "CUSTOM_LLC" not in get_part(cloud, HOST, "inventories"))
        admin = cloud.admin.at("2.78")
        wait_for_status(admin, create(admin, flavorRef=pinned, networks="none"), "ERROR")  # the card is not cleaned yet
