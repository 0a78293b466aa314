"""The Compute API client that the embedded network and volume services use."""

from __future__ import annotations

from typing import Protocol

from kilonova.clients.rest import Doc, RestClient, quote_segment, to_exception

VERSION = "2.93"  # the first microversion that knows every event name


class Compute(Protocol):
    """Calls that the network and volume services make to compute."""

    def send_external_events(self, events: list[Doc]) -> list[Doc]: ...

    def swap_volume(self, server: str, old: str, new: str) -> None: ...

    def get_attachment_id(self, server: str, volume: str) -> str | None: ...

    def list_zones(self) -> list[str]: ...


class HttpCompute:
    """The compute service over its REST API. The endpoint ends in `/v2.1`."""

    def __init__(self, rest: RestClient) -> None:
        self._rest = rest

    def send_external_events(self, events: list[Doc]) -> list[Doc]:
        """Send external events to the Compute API, and return the events, each with its status in `code`.

        An event has the form `{name, server_uuid, tag, status}`. The result is empty if Compute knows none of the
        servers. Raises RemoteUnavailable, RemoteInvalid and RemoteForbidden.
        """
        response = self._rest.request("POST", "/os-server-external-events", json={"events": events}, version=VERSION)
        if response.status == 404:
            return []
        if response.status not in (200, 207):
            raise to_exception("compute", response)
        return list(response.json()["events"])

    def swap_volume(self, server: str, old: str, new: str) -> None:
        """Ask Compute to swap a server's volume for a new one, copying the data. Raises an error if it is rejected."""
        path = f"/servers/{quote_segment(server)}/os-volume_attachments/{quote_segment(old)}"
        response = self._rest.request("PUT", path, json={"volumeAttachment": {"volumeId": new}}, version=VERSION)
        if response.status != 202:
            raise to_exception("compute", response)

    def get_attachment_id(self, server: str, volume: str) -> str | None:
        """Return the id of a volume's attachment to a server, or None if the server or attachment does not exist."""
        path = f"/servers/{quote_segment(server)}/os-volume_attachments/{quote_segment(volume)}"
        response = self._rest.request("GET", path, version=VERSION)
        if response.status == 404:
            return None
        attachment_id: str | None = self._rest.expect(response)["volumeAttachment"]["attachment_id"]
        return attachment_id

    def list_zones(self) -> list[str]:
        """Return the names of the availability zones that have hypervisors."""
        return [zone["zoneName"] for zone in self._rest.get("/os-availability-zone")["availabilityZoneInfo"]]
