"""Resource claims: the allocations that the scheduler creates in Placement, and rolls back on failure."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping
from typing import Any, Protocol

from kilonova.clients.placement import AllocationRefused, ConsumerConflict
from kilonova.clients.placement import Candidates as Answer
from kilonova.core import json
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.scheduler.candidates import VERSION
from kilonova.sql.transient_errors import log_failure

LOG = logging.getLogger(__name__)

Doc = dict[str, Any]


class PlacementClient(Protocol):
    """The Placement calls that the scheduler uses; implemented by `clients.placement`."""

    def get_allocation_candidates(self, query: str, version: str = ...) -> Answer | None: ...

    def claim(
        self,
        consumer: str,
        allocation_request: Doc,
        project_id: str,
        user_id: str,
        *,
        generation: int | None = None,
        version: str = ...,
        merge: bool = ...,
    ) -> bool: ...

    def get_allocations(self, consumer: str) -> Doc: ...

    def put_allocations(
        self,
        consumer: str,
        allocations: Doc,
        project_id: str,
        user_id: str,
        *,
        generation: int | None,
        version: str = ...,
    ) -> None: ...

    def post_allocations(self, body: Doc, version: str = ...) -> None: ...

    def delete_allocations(self, consumer: str) -> bool: ...


@dataclass(frozen=True, slots=True)
class ClaimAttempt:
    """One attempt to claim a host for a server.

    index: the host's position in the list of host states.
    taken: whether the claim succeeded.
    """

    server: str
    index: int
    host: str
    taken: bool


def release(client: PlacementClient, servers: Iterable[str]) -> None:
    """Delete the allocations of the servers. A failure is logged and does not stop the other deletions."""
    for server in servers:
        try:
            client.delete_allocations(server)
        except KilonovaError as error:
            log_failure(LOG, error, "Failed to release the allocations of server %s", server)


class Claims:
    """The Placement claims made for one scheduling request, which can be rolled back together.

    moving: True for a migration, resize or evacuation, where the servers have allocations on their source hosts. A
    claim then adds to those allocations, and `undo` restores them.
    """

    def __init__(self, client: PlacementClient, spec: RequestSpec, *, moving: bool = False) -> None:
        self._client, self._spec, self._moving = client, spec, moving
        self._previous: dict[str, Doc] = {}
        """Each server's allocations before the claim. Set before the call, because a claim may succeed although its
        response is lost.
        """

    def claim_server(self, server: str, request: str) -> bool:
        """Claim an allocation request (JSON) for a server; return False if Placement rejects it.

        After a rejection another host can be tried. Raises ConsumerConflict if the server's allocations were changed
        concurrently, in which case another host would not help.
        """
        client, spec = self._client, self._spec
        before = client.get_allocations(server).get("allocations", {}) if self._moving else {}
        self._previous[server] = before
        try:
            claimed = client.claim(
                server, json.loads(request), spec.project_id, spec.user_id, version=VERSION, merge=self._moving
            )
        except ConsumerConflict:
            LOG.error("AllocationUpdateFailed: the allocations of server %s were changed concurrently", server)
            del self._previous[server]
            raise
        if not claimed:
            del self._previous[server]
        return claimed

    def claim_servers(self, requests: Mapping[str, str]) -> bool:
        """Claim resources for several new servers in one atomic call; return False if Placement rejects it."""
        spec = self._spec
        body = {
            server: json.loads(request)
            | {"project_id": spec.project_id, "user_id": spec.user_id, "consumer_generation": None}
            for server, request in requests.items()
        }
        self._previous.update({server: {} for server in requests})
        try:
            self._client.post_allocations(body, VERSION)
        except (AllocationRefused, ConsumerConflict) as error:
            LOG.debug("Batch claim for %d servers was rejected; claiming one at a time: %s", len(body), error)
            for server in requests:
                del self._previous[server]
            return False
        return True

    def undo(self) -> None:
        """Roll back every claim. A failure is logged and does not stop the other rollbacks."""
        if self._previous:
            LOG.debug("Cleaning up allocations for %s", list(self._previous))
        for server, before in self._previous.items():
            try:
                self._restore(server, before)
            except KilonovaError as error:
                log_failure(LOG, error, "Failed to release the allocations of server %s", server)
        self._previous = {}

    def _restore(self, server: str, before: Doc) -> None:
        if not before:
            self._client.delete_allocations(server)
            return
        current = self._client.get_allocations(server)
        allocations = {uuid: {"resources": part["resources"]} for uuid, part in before.items()}
        self._client.put_allocations(
            server,
            allocations,
            self._spec.project_id,
            self._spec.user_id,
            generation=current.get("consumer_generation"),
            version=VERSION,
        )
