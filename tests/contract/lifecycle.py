"""Runs a server through its lifecycle, and describes its instance actions, events and notifications.

python -m tests.contract.lifecycle OPENRC LOG… > tests/contract/lifecycle.json

records those of a running Nova whose services write notifications into their logs. Its fake driver leaves guests behind
when they move, so another server is evacuated. The host of that one stays forced down.
"""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

from benchmarks.target import Api, log_in, read_openrc
from tests.support.waiting import wait_until

Call = Callable[..., Any]
"""Sends a request as an administrator at 2.96: (method, path, body) to the document."""


def _steps(image: str, flavor: str) -> list[tuple[str, Any, str]]:
    return [
        ("os-stop", None, "SHUTOFF"), ("os-start", None, "ACTIVE"), ("reboot", {"type": "HARD"}, "ACTIVE"),
        ("pause", None, "PAUSED"), ("unpause", None, "ACTIVE"),
        ("suspend", None, "SUSPENDED"), ("resume", None, "ACTIVE"),
        ("rescue", None, "RESCUE"), ("unrescue", None, "ACTIVE"), ("lock", None, "ACTIVE"), ("unlock", None, "ACTIVE"),
        ("changePassword", {"adminPass": "new"}, "ACTIVE"), ("trigger_crash_dump", None, "ACTIVE"),
        ("rebuild", {"imageRef": image}, "ACTIVE"), ("createImage", {"name": "copy"}, "ACTIVE"),
        ("createBackup", {"name": "backup", "backup_type": "daily", "rotation": 1}, "ACTIVE"),
        ("shelve", None, "SHELVED_OFFLOADED"), ("unshelve", None, "ACTIVE"),
        ("resize", {"flavorRef": flavor}, "VERIFY_RESIZE"), ("confirmResize", None, "ACTIVE"),
        ("migrate", None, "VERIFY_RESIZE"), ("revertResize", None, "ACTIVE"),
        ("os-migrateLive", {"host": None, "block_migration": "auto"}, "ACTIVE"),
    ]  # fmt: skip


def live(call: Call, image: str, flavor: str, network: str, pause: float = 0) -> list[dict[str, Any]]:
    """The instance actions of a server from its creation to its deletion. pause: seconds after each request."""
    larger = call("POST", "/flavors", {"flavor": {"name": "larger", "vcpus": 2, "ram": 512, "disk": 5}})["flavor"]["id"]
    body = {"name": "life", "imageRef": image, "flavorRef": flavor, "networks": [{"uuid": network}]}
    path = "/servers/" + call("POST", "/servers", {"server": body})["server"]["id"]

    def actions(query: str = "") -> list[dict[str, Any]]:
        listed = call("GET", f"{path}/os-instance-actions{query}")["instanceActions"]
        return [call("GET", f"{path}/os-instance-actions/{one['request_id']}")["instanceAction"] for one in listed]

    def finish(status: str | None) -> None:
        time.sleep(pause)
        wait_until(lambda: status is None or _state(call("GET", path)["server"]) == (status, None))
        wait_until(lambda: {one["result"] for one in actions("?limit=1")[0]["events"]} == {"Success"})

    finish("ACTIVE")
    for action, value, status in _steps(image, larger):
        call("POST", f"{path}/action", {action: value})
        finish(status)
    first = actions()
    call("DELETE", path)
    path = "/servers/" + call("POST", "/servers", {"server": body})["server"]["id"]
    finish("ACTIVE")
    host = call("GET", path)["server"]["OS-EXT-SRV-ATTR:host"]
    service = "/os-services/" + call("GET", f"/os-services?host={host}")["services"][0]["id"]
    call("PUT", service, {"forced_down": True})
    call("POST", f"{path}/action", {"evacuate": {}})
    finish("SHUTOFF")
    call("DELETE", path)
    finish(None)
    call("DELETE", f"/flavors/{larger}")
    return (actions() + first)[::-1]


def _state(server: dict[str, Any]) -> tuple[str, str | None]:
    return server["status"], server["OS-EXT-STS:task_state"]


def describe(actions: Iterable[dict[str, Any]], logs: Iterable[Path]) -> dict[str, dict[str, Any]]:
    """Events and notifications by action, the payload of each notification, and the fields of each payload."""
    payloads: dict[str, str] = {}

    def flat(part: dict[str, Any]) -> dict[str, Any]:
        if "nova_object.data" not in part:
            return part
        kind, data = f"{part['nova_object.name']} {part['nova_object.version']}", part["nova_object.data"]
        payloads[kind] = " ".join(sorted(data))
        return {"kind": kind, **data}

    lines = [line for log in logs for line in log.read_text().splitlines() if '"event_type": "instance.' in line]
    sent = [json.JSONDecoder(object_hook=flat).raw_decode(line, line.index("{"))[0] for line in lines]
    sent.sort(key=lambda one: one["timestamp"])
    found: dict[str, dict[str, Any]] = {"events": {}, "notifications": {}, "kinds": {}, "payloads": payloads}
    for action in actions:
        own = [one for one in sent if one["payload"]["request_id"] == action["request_id"]]
        found["events"][action["action"]] = " ".join(one["event"] for one in reversed(action["events"]))
        found["notifications"][action["action"]] = " ".join(one["event_type"].partition(".")[2] for one in own)
        for one in own:
            source = one["publisher_id"].partition(":")[0]
            found["kinds"][one["event_type"].split(".")[1]] = f"{one['payload']['kind']} from {source}"
    return found


if __name__ == "__main__":
    nova = log_in("Nova", read_openrc(Path(sys.argv[1])), ())
    (private,) = Api(nova.urls["network"], nova.token).call("GET", "/v2.0/networks?name=private")["networks"]
    lived = live(nova.compute().call, nova.image, nova.flavor, private["id"], pause=3)
    print(json.dumps(describe(lived, map(Path, sys.argv[2:])), indent=1))
