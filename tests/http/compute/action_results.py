"""Test helpers that read a server's console log and the result of its latest instance action."""

from __future__ import annotations

from typing import Any

from tests.support.compute_client import ComputeClient
from tests.support.resources import act
from tests.support.waiting import wait_until


def console(client: ComputeClient, server: dict[str, Any]) -> str:
    text: str = act(client, server, "os-getConsoleOutput", {}, 200)["output"]
    return text


def wait_for_latest_action(client: ComputeClient, server: dict[str, Any]) -> tuple[str, list[tuple[str, str]]]:
    """Wait for the latest instance action to finish; return its name and its (event, result) pairs."""

    def found() -> tuple[str, list[tuple[str, str]]] | None:
        path = f"/servers/{server['id']}/os-instance-actions"
        last = client.at("2.58").get(path)["instanceActions"][0]
        shown = client.at("2.58").get(f"{path}/{last['request_id']}")["instanceAction"]
        events = [(event["event"], event["result"]) for event in shown["events"]]
        return (last["action"], events) if events and all(result for _, result in events) else None

    action: tuple[str, list[tuple[str, str]]] = wait_until(found)
    return action
