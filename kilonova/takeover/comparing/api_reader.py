"""Reads what a Compute API and its metadata API show, in the same way for Nova and for Kilonova."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import field
from typing import Any, Final
from urllib.parse import quote, urlencode

from kilonova.clients.rest import RemoteUnavailable, RestClient, Transport, TransportError
from kilonova.core import json
from kilonova.core.data_classes import dataclass
from kilonova.http.read_only import READ_ONLY_HEADER
from kilonova.metadata.lookup import sign
from kilonova.takeover.comparing.differences import REQUEST_ADDRESS
from kilonova.takeover.problems import TakeoverRefused

Responses = dict[str, Any]
"""Response bodies by name. A failed request has its status instead."""

_OF_SERVER: Final = {
    "actions": "os-instance-actions", "volumes": "os-volume_attachments", "interfaces": "os-interface",
    "topology": "topology", "password": "os-server-password",
}  # fmt: skip
_OPENSTACK_FILES: Final = ("meta_data.json", "network_data.json", "vendor_data.json", "user_data", "password")
_COLLECTIONS: Final = {
    "flavor": ("/flavors/detail?is_public=none", "flavors", "id"),
    "aggregate": ("/os-aggregates", "aggregates", None),
    "service": ("/os-services?binary=nova-compute", "services", None),
    "hypervisor": ("/os-hypervisors/detail", "hypervisors", "id"),
    "migration": ("/os-migrations", "migrations", "uuid"),
}
"""Lists with their keys in the response, and the field that is the marker of the next page."""
_MARKER_REFUSED: Final = (400, 500)
_DETAILED_ACTIONS: Final = 3
_OPENSTACK_VERSION: Final = "2020-10-14"  # the newest of Nova 29


def is_metadata(name: str) -> bool:
    """Return whether a field is in a response of the metadata API."""
    return name.startswith(("ec2/", *_OPENSTACK_FILES))


@dataclass(frozen=True)
class ApiReader:
    """One deployment's APIs. Methods raise RemoteUnavailable, and the errors of `RestClient.get` for lists.

    secret: the metadata proxy's.
    cache_seconds: for how long the metadata API may repeat an earlier response.
    """

    compute: RestClient
    metadata_url: str
    transport: Transport
    secret: str = field(repr=False)
    cache_seconds: float = 0.0
    version: str | None = None

    def identify(self) -> tuple[str, bool]:
        """Return the highest microversion, and whether both APIs are those of a read-only copy.

        Raises TakeoverRefused if a URL is wrong.
        """
        response = self.compute.request("GET", "/")
        try:
            version = str(response.json()["version"]["version"])
        except (ValueError, LookupError, TypeError):
            raise TakeoverRefused(
                reason=f"{self.compute.url('')} is not a Compute API's URL, which ends with /v2.1."
            ) from None
        _, headers, body = self._send_to_metadata("/", {})
        is_copy = {READ_ONLY_HEADER.lower() in names for names in (response.headers, headers)}
        if b"latest" not in body or len(is_copy) > 1:
            raise TakeoverRefused(reason=f"{self.metadata_url} is not the metadata API of {self.compute.url('')}.")
        return version, is_copy.pop()

    def list_servers(self, *, deleted: bool) -> Iterator[str]:
        """Yield the ids of all projects' existing servers, or of the deleted and soft-deleted ones."""
        return (row["id"] for row in self._list(f"/servers?all_tenants=1&deleted={deleted}", "servers", "id"))

    def read_collections(self) -> dict[str, Responses]:
        """Return flavors, aggregates, hosts, migrations and server groups, each under a subject of its own."""
        found = {
            f"{name} {row.get('uuid') or row['id']}": {name: row}
            for name, (path, key, marker) in _COLLECTIONS.items()
            for row in self._list(path, key, marker)
        }
        for flavor in [
            row for row in found.values() if not row.get("flavor", {}).get("os-flavor-access:is_public", True)
        ]:
            flavor["access"] = self._get(f"/flavors/{quote(flavor['flavor']['id'], safe='')}/os-flavor-access")
        offset = 0
        while groups := self.compute.get(f"/os-server-groups?all_projects=1&offset={offset}", version=self.version)[
            "server_groups"
        ]:
            found |= {f"group {row['id']}": {"group": row} for row in groups}
            offset += len(groups)
        return found

    def read_project(self, project: str) -> Responses:
        """Return a project's quotas with their usage."""
        return {"quotas": self._get(f"/os-quota-sets/{quote(project, safe='')}/detail")}

    def read_user(self, user: str) -> Responses:
        """Return a user's key pairs."""
        return {"keys": self._get(f"/os-keypairs?{urlencode({'user_id': user})}")}

    def read_server(self, server: str) -> Responses:
        """Return all about a server; of a deleted one, its actions."""
        path = f"/servers/{server}"
        found = {"server": self._get(path), "actions": self._get(f"{path}/os-instance-actions")}
        actions = [row for row in found["actions"].get("instanceActions", []) if row["request_id"]][:_DETAILED_ACTIONS]
        found["events"] = [
            self._get(f"{path}/os-instance-actions/{quote(row['request_id'], safe='')}") for row in actions
        ]
        if shown := found["server"].get("server"):
            found |= {name: self._get(f"{path}/{part}") for name, part in _OF_SERVER.items() if name not in found}
            found |= self._read_metadata(server, shown["tenant_id"]) if shown["OS-SRV-USG:launched_at"] else {}
        return found

    def _read_metadata(self, server: str, project: str) -> Responses:
        headers = {
            "X-Instance-ID": server,
            "X-Tenant-ID": project,
            "X-Instance-ID-Signature": sign(self.secret, server),
            "X-Forwarded-For": REQUEST_ADDRESS,
        }
        found = {
            name: self._get_metadata(f"/openstack/{_OPENSTACK_VERSION}/{name}", headers) for name in _OPENSTACK_FILES
        }
        if found["meta_data.json"] == {"status": 403}:
            raise TakeoverRefused(
                reason=f"{self.metadata_url} refuses [neutron] metadata_proxy_shared_secret of its configuration file."
            )
        waiting = ["meta-data/"]
        while waiting:
            path = waiting.pop()
            found[f"ec2/{path}"] = text = self._get_metadata(f"/latest/{path}", headers)
            if path.endswith("/") and isinstance(text, str):
                found[f"ec2/{path}"] = sorted(text.splitlines())
                waiting += [
                    path + (f"{name.partition('=')[0]}/" if "=" in name else name) for name in text.splitlines()
                ]
        return found

    def _get_metadata(self, path: str, headers: dict[str, str]) -> Any:
        status, _, body = self._send_to_metadata(path, headers)
        if status != 200:
            return {"status": status}
        return json.loads(body) if path.endswith(".json") else body.decode("utf-8", "backslashreplace")

    def _send_to_metadata(self, path: str, headers: dict[str, str]) -> tuple[int, Any, bytes]:
        try:
            return self.transport.send("GET", self.metadata_url.rstrip("/") + path, headers, None)
        except TransportError as error:
            raise RemoteUnavailable(service="metadata", reason=f"{self.metadata_url}: {error}") from error

    def _get(self, path: str) -> Any:
        response = self.compute.request("GET", path, version=self.version)
        return response.json() if response.status == 200 else {"status": response.status}

    def _list(self, path: str, key: str, marker: str | None) -> Iterator[Any]:
        """Yield all pages. Nova refuses a server without a mapping as a marker, so an earlier one is tried."""
        rows, seen = self.compute.get(path, version=self.version)[key], set[str]()
        while new := [row for row in rows if marker is None or row[marker] not in seen]:
            yield from new
            if marker is None:
                return
            seen |= {row[marker] for row in new}
            for row in reversed(rows):
                query = ("&" if "?" in path else "?") + urlencode({"marker": row[marker]})
                response = self.compute.request("GET", path + query, version=self.version)
                if response.status not in _MARKER_REFUSED:
                    rows = self.compute.expect(response, {})[key]
                    break
