"""One-line explanations of a NoValidHost error: one for administrators, one for the server's owner.

The owner's text consists of fixed wording and values from the request. It never quotes a filter verdict, because
verdicts contain host names, free resources and operators' notes.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from kilonova.core.humanize import format_count
from kilonova.core.scheduling.group_policy import AFFINITY
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.scheduler.decision_trace import FilterResult, Trace
from kilonova.scheduler.explain import no_candidates
from kilonova.scheduler.explain.verdict_grouping import format_sentence, truncate
from kilonova.scheduler.verdict import Verdict

_MAX_CLAUSES: Final = 3
_NO_ROOM: Final = "no suitable host has room for it"
_BOUND_TO_HOST: Final = "its affinity group is on a host that cannot take it"
_RESERVED: Final = "the hosts with room for it are not available for this {}"

_GROUP_FILTERS: Final = {
    "ServerGroupAntiAffinityFilter": "its anti-affinity group already uses every suitable host",
    "ServerGroupAffinityFilter": _BOUND_TO_HOST,
}
_OWNER_TEXTS: Final = {
    **_GROUP_FILTERS,
    "AggregateImagePropertiesIsolation": _RESERVED.format("image"),
    "AggregateInstanceExtraSpecsFilter": "no host with room matches the extra specs of its flavor",
    "AggregateMultiTenancyIsolation": _RESERVED.format("project"),
    "AggregateTypeAffinityFilter": _RESERVED.format("flavor"),
    "ComputeCapabilitiesFilter": "no host with room has the capabilities that its flavor requires",
    "ComputeFilter": "the hosts with room for it are down or disabled",
    "DifferentHostFilter": "no host with room satisfies the hint different_host",
    "ImagePropertiesFilter": "no host with room can run its image",
    "NUMATopologyFilter": "no host has room for its NUMA topology, pinned CPUs, huge pages or PCI devices",
    "PciPassthroughFilter": "no host has enough free PCI devices for it",
    "SameHostFilter": "no host with room satisfies the hint same_host",
    "ignore_hosts": "no other host can take it",
}
"""The owner's text, by the filter that rejected the last host. For other filters the text only names the filter."""


class Cause(NamedTuple):
    """The reason for a scheduling failure, as one text for administrators and one for the server's owner."""

    for_admin: str
    for_owner: str


def find_cause(trace: Trace, requested: int, placed: int) -> Cause:
    """Return the reason why a scheduling decision failed.

    requested: number of servers in the request.
    placed: number of them that had found a host.
    """
    cause = _find_server_cause(trace)
    if not placed:
        return cause
    prefix = f"only {placed} of {requested} servers fit, so none was placed. Server {placed + 1}: "
    return Cause(prefix + cause.for_admin, prefix + cause.for_owner)


def _find_server_cause(trace: Trace) -> Cause:
    if trace.shortage is not None and trace.shortage.before:
        return _explain_shortage(trace.shortage)
    if trace.unknown_name is not None:
        text = f"it asks for {truncate(trace.unknown_name)}, which this cloud does not have"
        return Cause(text, text)
    if not trace.candidates and trace.shortage is None:
        return Cause("Placement rejected the query; see the scheduler's log", "the search for hosts failed")
    if not trace.hosts:
        return Cause("the scheduler knows no compute service that could take it", "no host is in service")
    last = next((row for row in trace.filters if row.before and not row.after), None)
    if last is None:  # the hosts that passed are full
        group = trace.spec.group if isinstance(trace.spec, RequestSpec) else None
        text = _BOUND_TO_HOST if group and group.policy == AFFINITY else _NO_ROOM
        return Cause(text, text)
    if trace.winners and last.name in _GROUP_FILTERS:  # its counts omit hosts ruled out by earlier servers
        return Cause(_GROUP_FILTERS[last.name], _GROUP_FILTERS[last.name])
    reasons = "; ".join(_format_group(group) for group in _group_by_reason(last))
    rejected = f"{last.name} rejected {format_count(last.before, 'remaining host')} ({reasons})"
    for_owner = _OWNER_TEXTS.get(last.name, f"no host with room passes the scheduler's check {last.name}")
    return Cause(f"{for_owner}. {rejected}" if last.name in _GROUP_FILTERS else rejected, for_owner)


def _explain_shortage(result: FilterResult) -> Cause:
    groups = sorted(_group_by_reason(result), key=lambda group: not no_candidates.lacks_room(group[0]))
    for_admin = "; ".join(map(_format_shortage, groups))
    reasons = {group[0].reason for group in groups}
    amounts = [group[0] for group in groups if group[0].reason in no_candidates.AMOUNTS]
    if exhausted := next((group[0] for group in groups if group[0].reason == no_candidates.EXHAUSTED), None):
        return Cause(for_admin, "it needs {} {}, and no host has that much free".format(*exhausted.numbers))
    if no_candidates.TRAITS in reasons:
        return Cause(for_admin, "no host with room has the traits or resource classes that it requires")
    if amounts:
        needs = " and ".join(dict.fromkeys(map(_format_needed_amount, amounts)))
        return Cause(for_admin, f"it needs {needs}, and no suitable host has that much free")
    if no_candidates.CLAIMED in reasons:
        return Cause(for_admin, _NO_ROOM)
    return Cause(for_admin, "no host is in service for this zone, project and flavor")


def _format_shortage(group: Sequence[Verdict]) -> str:
    hosts = format_count(len(group), "host")
    if group[0].reason == no_candidates.EXHAUSTED:
        return "it needs {} {}, and none of {} has that much free".format(*group[0].numbers, hosts)
    if group[0].reason not in no_candidates.AMOUNTS:
        return f"Placement does not offer {hosts} ({_format_group(group)})"
    largest = f"the largest of {hosts}" if len(group) > 1 else hosts
    most, measure = max(verdict.numbers[1] for verdict in group), no_candidates.AMOUNTS[group[0].reason][1]
    return f"it needs {_format_needed_amount(group[0])}, {largest} has {most:,} {measure}"


def _format_needed_amount(verdict: Verdict) -> str:
    return f"{verdict.numbers[0]:,} {no_candidates.AMOUNTS[verdict.reason][0]}"


def _group_by_reason(result: FilterResult) -> list[list[Verdict]]:
    groups: dict[str, list[Verdict]] = {}
    for _, verdict in result.verdicts:
        groups.setdefault(verdict.reason, []).append(verdict)
    return sorted(groups.values(), key=len, reverse=True)[:_MAX_CLAUSES]


def _format_group(group: Sequence[Verdict]) -> str:
    return format_sentence(group[0].reason, [verdict.numbers for verdict in group])
