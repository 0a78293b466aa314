"""A Compute API client that reads servers and migrations with an administrator's token.

Microversion 2.69 is required: older ones omit the servers of an unreachable cell, which would then seem deleted.
"""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime
from functools import partial
from typing import Any, Final, Protocol

from kilonova.clients import pagination
from kilonova.clients.rest import Doc, RemoteNotFound, RestClient, quote_segment, to_exception
from kilonova.core.data_classes import dataclass

VERSION: Final = "2.69"
_TRIES: Final = 3
_UNSETTLED_STATES: Final = frozenset(("building", "shelved_offloaded", "soft-delete", "deleted"))


@dataclass(frozen=True, slots=True)
class EmbeddedFlavor:
    """The flavor that is stored with a server. ram, swap: MiB. disk, ephemeral: GiB. extra_specs: None if hidden."""

    name: str
    vcpus: int
    ram: int
    disk: int
    ephemeral: int
    swap: int
    extra_specs: tuple[tuple[str, str], ...] | None


@dataclass(frozen=True, slots=True)
class Server:
    """A server as the Compute API shows it.

    node: the hypervisor's name; empty if it has none.
    size: its flavor; None if its cell is unreachable.
    """

    id: str
    project_id: str
    user_id: str
    node: str
    vm_state: str
    busy: bool
    from_volume: bool
    created_at: datetime | None
    size: EmbeddedFlavor | None

    @property
    def settled(self) -> bool:
        """Whether the server is on a host with no task in progress, so that its allocations should match its flavor."""
        return bool(self.node) and not self.busy and self.vm_state not in _UNSETTLED_STATES and self.size is not None


@dataclass(frozen=True, slots=True)
class Migration:
    """A migration of a server."""

    uuid: str
    server: str
    status: str


class Servers(Protocol):
    """The Compute API calls needed to compare servers with their allocations in Placement."""

    def list_all(self) -> dict[str, Server]: ...

    def show(self, server: str) -> Server | None: ...

    def list_migrations(self, server: str | None = None) -> Iterator[Migration]: ...


class HttpServers:
    """A read-only Compute API client for the servers of all projects. The endpoint ends in `/v2.1`."""

    def __init__(self, rest: RestClient) -> None:
        self._rest = rest

    def list_all(self) -> dict[str, Server]:
        """Return all servers by id.

        Raises RemoteForbidden for tokens that are not an administrator's, and RemoteUnavailable.
        """
        for attempt in range(1, _TRIES + 1):
            try:
                return {server.id: server for server in self._iter_servers()}
            except pagination.MarkerLost:
                if attempt == _TRIES:
                    raise
        raise AssertionError("unreachable")

    def show(self, server: str) -> Server | None:
        """Return a server, or None if it does not exist."""
        response = self._rest.request("GET", f"/servers/{quote_segment(server)}", version=VERSION)
        if response.status == 404:
            return None
        if response.status != 200:
            raise to_exception("compute", response)
        return _parse_server(response.json()["server"], {})

    def list_migrations(self, server: str | None = None) -> Iterator[Migration]:
        """Yield the migrations of one server or of all, newest first; nothing if the service lacks that API."""
        get = partial(self._rest.get, version=VERSION)
        try:
            for page in pagination.iter_pages(
                get, "/os-migrations", "migrations", {"instance_uuid": server}, marker_key="uuid"
            ):
                yield from (Migration(str(row["uuid"]), str(row["instance_uuid"]), str(row["status"])) for row in page)
        except RemoteNotFound:
            return

    def _iter_servers(self) -> Iterator[Server]:
        get = partial(self._rest.get, version=VERSION)
        sizes: dict[EmbeddedFlavor, EmbeddedFlavor] = {}
        for page in pagination.iter_pages(get, "/servers/detail", "servers", {"all_tenants": 1}, marker_key="id"):
            yield from (_parse_server(row, sizes) for row in page)


def _parse_server(row: Doc, sizes: dict[EmbeddedFlavor, EmbeddedFlavor]) -> Server:
    """Convert a server record of the API, most of whose fields are missing if its cell is unreachable.

    sizes: flavors seen so far, so that servers with equal flavors share one object.
    """
    size = _parse_flavor(row["flavor"]) if "vcpus" in row.get("flavor", {}) else None
    return Server(
        id=str(row["id"]),
        project_id=str(row.get("tenant_id", "")),
        user_id=str(row.get("user_id", "")),
        node=str(row.get("OS-EXT-SRV-ATTR:hypervisor_hostname") or ""),
        vm_state=str(row.get("OS-EXT-STS:vm_state", "")),
        busy=row.get("OS-EXT-STS:task_state") is not None or row.get("status") == "UNKNOWN",
        from_volume=not row.get("image"),
        created_at=_parse_time(row.get("created")),
        size=None if size is None else sizes.setdefault(size, size),
    )


def _parse_flavor(flavor: Doc) -> EmbeddedFlavor:
    extra: Any = flavor.get("extra_specs")
    return EmbeddedFlavor(
        str(flavor.get("original_name", "")),
        int(flavor["vcpus"]),
        int(flavor["ram"]),
        int(flavor["disk"]),
        int(flavor.get("ephemeral") or 0),
        int(flavor.get("swap") or 0),
        None if extra is None else tuple(sorted(extra.items())),
    )


def _parse_time(text: Any) -> datetime | None:
    return datetime.fromisoformat(str(text)).replace(tzinfo=None) if text else None
