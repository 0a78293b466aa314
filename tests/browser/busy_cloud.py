"""Fills a cloud of 24 hosts with zones, an aggregate for GPUs, and servers in several states."""

from __future__ import annotations

from typing import Any

from tests.browser.cloud import Cloud

CONFIGURATION = "[simulated]\nvcpus = 8\nmemory_mb = 57344\nlocal_gb = 800\n"
CONFIGURATION += (
    "[filter_scheduler]\nio_ops_weight_multiplier = 0\n"  # else the speed of builds decides where servers go
)
_COMPUTE = "compute/v2.1"
_AGGREGATES = (
    ("east", range(1, 13), {"availability_zone": "east"}),
    ("west", range(13, 25), {"availability_zone": "west"}),
    ("gpu", range(21, 25), {"gpu": "true"}),
)
_SERVERS = (
    ("warehouse", "m1.xlarge", 15, "east"),
    ("queue", "m1.xlarge", 7, "west"),
    ("build", "m1.medium", 14, "east"),
    ("cache", "m1.medium", 9, "west"),
    ("web", "m1.small", 55, "west"),
    ("dns", "m1.tiny", 30, "east"),
)


def fill(cloud: Cloud) -> None:
    """Afterwards the group `database` has members on 9 of the 12 hosts in the east, and 4 more did not fit."""
    for name, numbers, metadata in _AGGREGATES:
        add_aggregate(cloud, name, numbers, metadata)
    flavor = {"id": "gpu", "name": "g1.gpu", "ram": 8192, "vcpus": 4, "disk": 40}
    cloud.call("POST", f"{_COMPUTE}/flavors", {"flavor": flavor})
    specs = {"aggregate_instance_extra_specs:gpu": "true"}
    cloud.call("POST", f"{_COMPUTE}/flavors/gpu/os-extra_specs", {"extra_specs": specs})
    quota = {"quota_set": {"instances": 200}}
    cloud.call("PUT", f"{_COMPUTE}/os-quota-sets/{cloud.session('demo')['project']['id']}", quota)
    firsts = [_create(cloud, *row) for row in _SERVERS]
    for server in firsts[:3]:
        act(cloud, server, {"os-stop": None})
    act(cloud, firsts[3], {"os-resetState": {"state": "error"}})
    group = {"server_group": {"name": "database", "policy": "anti-affinity"}}
    hints = {"group": cloud.call("POST", f"{_COMPUTE}/os-server-groups", group, "demo")["server_group"]["id"]}
    for name, flavor_name, count in (("db", "m1.large", 8), ("replica", "m1.large", 1), ("spare", "m1.medium", 4)):
        _create(cloud, name, flavor_name, count, "east", hints=hints)


def act(cloud: Cloud, server: str, action: dict[str, Any]) -> Any:
    """The server after an action of the administrator."""
    cloud.call("POST", f"{_COMPUTE}/servers/{server}/action", action)
    return cloud.settled(server)


def _create(cloud: Cloud, name: str, flavor: str, count: int, zone: str, **more: Any) -> str:
    return cloud.create_server(name, flavor, min_count=count, availability_zone=zone, networks="none", **more)


def add_aggregate(cloud: Cloud, name: str, numbers: range, metadata: dict[str, str]) -> None:
    made = cloud.call("POST", f"{_COMPUTE}/os-aggregates", {"aggregate": {"name": name}})["aggregate"]
    path = f"{_COMPUTE}/os-aggregates/{made['id']}/action"
    cloud.call("POST", path, {"set_metadata": {"metadata": metadata}})
    for number in numbers:
        cloud.call("POST", path, {"add_host": {"host": f"sim-{number:04d}"}})
