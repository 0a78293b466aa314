"""Explains why Placement returned no candidates, by comparing the query with each compute node's last report.

Placement gives no reasons. The compute node and aggregate records reveal missing CPUs, memory, disk and aggregate
membership. They contain no traits, reserved amounts or devices, so a host whose record satisfies the query must have
failed on one of those. Small queries to Placement narrow that down.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import Final
from urllib.parse import parse_qsl, urlencode

import os_resource_classes
import os_traits

from kilonova.db.queries.host_states import HostRow
from kilonova.scheduler.candidates import VERSION
from kilonova.scheduler.claim import PlacementClient
from kilonova.scheduler.decision_trace import FilterResult
from kilonova.scheduler.host_state import HostSnapshot
from kilonova.scheduler.request import Request
from kilonova.scheduler.verdict import Verdict, fail

NAME: Final = "Placement"
_IN_EVERY_QUERY: Final = ("!COMPUTE_STATUS_DISABLED", "OWNER_NOVA")


_REPORTED: Mapping[str, tuple[str, Callable[[HostRow], tuple[int, float, int]]]] = {
    "VCPU": ("VCPUs", lambda row: (row.vcpus, row.cpu_allocation_ratio, row.vcpus_used)),
    "MEMORY_MB": ("MB of memory", lambda row: (row.memory_mb, row.ram_allocation_ratio, row.memory_mb_used)),
    "DISK_GB": ("GB of disk", lambda row: (row.local_gb, row.disk_allocation_ratio, row.local_gb_used)),
}
"""Resource classes that compute nodes report: unit for messages; total, allocation ratio and used amount of a row."""

_NOT_FREE, _TOO_SMALL = "needs {{}} {}, {{}} are free", "needs {{}} {}, the host has {{}} in total"
AMOUNTS: Final = {
    text.format(unit): (unit, measure)
    for unit, _ in _REPORTED.values()
    for text, measure in ((_NOT_FREE, "free"), (_TOO_SMALL, "in total"))
}
"""The reasons whose numbers are the needed and the available amount, with the unit and the meaning of the latter."""
TRAITS: Final = "it reports enough room, but does not match: {}"
EXHAUSTED: Final = "needs {} {}, which no host has free"
CLAIMED: Final = "the room in its last report is claimed or reserved"
_MAX_PROBES: Final = 8
_STANDARD: Final = frozenset((*os_resource_classes.STANDARDS, *os_traits.get_traits()))
_ANY_HOST: Final = "MEMORY_MB:1"


def lacks_room(verdict: Verdict) -> bool:
    """Return whether a host was rejected for lack of CPUs, memory or disk."""
    return verdict.reason in AMOUNTS or verdict.reason == CLAIMED


class _Query:
    """A parsed allocation candidates query, summed up over its request groups."""

    def __init__(self, query: str) -> None:
        self.amounts: dict[str, int] = {}
        self.largest: dict[str, int] = {}  # of one group, for the classes that compute nodes do not report
        self.in_tree: str | None = None
        self.member_of: list[frozenset[str]] = []  # aggregates; a host must be in one of each set
        self.not_member_of: frozenset[str] = frozenset()
        traits: set[str] = set()
        for name, value in parse_qsl(query):
            if name.startswith("resources"):
                for part in value.split(","):
                    resource, _, amount = part.partition(":")
                    self.amounts[resource] = self.amounts.get(resource, 0) + int(amount)
                    if resource not in _REPORTED:
                        self.largest[resource] = max(self.largest.get(resource, 0), int(amount))
            elif name.startswith("in_tree"):
                self.in_tree = value
            elif name.startswith("member_of"):
                uuids = frozenset(value.lstrip("!").removeprefix("in:").split(","))
                if value.startswith("!"):
                    self.not_member_of |= uuids
                else:
                    self.member_of.append(uuids)
            elif name.startswith(("required", "root_required")):
                traits |= {trait for trait in value.split(",") if trait not in _IN_EVERY_QUERY}
        self.traits = ", ".join(sorted(traits))
        self.trait_names = sorted(trait.lstrip("!").removeprefix("in:") for trait in traits)
        self.unreported = ", ".join(f"{self.amounts[name]} free {name}" for name in sorted(self.largest))
        self.exhausted: tuple[str, int] | None = None


def explain_rejection(query: str, client: PlacementClient) -> str | None:
    """Return the resource class or trait in a rejected query that Placement does not know, or None."""
    parsed = _Query(query)
    return find_unknown_name(client, sorted(parsed.largest), parsed.trait_names)


def explain_shortage(query: str, snapshot: HostSnapshot, client: PlacementClient | None = None) -> FilterResult:
    """Return the likely reason why Placement excluded each known host, as a filter result.

    client: Placement, to ask whether any host has the other resource classes.
    """
    parsed = _Query(query)
    if client is not None:
        parsed.exhausted = find_exhausted_class(client, parsed.largest)
    result = FilterResult(NAME, len(snapshot.hosts), 0)
    for row in snapshot.hosts.values():
        result.verdicts.append((row.host, _judge_host(row, parsed, snapshot)))
    return result


def omit_ineligible(shortage: FilterResult, request: Request, cell: str | None) -> FilterResult | None:
    """Return a shortage without the hosts that the request ignores or that are not in `cell`; None if none is left."""
    ignored = {host.lower() for host in request.spec.ignore_hosts}
    in_cell = {row.host for row in request.snapshot.hosts.values() if cell in (None, row.cell_uuid)}
    verdicts = [(host, why) for host, why in shortage.verdicts if host in in_cell and host.lower() not in ignored]
    return replace(shortage, before=len(verdicts), verdicts=verdicts) if verdicts else None


def _judge_host(row: HostRow, parsed: _Query, snapshot: HostSnapshot) -> Verdict:
    if parsed.in_tree is not None and parsed.in_tree != row.uuid:
        return fail("another host is asked for")
    if parsed.member_of or parsed.not_member_of:
        host_aggregates = {aggregate.uuid for aggregate in snapshot.aggregates.by_host.get(row.host, ())}
        if any(not host_aggregates & uuids for uuids in parsed.member_of):
            return fail("it is in none of the aggregates asked for")
        if host_aggregates & parsed.not_member_of:
            return fail("it is in an aggregate that the request keeps out of")
    if row.service_disabled:
        return fail("its compute service is disabled")
    for resource, (unit, reported) in _REPORTED.items():
        amount, (total, ratio, used) = parsed.amounts.get(resource, 0), reported(row)
        if amount > (free := max(int(total * (ratio or 1)) - used, 0)):
            return fail(_NOT_FREE.format(unit), amount, free)
        if amount > total:  # overcommit does not let one server be larger than its host
            return fail(_TOO_SMALL.format(unit), amount, total)
    if parsed.exhausted is not None:
        return fail(EXHAUSTED, parsed.exhausted[1], parsed.exhausted[0])
    rest = "; ".join(filter(None, (parsed.traits and f"traits {parsed.traits}", parsed.unreported)))
    return fail(TRAITS, rest) if rest else fail(CLAIMED)


def find_unknown_name(client: PlacementClient, classes: Iterable[str], traits: Iterable[str]) -> str | None:
    """Return a resource class or trait for which Placement rejects a query, as in `the trait CUSTOM_A`, or None."""
    probes = [(f"the resource class {name}", {"resources": f"{name}:1"}) for name in classes if name not in _STANDARD]
    probes += [
        (f"the trait {name}", {"resources": _ANY_HOST, "required": name}) for name in traits if name not in _STANDARD
    ]
    if not probes or _count(client, {"resources": _ANY_HOST}) is None:  # or it rejects every query
        return None
    return next((text for text, query in probes[:_MAX_PROBES] if _count(client, query) is None), None)


def find_exhausted_class(client: PlacementClient, amounts: Mapping[str, int]) -> tuple[str, int] | None:
    """Return a resource class and the amount of it that no provider has free, or None."""
    for name, amount in sorted(amounts.items())[:_MAX_PROBES]:
        if _count(client, {"resources": f"{name}:{amount}"}) == 0:
            return name, amount
    return None


def _count(client: PlacementClient, query: dict[str, str]) -> int | None:
    """Return 1 if the query has candidates, 0 if it has none, and None if Placement rejects it."""
    response = client.get_allocation_candidates(urlencode(query | {"limit": "1"}), VERSION)
    return None if response is None else len(response.allocation_requests)
