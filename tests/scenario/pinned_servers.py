"""Configuration and helpers for tests of servers with pinned CPUs, huge pages and PCI devices."""

from __future__ import annotations

import sqlalchemy as sa

from kilonova.core.numa.serialization import load_host
from kilonova.core.numa.topology import HostTopology
from kilonova.core.pci.pools import from_json
from tests.support.cloud import RunningCloud

DEVICES = '{"vendor_id": "10de", "product_id": "20b5"}', '{"vendor_id": "8086"}'
CONFIG = f"""
[simulated]
vcpus = 16
memory_mb = 16384
numa_cells = 2
cpu_threads = 2
hugepages = 2048:1536
pci_devices = gpu:2, nic:1

[compute]
cpu_shared_set = 0,4,8,12
cpu_dedicated_set = 0-15,^0,^4,^8,^12

[pci]
device_spec = {DEVICES[0]}
device_spec = {DEVICES[1]}
alias = {{"name": "gpu", "vendor_id": "10de", "product_id": "20b5", "device_type": "type-PCI"}}
alias = {{"name": "vf", "vendor_id": "8086", "product_id": "154c", "device_type": "type-VF"}}
alias = {{"name": "pf", "vendor_id": "8086", "product_id": "1572", "device_type": "type-PF"}}

[filter_scheduler]
enabled_filters = ComputeFilter, NUMATopologyFilter, PciPassthroughFilter
"""


def flavor(here: RunningCloud, name: str, cpus: int, memory_mb: int = 512, **specs: str) -> str:
    """A flavor with extra specs: `hw_cpu_policy` stands for hw:cpu_policy."""
    body = {"name": name, "vcpus": cpus, "ram": memory_mb, "disk": 1}
    made = str(here.admin.ok("POST", "/flavors", {"flavor": body})["flavor"]["id"])
    wanted = {key.replace("_", ":", 1): value for key, value in specs.items()}
    if alias := wanted.pop("pci:alias", None):
        wanted["pci_passthrough:alias"] = alias
    if wanted:
        here.admin.ok("POST", f"/flavors/{made}/os-extra_specs", {"extra_specs": wanted})
    return made


def get_free_hardware(here: RunningCloud, host: str) -> tuple[HostTopology, dict[str, int]]:
    """Return a host's reported NUMA topology and its free PCI devices by product ID."""
    (cell,) = (one for one in here.cloud._databases if (one.url.database or "").endswith(("cell1.db", "_cell")))
    with cell.read() as connection:
        statement = sa.text("SELECT numa_topology, pci_stats FROM compute_nodes WHERE host = :host")
        topology, stats = connection.execute(statement, {"host": host}).one()
    pools: dict[str, int] = {}
    for pool in from_json(stats):
        pools[pool.product_id] = pools.get(pool.product_id, 0) + pool.count
    return load_host(topology), pools
