"""Runs tempest's tests of the Compute API through the front, with a host of Nova's fake driver and a simulated one.

It runs them twice: with new servers for each side. It compares the results with docs/compatibility/tempest.md.
"""

import re
import sys
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from tests.guests.tempest import suite
from tests.guests.tempest.__main__ import parse_arguments, read_results
from tests.openstack.access import ETC, User, control
from tests.openstack.tempest import settings
from tests.openstack.tempest.__main__ import run_module
from tests.suites.tempest.__main__ import ROOT, report
from tests.takeover.gradual import fake_hosts
from tests.takeover.gradual.shared_cloud import NAME, SharedCloud

FOLDER = ROOT / "build/handover/tempest"
_FILTERS = (
    "ComputeFilter,ComputeCapabilitiesFilter,ImagePropertiesFilter,ServerGroupAntiAffinityFilter,"
    "ServerGroupAffinityFilter,SameHostFilter,DifferentHostFilter"
)
_NOVA = f"[DEFAULT]\nallow_resize_to_same_host = true\n[filter_scheduler]\nenabled_filters = {_FILTERS}\n"
_DELETIONS = "tempest.api.compute.servers.test_delete_server"
_RACING_TEST = "test_delete_server_while_in_building_state"


def main():
    arguments, failures = parse_arguments(__spec__.name), 0
    if not (ETC / f"{NAME}.conf").exists():
        _share()
    glance = User("admin", "admin").image
    images = [row["id"] for row in glance.get("/images?visibility=public")["images"]]
    glance.set_property(images[0], "hw_qemu_guest_agent", "yes")  # for changing a password
    templates = [*settings.TEMPLATES[::2], Path(__file__).with_suffix(".conf")]
    settings.write(FOLDER, templates, images, _FILTERS)
    modules = [
        name for name in suite.modules() if name.startswith("tempest.api.") and re.search(arguments.modules, name)
    ]
    for side in ("kilonova", "nova"):
        _send_new_servers_to(side)
        results = FOLDER.with_name(f"tempest-{side}.jsonl")
        results.write_text(results.read_text() if arguments.resume and results.exists() else "")
        with ThreadPoolExecutor(arguments.processes) as pool:
            list(pool.map(partial(run_module, FOLDER, results, arguments.tests), modules))
        if side == "nova":
            _repeat_after_novas_race(results)
        failures += report(read_results(results), "(?:simulated|shared)")
    return 1 if failures else 0


def _repeat_after_novas_race(results):
    """Repeat the test that a race in Nova can fail. docs/compatibility/tempest.md describes the race."""
    for _ in range(2):
        result = read_results(results).get(f"{_DELETIONS}.DeleteServersTestJSON.{_RACING_TEST}")
        if result and "Failure prepping block device" in result.why:
            print(f"Repeating {_RACING_TEST} after a race in Nova.")
            run_module(FOLDER, results, _RACING_TEST, _DELETIONS)


def _share():
    with (ETC / "nova.conf").open("a") as file:
        file.write(_NOVA)
    control("stop", "nova-scheduler")
    control("start", "nova-scheduler")
    hosts, cloud = fake_hosts.start(2), SharedCloud(fake_hosts=True)
    cloud.share(hosts)
    cloud.hand_to("kilonova", hosts[1])


def _send_new_servers_to(side):
    file = ETC / f"{NAME}.conf"
    file.write_text(re.sub("(?m)^new_servers = .*\n", "", file.read_text()) + f"[takeover]\nnew_servers = {side}\n")
    control("stop", "kn-api")
    control("start", "kn-api")


if __name__ == "__main__":
    sys.exit(main())
