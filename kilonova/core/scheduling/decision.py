"""The record of a scheduling decision: request, filter results, scores, claims and the chosen hosts.

The same structs are used in the database, on the bus and by the API. New fields must be optional, so that decisions
stored by the previous release stay readable.
"""

from __future__ import annotations

import zlib
from collections.abc import Callable
from datetime import datetime
from enum import StrEnum
from typing import Final

import msgspec

from kilonova.core.scheduling.request_spec import RequestSpec

MAX_BYTES = 32 * 1024
"""Maximum size of a compressed decision."""


class Outcome(StrEnum):
    """The possible outcomes of a scheduling decision.

    outdated: scheduling was repeated, because other members of the server group were placed meanwhile. no_alternate:
    the build failed on the chosen host, and the server group's policy forbade an alternate host.

    `Decision.outcome` stores a plain string, because later releases may add values.
    """

    PLACED = "placed"
    NO_VALID_HOST = "no_valid_host"
    FAILED = "failed"
    OUTDATED = "outdated"
    NO_ALTERNATE = "no_alternate"


SECONDARY: Final = frozenset((Outcome.OUTDATED.value, Outcome.NO_ALTERNATE.value))
"""Outcomes of decisions that belong to another decision about the same request."""


class Reason(msgspec.Struct, frozen=True, omit_defaults=True):
    """One reason for which a scheduler filter rejected hosts, with the number of these hosts.

    text: the reason, including the lowest and highest of the rejected hosts' values.
    """

    hosts: int
    text: str


class HostRejection(msgspec.Struct, frozen=True):
    """A host that a scheduler filter rejected. text: the reason, including this host's own figures."""

    host: str
    text: str


class FilterSummary(msgspec.Struct, frozen=True, omit_defaults=True):
    """The result of one scheduler filter.

    before, after: numbers of hosts before and after the filter.
    first: the first few hosts that it rejected.
    """

    name: str
    before: int
    after: int
    reasons: tuple[Reason, ...] = ()
    first: tuple[HostRejection, ...] = ()


class FilterRound(msgspec.Struct, frozen=True, omit_defaults=True):
    """The filter results for one server of the request.

    dropped_by: a byte for each host in `Decision.hosts`: 0 if it passed, else the number (from 1) of the filter that
    dropped it.
    """

    server: str
    filters: tuple[FilterSummary, ...] = ()
    dropped_by: bytes = b""


class Score(msgspec.Struct, frozen=True):
    """The total weight that the scheduler gave a host. shares: each weigher's contribution to the total."""

    host: str
    total: float
    shares: tuple[float, ...]


class ClaimSummary(msgspec.Struct, frozen=True):
    """One attempt to claim a host's resources in Placement. taken: whether the claim succeeded."""

    server: str
    host: str
    taken: bool


class QueryAddition(msgspec.Struct, frozen=True):
    """The traits and aggregates that a request filter added to the Placement query, as text."""

    name: str
    text: str


class Decision(msgspec.Struct, frozen=True, omit_defaults=True):
    """The record of how the scheduler handled one request: filter results, scores, claims and chosen hosts.

    Inputs.
    all_hosts: number of hosts in the cloud.
    candidates: number of Placement's allocation candidates.
    known_hosts: number of hosts that entered the filters.
    hosts: their names, fewer if the record was truncated.

    Results.
    rounds: filter results for the first server, and for the last one if it found no host.
    winners: the chosen host of each server.
    milliseconds: the duration of each stage.

    Failures.
    explanation: a short reason.
    shortage: the resources that hosts lack, if Placement had no candidates.
    released: the first hosts that were chosen before the request failed as a whole.
    cause, owner_cause: why no host was found (`scheduler.explain.failure_summary`).

    If the host ranking of an earlier, equal request was reused, `listed_at` is when that ranking was computed, and
    `looked_at` is the number of changed hosts that were filtered and weighed again.
    """

    at: datetime
    outcome: str
    project_id: str = ""
    request_id: str | None = None
    scheduler: str = ""
    servers: tuple[str, ...] = ()
    server_count: int = 0
    spec: RequestSpec | None = None
    additions: tuple[QueryAddition, ...] = ()
    query: str = ""
    candidates: int = 0
    shortage: FilterSummary | None = None
    known_hosts: int = 0
    hosts: tuple[str, ...] = ()
    rounds: tuple[FilterRound, ...] = ()
    weighers: tuple[str, ...] = ()
    scores: tuple[Score, ...] = ()
    tries: tuple[ClaimSummary, ...] = ()
    try_count: int = 0
    winners: dict[str, str] = {}
    alternates: tuple[str, ...] = ()
    failure: str = ""
    explanation: str = ""
    milliseconds: dict[str, float] = {}
    listed_at: datetime | None = None
    looked_at: int = 0
    all_hosts: int | None = None
    released: tuple[str, ...] = ()
    cause: str = ""
    owner_cause: str = ""


class _Servers(msgspec.Struct):
    """The one field of a decision that lists need."""

    servers: tuple[str, ...] = ()


_decode_servers = msgspec.msgpack.Decoder(_Servers).decode
_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(Decision).decode


def pack(decision: Decision) -> bytes:
    """Serialize and compress a scheduling decision, truncating its long parts to fit into `MAX_BYTES`."""
    for cut in (_keep_all, _truncate_rejections, _truncate_servers, _drop_hosts, _strip_details):
        decision = cut(decision)
        data = zlib.compress(_encode(decision), 3)
        while len(data) > MAX_BYTES and cut is _truncate_rejections and len(decision.hosts) > 1:
            decision = _truncate_hosts(decision, len(decision.hosts) // 2)
            data = zlib.compress(_encode(decision), 3)
        if len(data) <= MAX_BYTES:
            break
    return data


def unpack(data: bytes) -> Decision:
    """Decompress and parse a scheduling decision that `pack` serialized."""
    return _decode(zlib.decompress(data))


def unpack_servers(data: bytes) -> tuple[str, ...]:
    """Return the server UUIDs of a decision that `pack` serialized, without parsing the rest."""
    return _decode_servers(zlib.decompress(data)).servers


def _keep_all(decision: Decision) -> Decision:
    return decision


def _truncate_rejections(decision: Decision) -> Decision:
    """Shrink a scheduling decision's record by listing only five rejected hosts per filter.

    If the record is still too large, `pack` also halves its list of hosts.
    """
    return _map_filter_results(decision, lambda row: msgspec.structs.replace(row, first=row.first[:5]))


def _truncate_hosts(decision: Decision, count: int) -> Decision:
    rounds = tuple(msgspec.structs.replace(row, dropped_by=row.dropped_by[:count]) for row in decision.rounds)
    return msgspec.structs.replace(decision, hosts=decision.hosts[:count], rounds=rounds)


def _truncate_servers(decision: Decision) -> Decision:
    servers = decision.servers[:100]
    winners = {server: host for server, host in decision.winners.items() if server in servers}
    return msgspec.structs.replace(decision, servers=servers, winners=winners)


def _drop_hosts(decision: Decision) -> Decision:
    return msgspec.structs.replace(_truncate_hosts(decision, 0), spec=None, tries=decision.tries[-5:], query="")


def _strip_details(decision: Decision) -> Decision:
    """Strip a decision to a minimal record, which always fits into `MAX_BYTES`."""
    stripped = msgspec.structs.replace(decision, scores=(), weighers=(), additions=(), alternates=(), shortage=None)
    return _map_filter_results(stripped, lambda row: msgspec.structs.replace(row, first=(), reasons=row.reasons[:1]))


def _map_filter_results(decision: Decision, change: Callable[[FilterSummary], FilterSummary]) -> Decision:
    rounds = tuple(msgspec.structs.replace(row, filters=tuple(map(change, row.filters))) for row in decision.rounds)
    return msgspec.structs.replace(decision, rounds=rounds)
