"""Compares the times of Kilonova and Nova with QEMU guests, on the same two libvirt hosts with OVN, Cinder and Ceph.

The cloud is that of `tests/openstack/cloud`. The two compute services run it in turns, each with its own databases and
Placement. Run as a program, this module is the part that runs on the cloud's controller.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from statistics import mean

from benchmarks.goals.report import Round, compare, format_table, log, run_in_turns
from tests.openstack.access import CLOUD, ETC, HOSTS, await_heartbeats, control, output
from tests.openstack.project import MIGRATE, Project, Server, new_project

GUESTS, GOAL = 10, 2
_OPERATIONS = {
    "boot": "Boot from a volume, until ACTIVE",
    "boot_new": "Boot from a new volume of an image, until ACTIVE",
    "attach": "Attach a volume, until it is in use",
    "migrate": "Live migration",
    "drain": f"Drain of {GUESTS} guests",
}
_POLL_S, _REST_S, _TIMEOUT_S = 0.25, 2.0, 900.0
_OPTIONS = "[DEFAULT]\ncpu_allocation_ratio = 16\nblock_device_allocate_retries_interval = 3\n"
"""Room for all guests on one host, and the default interval in place of the one that tests give Nova."""


def compare_guests(directory: Path, args: argparse.Namespace, _foreign: list[float]) -> Iterator[str]:
    """Start a new cloud, and yield the table of both compute services."""
    environment = os.environ | {
        "KILONOVA_TEST_VARIANT": "takeover",
        "KILONOVA_TEST_OPENSTACK": str(directory / "hosts"),
    }
    directory.chmod(0o711)  # for the user that runs QEMU
    result = directory / "guests.json"
    command = [CLOUD, "run", sys.executable, "-m", __name__, str(args.rounds), result]
    subprocess.run(command, env=environment, stdout=sys.stderr, check=True)
    mine, theirs = json.loads(result.read_text())
    rows = [compare(label, key, mine, theirs, GOAL) for key, label in _OPERATIONS.items()]
    yield format_table("QEMU guests, s", "Kilonova", "Nova", rows)


def measure_round(compute: str) -> Round:
    """Let `nova` or `kilonova` run the hosts, and return the seconds of each operation."""
    (ETC / ("compute.conf" if compute == "nova" else "extra.conf")).write_text(_OPTIONS)
    control("call", "hand_hosts_to", compute)
    with tempfile.TemporaryDirectory() as folder, new_project(Path(folder)) as project:
        await_heartbeats(project.admin)
        figures = Operations(project, compute).measure()
    log(f"{compute}: {figures}")
    return figures


class Operations:
    """The timed operations of one project. All guests boot from volumes, so no disk is copied by a migration."""

    def __init__(self, project: Project, compute: str) -> None:
        self._project, self._compute, self._flavor = project, compute, project.new_flavor()
        self._admin = project.admin.compute

    def measure(self) -> Round:
        """Return the seconds of each operation: the mean if it runs several times."""
        project, (source, destination) = self._project, HOSTS
        project.admin.compute.put(f"/os-quota-sets/{project.id}", {"quota_set": {"instances": -1}})
        root = project.new_volume(imageRef=project.tiny)
        volumes = [project.new_volume(source_volid=root) for _ in range(GUESTS - 2)]
        self._set_status(source, "enabled")
        self._set_status(destination, "disabled")
        guests: list[Server] = []
        self._boot(guests, project.root_volume())  # not counted: each process does its work for the first time
        figures = {"boot_new": self._boot(guests, project.root_volume())}
        figures["boot"] = mean([self._boot(guests, _from_volume(volume)) for volume in volumes])
        self._set_status(destination, "enabled")
        figures["attach"] = mean([self._attach(guest, project.new_volume()) for guest in guests[:4]][1:])
        figures["migrate"] = mean([self._migrate(guests[-1], host) for host in (destination, source) * 2][2:])
        figures["drain"] = _time(partial(self._drain, source, guests), lambda: not self._has(f"host={source}"))
        for guest in guests:
            self._check(guest, destination)
        return figures

    def _set_status(self, host: str, status: str) -> None:
        (service,) = self._admin.get(f"/os-services?host={host}&binary=nova-compute")["services"]
        self._admin.put(f"/os-services/{service['id']}", {"status": status})

    def _has(self, query: str) -> bool:
        """Return whether a server matches. This list is the cheapest poll: it needs no other service."""
        return bool(self._admin.get(f"/servers?all_tenants=1&limit=1&{query}")["servers"])

    def _check(self, guest: Server, host: str) -> None:
        if (found := guest.becomes("ACTIVE").host) != host:
            raise RuntimeError(f"{self._compute} has server {guest.id} on {found}, and not on {host}")

    def _boot(self, guests: list[Server], fields: dict[str, object]) -> float:
        def create() -> None:
            guests.append(self._project.create(flavorRef=self._flavor, **fields))

        seconds = _time(create, lambda: not self._has("status=BUILD"))
        guests[-1].booted()  # so that its boot takes no CPU from the next operation
        return seconds

    def _attach(self, guest: Server, volume: str) -> float:
        body = {"volumeAttachment": {"volumeId": volume}}
        attach = partial(self._project.member.compute.post, f"{guest.path}/os-volume_attachments", body)
        return _time(attach, lambda: self._project.volume(volume)["status"] == "in-use")

    def _start_migration(self, guest: Server) -> None:
        self._admin.post(f"{guest.path}/action", {"os-migrateLive": MIGRATE})

    def _migrate(self, guest: Server, host: str) -> float:
        seconds = _time(partial(self._start_migration, guest), lambda: not self._has("status=MIGRATING"))
        self._check(guest, host)
        return seconds

    def _drain(self, host: str, guests: Sequence[Server]) -> None:
        """Start to empty a host. Nova has no command for that: operators ask for all migrations, which it queues."""
        if self._compute == "kilonova":
            output("kilonova", "host", "drain", host, "--no-wait")
        else:
            self._set_status(host, "disabled")
            for guest in guests:
                self._start_migration(guest)


def _from_volume(volume: str) -> dict[str, object]:
    device = {"source_type": "volume", "destination_type": "volume", "uuid": volume, "boot_index": 0}
    return {"imageRef": "", "block_device_mapping_v2": [device]}


def _time(start: Callable[[], object], is_done: Callable[[], object]) -> float:
    """Return the seconds from a request until its result is seen."""
    time.sleep(_REST_S)  # for what the previous operation does after its result
    started = time.perf_counter()
    start()
    while not is_done():
        if time.perf_counter() - started > _TIMEOUT_S:
            raise TimeoutError(f"an operation has taken more than {_TIMEOUT_S:g} s")
        time.sleep(_POLL_S)
    return time.perf_counter() - started


if __name__ == "__main__":
    results = run_in_turns(int(sys.argv[1]), *(partial(measure_round, name) for name in ("kilonova", "nova")))
    Path(sys.argv[2]).write_text(json.dumps(results))
