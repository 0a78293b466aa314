"""Claims: allocations that the scheduler makes in Placement for servers, and removes when a decision fails."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Protocol

from kilonova.clients.placement import AllocationRefused, ConsumerConflict
from kilonova.clients.placement import Candidates as Answer
from kilonova.core import json
from kilonova.core.errors import KilonovaError
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.scheduler.candidates import VERSION

LOG = logging.getLogger(__name__)

Doc = dict[str, Any]


class PlacementClient(Protocol):
    """The calls of Placement that the scheduler uses; `clients.placement` implements them."""

    def allocation_candidates(self, query: str, version: str = ...) -> Answer | None: ...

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

    def allocations(self, consumer: str) -> Doc: ...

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
class Attempt:
    """One try to claim a host for a server. index: the host's in the list of states. taken: whether it succeeded."""

    server: str
    index: int
    host: str
    taken: bool


def release(client: PlacementClient, servers: Iterable[str]) -> None:
    """Delete the allocations of these servers. A failure is logged, and the other servers follow."""
    for server in servers:
        try:
            client.delete_allocations(server)
        except KilonovaError:
            LOG.exception("The allocations of server %s could not be given back", server)


class Claims:
    """The claims of one decision, which can be undone together.

    moving: the servers move and have allocations on their present hosts. A claim adds to these, and `undo` restores
    them.
    """

    def __init__(self, client: PlacementClient, spec: RequestSpec, *, moving: bool = False) -> None:
        self._client, self._spec, self._moving = client, spec, moving
        self._previous: dict[str, Doc] = {}
        """Server to its allocations before the claim. Set before the call, because a claim may succeed without an
        answer.
        """

    def claim_server(self, server: str, request: str) -> bool:
        """Claim one allocation request (JSON); False when Placement refuses it and another host may do.

        ConsumerConflict when the server's allocations changed meanwhile: another host would not help.
        """
        client, spec = self._client, self._spec
        before = client.allocations(server).get("allocations", {}) if self._moving else {}
        self._previous[server] = before
        try:
            claimed = client.claim(
                server, json.loads(request), spec.project_id, spec.user_id, version=VERSION, merge=self._moving
            )
        except ConsumerConflict:
            LOG.error("AllocationUpdateFailed: the allocations of server %s were changed by somebody else", server)
            del self._previous[server]
            raise
        if not claimed:
            del self._previous[server]
        return claimed

    def claim_servers(self, wanted: Mapping[str, str]) -> bool:
        """Claim an allocation request for each of several new servers in one call, all or none; False for none."""
        spec = self._spec
        body = {
            server: json.loads(request)
            | {"project_id": spec.project_id, "user_id": spec.user_id, "consumer_generation": None}
            for server, request in wanted.items()
        }
        self._previous.update({server: {} for server in wanted})
        try:
            self._client.post_allocations(body, VERSION)
        except (AllocationRefused, ConsumerConflict) as error:
            LOG.debug("Claiming for %d servers at once was refused, they are tried singly: %s", len(body), error)
            for server in wanted:
                del self._previous[server]
            return False
        return True

    def undo(self) -> None:
        """Undo every claim. A failure is logged, and the other servers follow."""
        if self._previous:
            LOG.debug("Cleaning up allocations for %s", list(self._previous))
        for server, before in self._previous.items():
            try:
                self._restore(server, before)
            except KilonovaError:
                LOG.exception("The allocations of server %s could not be given back", server)
        self._previous = {}

    def _restore(self, server: str, before: Doc) -> None:
        if not before:
            self._client.delete_allocations(server)
            return
        now = self._client.allocations(server)
        kept = {uuid: {"resources": part["resources"]} for uuid, part in before.items()}
        self._client.put_allocations(
            server,
            kept,
            self._spec.project_id,
            self._spec.user_id,
            generation=now.get("consumer_generation"),
            version=VERSION,
        )
