"""Exports of recent scheduling requests and all host states (recordings), for replay on another installation.

Host states come from the databases. Host traits come from Placement, which is queried for the standard `COMPUTE_*`
traits and for the traits that the requests name.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from typing import Any, Final
from urllib.parse import unquote_plus

import msgspec

from kilonova.compute.api_context import ApiContext
from kilonova.compute.cell_fanout import read_each
from kilonova.core import clock
from kilonova.core.errors import Invalid, KilonovaError
from kilonova.core.scheduling.decision import SECONDARY, Decision
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.db.queries import decisions, host_states
from kilonova.db.queries.host_states import AggregateRow, HostRow

FORMAT: Final = 1
_TRAIT: Final = re.compile(r"\b(?:COMPUTE|CUSTOM|HW|OWNER|STORAGE)_[A-Z0-9_]+\b")


class RecordingInvalid(Invalid):
    """The file of recorded scheduling requests is malformed or has an unsupported format version."""

    code, message = "recording_unreadable", "The recording cannot be used: {reason}."


class RecordedRequest(msgspec.Struct, frozen=True):
    """A scheduling request recorded for replay, and whether the scheduler found hosts for its servers."""

    spec: RequestSpec
    servers: int
    placed: bool


class Recording(msgspec.Struct, frozen=True):
    """A recording of scheduling requests with the hosts, aggregates and traits needed to replay them.

    requests: oldest first.
    traits: for each trait, the UUIDs of the hosts that have it.
    """

    format: int
    at: datetime
    requests: tuple[RecordedRequest, ...]
    hosts: tuple[HostRow, ...]
    aggregates: tuple[AggregateRow, ...]
    traits: dict[str, tuple[str, ...]]


def record(api: ApiContext, limit: int) -> Recording:
    """Export the newest `limit` scheduling requests and the hosts of all reachable cells, for replay."""
    recent = list(reversed(decisions.list_newest(api.cells.api, limit)))
    requests = tuple(
        RecordedRequest(row.spec, row.server_count, bool(row.winners))
        for row in recent
        if row.spec is not None and row.outcome not in SECONDARY
    )
    hosts: list[HostRow] = []
    for cell, reachable in read_each(api, lambda _connection: True):
        if reachable:
            heartbeats = host_states.get_agent_activity(cell.database).heartbeats
            hosts += [_inline_heartbeat(row, heartbeats) for row in host_states.list_hosts(cell.database, cell.uuid)]
    traits = _get_hosts_by_trait(api, recent)
    aggregates = host_states.load_aggregates(api.cells.api)
    return Recording(FORMAT, clock.utcnow(), requests, tuple(hosts), aggregates, traits)


def _inline_heartbeat(row: HostRow, heartbeats: Mapping[str, datetime]) -> HostRow:
    """Replace the agent id in a host's row with that agent's last heartbeat time; exports contain no agents."""
    last = heartbeats.get(row.agent or "", row.last_seen_up)
    return msgspec.structs.replace(row, agent=None, last_seen_up=last)


def read(document: Any) -> Recording:
    """Parse recorded scheduling requests and host states from a JSON document. Raises RecordingInvalid."""
    if not isinstance(document, dict) or document.get("format") != FORMAT:
        raise RecordingInvalid(reason="it was not written by this version of `kilonova record`")
    try:
        return msgspec.convert(document, Recording)
    except msgspec.ValidationError as error:
        raise RecordingInvalid(reason=str(error).replace("`", "")) from None


def _get_hosts_by_trait(api: ApiContext, recent: Iterable[Decision]) -> dict[str, tuple[str, ...]]:
    import os_traits  # takes 20 ms, and few processes need it

    requested_traits = {trait for row in recent for trait in _TRAIT.findall(unquote_plus(row.query))}
    hosts_by_trait = {}
    for trait in sorted({*os_traits.get_traits("COMPUTE_"), *requested_traits}):
        hosts = _list_hosts_with_trait(api, trait)
        if hosts:
            hosts_by_trait[trait] = tuple(hosts)
    return hosts_by_trait


def _list_hosts_with_trait(api: ApiContext, trait: str) -> Sequence[str]:
    """Return the UUIDs of the root providers with a trait; empty if Placement does not know the trait."""
    try:
        rows = api.placement.list_providers(required=trait)
    except KilonovaError as error:
        if error.status < 500:
            return ()
        raise
    return sorted({str(row.get("root_provider_uuid") or row["uuid"]) for row in rows})
