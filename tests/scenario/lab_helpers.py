"""Test helpers for the lab API: faults, lab clouds, resets, snapshots, and their commands."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from kilonova.cmd.main import main
from tests.support.cloud import Redirected, RunningCloud
from tests.support.compute_client import ComputeClient, login
from tests.support.resources import IMAGE, NETWORK
from tests.support.waiting import wait_until

LAB = "/lab"


def add_fault(cloud: RunningCloud, kind: str, **parameters: Any) -> int:
    """Set a fault; returns its id."""
    body = {"fault": {"kind": kind, **parameters}}
    return int(cloud.admin.ok("POST", "/faults", body, service=LAB, status=201)["fault"]["id"])


def clear_faults(cloud: RunningCloud) -> None:
    cloud.admin.ok("DELETE", "/faults", service=LAB, status=204)


def command(cloud: RunningCloud, *words: object) -> int:
    """Run `kilonova` on the cloud; returns the exit code."""
    return main([*map(str, words), "--state-dir", str(cloud.directory)])


@dataclass(frozen=True)
class LabCloudClients:
    """A lab cloud as the API shows it, and its first users."""

    shown: dict[str, Any]
    admin: ComputeClient
    demo: ComputeClient


@contextmanager
def lab_cloud(main: RunningCloud, **options: int) -> Iterator[LabCloudClients]:
    """A lab cloud for the time of the block."""
    shown = main.admin.ok("POST", "/clouds", {"cloud": options}, service=LAB, status=201)["cloud"]
    transport: Any = Redirected(main.transport, shown["url"])
    try:
        users = (login(transport, one, one, shown["credentials"][one]["auth"]["password"]) for one in ("admin", "demo"))
        yield LabCloudClients(shown, *users)
    finally:
        main.admin.ok("DELETE", f"/clouds/{shown['id']}", service=LAB, status=204)


def reset(admin: ComputeClient) -> None:
    admin.ok("POST", "/reset", service=LAB, status=204)


def save(admin: ComputeClient, name: str) -> None:
    admin.ok("POST", "/snapshots", {"snapshot": {"name": name, "replace": True}}, service=LAB, status=201)


def restore(admin: ComputeClient, name: str) -> None:
    admin.ok("POST", f"/snapshots/{name}/restore", service=LAB, status=204)


def request_server(client: ComputeClient, name: str, **values: Any) -> dict[str, Any]:
    """Ask for a server in the private network, and do not wait for it."""
    (image,) = client.get("/images?name=blank-x86_64-disk", service=IMAGE)["images"]
    (network,) = client.get("/networks?name=private", service=NETWORK)["networks"]
    server = {"name": name, "flavorRef": "42", "imageRef": image["id"], "networks": [{"uuid": network["id"]}]}
    return dict(client.ok("POST", "/servers", {"server": server | values})["server"])


def wait_for_builds(client: ComputeClient) -> dict[str, str]:
    """The status of each server by its name, when none is building any more."""

    def statuses() -> dict[str, str]:
        return {one["name"]: one["status"] for one in client.get("/servers/detail")["servers"]}

    wait_until(lambda: "BUILD" not in statuses().values())
    return statuses()
