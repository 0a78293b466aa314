"""Three hosts fail together, and their recoveries compete for the room of three others."""

import pytest

from tests.scenario import scheduler_commands
from tests.scenario.lab_helpers import add_fault
from tests.scenario.move_helpers import get_status_and_host
from tests.scenario.scheduler_commands import SERVICE
from tests.support.cloud import cloud_fixture
from tests.support.resources import image, wait_for_status
from tests.support.waiting import wait_until

FAILING = ("sim-0001", "sim-0002", "sim-0003")
CONFIG = """
[DEFAULT]
report_interval = 1
service_down_time = 3
ram_allocation_ratio = 1
reserved_host_memory_mb = 0
[simulated]
memory_mb = 3072
[ha]
startup_delay = 0
retry_interval = 0.3
max_silent_percent = 50
"""
command = scheduler_commands.command
here = cloud_fixture(scope="function", each_database=True, hosts=6, config=CONFIG)


def boot(here, host, **hints):
    server = {"name": "s", "host": host, "flavorRef": "third", "imageRef": image(here.admin), "networks": "none"}
    body = {"server": server | {"metadata": {"kilonova:ha": "rebuild"}}, "os:scheduler_hints": hints}
    uuid = here.admin.at("2.74").ok("POST", "/servers", body)["server"]["id"]
    wait_for_status(here.admin, uuid, "ACTIVE")
    return uuid


def count_ended(here):
    recoveries = here.admin.get("/ha", service=SERVICE)["ha"]["recoveries"]
    return sum(each["status"] in ("done", "incomplete") for each in recoveries)


@pytest.mark.also_with_threads
@pytest.mark.locking
@pytest.mark.slow
def test_no_affinity_group_is_split(here, command):
    here.admin.ok("POST", "/flavors", {"flavor": {"id": "third", "name": "third", "ram": 1024, "vcpus": 1, "disk": 1}})
    groups, body = [], {"server_group": {"name": "g", "policies": ["affinity"]}}
    for host in FAILING:
        group = here.admin.ok("POST", "/os-server-groups", body)["server_group"]["id"]
        groups.append([boot(here, host, group=group) for _ in range(2)])
        boot(here, host)
        command("ha", "enable", host)
    for host in FAILING:
        add_fault(here, "host-unreachable", host=host)

    def locate():
        return [{get_status_and_host(here, server)[1] for server in members} for members in groups]

    wait_until(
        lambda: count_ended(here) == len(FAILING) and all(len(hosts) == 1 for hosts in locate()),
        60,
        explain=lambda: str(locate()),
    )
    assert sum(hosts.isdisjoint(FAILING) for hosts in locate()) >= 2
