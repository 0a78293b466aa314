"""The clients of Neutron, Cinder and Placement, with which an import repairs its copy."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import field
from typing import Final

from kilonova.clients.placement import Placement
from kilonova.clients.rest import EndpointNotFound
from kilonova.clients.volumes import VolumeNotFound, Volumes
from kilonova.core.data_classes import dataclass
from kilonova.takeover.formats.interfaces import NeutronCache

_NO_SERVER: Final = "00000000-0000-0000-0000-000000000000"
_MAX_SINGLE_QUERIES: Final = 50


class CinderCache:
    """The attachments of servers. Methods raise the errors of the client.

    client: None if Cinder is not to be contacted.
    """

    def __init__(self, client: Volumes | None) -> None:
        self._client, self._queries, self._sees_others = client, 0, False
        self._all: dict[str, set[tuple[str, str]]] | None = None

    def list_attachments(self, server: str) -> Collection[tuple[str, str]] | None:
        """Return the volume and the id of each attachment of a server; None without Cinder.

        After some servers, the attachments of all are read at once. So the result may be some minutes old.
        """
        if self._client is None:
            return None
        self._queries += 1
        try:
            if self._queries <= _MAX_SINGLE_QUERIES:
                rows = self._client.list_attachments(None, all_tenants=True, instance_id=server)
                return {(row["volume_id"], row["id"]) for row in rows}
            if self._all is None:
                self._all = {}
                for page in self._client.iter_attachment_pages(None, all_tenants=True):
                    for row in page:
                        self._all.setdefault(row["instance"], set()).add((row["volume_id"], row["id"]))
        except EndpointNotFound:
            self._client = None
            return None
        return self._all.get(server, ())

    def find_attachments(self, volume: str, server: str, host: str | None) -> list[str] | None:
        """Return the ids of a volume's attachments to a server now, the best first.

        Returns None if Cinder shows neither the volume nor any attachment, as for a user without the role admin.
        """
        assert self._client is not None
        try:
            shown = self._client.show(None, volume)["attachments"]
        except VolumeNotFound:
            self._sees_others = self._sees_others or any(self._client.iter_attachment_pages(None, all_tenants=True))
            return [] if self._sees_others else None
        attached = [row for row in shown if row["server_id"] == server]
        attached.sort(key=lambda row: (row.get("host_name") == host, row.get("attached_at") or ""), reverse=True)
        listed = self._client.list_attachments(None, all_tenants=True, volume_id=volume, instance_id=server)
        return list(dict.fromkeys([*(row["attachment_id"] for row in attached), *(row["id"] for row in listed)]))


@dataclass(frozen=True)
class Neighbours:
    """The services beside Nova. By default none is contacted, and nothing is repaired from them."""

    neutron: NeutronCache = field(default_factory=lambda: NeutronCache(None))
    cinder: CinderCache = field(default_factory=lambda: CinderCache(None))
    placement: Placement | None = None

    def probe(self) -> None:
        """Raise the error of a client if Neutron or Cinder cannot be read."""
        self.neutron.list_ports([_NO_SERVER])
        self.cinder.list_attachments(_NO_SERVER)
