"""Helpers shared by the resize, shelve, migration and evacuation scenario tests."""

from __future__ import annotations

from typing import Any

from tests.support.cloud import RunningCloud
from tests.support.compute_client import ComputeClient
from tests.support.resources import NETWORK, VOLUME, boot, volume, wait_for_status, wait_for_volume_status

HOST = "OS-EXT-SRV-ATTR:host"


def boot_with_volume(client: ComputeClient, **values: Any) -> tuple[str, str]:
    """An ACTIVE server with a port and a volume that is deleted with it, and the volume."""
    server, disk = boot(client, **values)["id"], volume(client)
    body = {"volumeAttachment": {"volumeId": disk, "delete_on_termination": True}}
    client.at("2.79").ok("POST", f"/servers/{server}/os-volume_attachments", body)
    wait_for_volume_status(client, disk, "in-use")
    return server, disk


def act_and_wait(client: ComputeClient, server: str, action: str, value: Any, status: str) -> dict[str, Any]:
    """Request an action, wait until the server has the given status, and return the server."""
    client.ok("POST", f"/servers/{server}/action", {action: value})
    return wait_for_status(client, server, status)


def refusal(client: ComputeClient, status: int, server: str, action: str, value: Any = None) -> str:
    """The message with which an action is refused."""
    return client.refused(status, "POST", f"/servers/{server}/action", {action: value})


def host_of(here: RunningCloud, server: str) -> Any:
    """The host of a server, or None. Its ports, volumes and allocations must be there, too."""
    shown = here.admin.get(f"/servers/{server}")["server"]
    host = shown[HOST]
    for port in here.admin.get(f"/ports?device_id={server}", service=NETWORK)["ports"]:
        assert (port["binding:host_id"] or None) == host
    for attached in shown["os-extended-volumes:volumes_attached"] if host else ():
        found = here.admin.get(f"/volumes/{attached['id']}", service=VOLUME)["volume"]
        assert (found["status"], [one["host_name"] for one in found["attachments"]]) == ("in-use", [host])
    assert list(here.allocations(server)) == ([here.provider(host)] if host else [])
    return host


def last_migration(here: RunningCloud, server: str) -> dict[str, Any]:
    """The newest migration record of a server."""
    return dict(here.admin.at("2.80").get(f"/os-migrations?instance_uuid={server}")["migrations"][0])


def last_events(here: RunningCloud, server: str) -> list[tuple[str, str]]:
    """The events of a server's newest action, oldest first, each with "Success" or its error."""
    path = f"/servers/{server}/os-instance-actions"
    request = here.admin.get(path)["instanceActions"][0]["request_id"]
    events = here.admin.at("2.84").get(f"{path}/{request}")["instanceAction"]["events"]
    return [(event["event"], event["details"] or event["result"]) for event in reversed(events)]


def service_of(here: RunningCloud, host: str) -> str:
    """The path of a host's compute service, from microversion 2.53 on."""
    return "/os-services/" + str(here.admin.at("2.53").get(f"/os-services?host={host}")["services"][0]["id"])


def force_down(here: RunningCloud, host: str, down: bool = True) -> None:
    """Set or clear the forced-down flag of a host's compute service."""
    here.admin.at("2.53").ok("PUT", service_of(here, host), {"forced_down": down})


def boot_on(here: RunningCloud, host: str, **values: Any) -> str:
    """Create an ACTIVE server of the administrator on this host, and return its id."""
    return str(boot(here.admin.at("2.74"), host=host, **values)["id"])


def get_status_and_host(here: RunningCloud, server: str) -> tuple[str, str]:
    shown = here.admin.at("2.74").get(f"/servers/{server}")["server"]
    return shown["status"], shown[HOST]


def get_host(here: RunningCloud, server: str) -> str:
    """Where a server is, as an administrator sees it."""
    return str(here.admin.get(f"/servers/{server}")["server"][HOST])
