"""Short explanations of why the scheduler chose a host or found none, for administrators and server owners."""

from __future__ import annotations

from typing import Final

from kilonova.core.humanize import format_count, format_list
from kilonova.core.scheduling.decision import Decision, Outcome

_POLICIES: Final = {
    "affinity": "keeps all members on one host",
    "anti-affinity": "keeps the members apart",
    "soft-affinity": "prefers hosts with more members",
    "soft-anti-affinity": "prefers hosts with fewer members",
}
_SOFT_WEIGHERS: Final = {
    "soft-affinity": "ServerGroupSoftAffinityWeigher",
    "soft-anti-affinity": "ServerGroupSoftAntiAffinityWeigher",
}
_OWNER_TEXTS: Final[dict[str, str]] = {
    Outcome.PLACED: "The scheduler found a host for the server.",
    Outcome.NO_VALID_HOST: "No host was found. An administrator can see the reason.",
    Outcome.OUTDATED: "The decision was repeated, because other members of the server group got hosts meanwhile.",
    Outcome.NO_ALTERNATE: "The build failed on the chosen host, and the server group's policy forbids the others.",
}


def summarize(decision: Decision, server: str | None = None) -> str:
    """Summarize a scheduling decision's outcome and main reason for an administrator.

    server: the server to describe, if the request was for several servers.
    """
    if decision.outcome != Outcome.PLACED:
        return (
            _explain_no_host(decision, decision.cause) if decision.cause else decision.explanation or decision.failure
        )
    hosts = list(dict.fromkeys(decision.winners.values()))
    chose = "The scheduler chose" if decision.scheduler else "The scheduler would choose"
    if decision.server_count == 1:
        return (
            f"{chose} {format_list(hosts)}.{_describe_group_policy(decision)} {explain_choice(decision) or ''}".rstrip()
        )
    servers = format_count(decision.server_count, "server")
    if server is not None and server in decision.winners:
        return f"{chose} {decision.winners[server]} for this one of {servers}.{_describe_group_policy(decision)}"
    return f"{chose} {format_list(hosts, 5)} for the {servers}.{_describe_group_policy(decision)}"


def summarize_for_owner(decision: Decision) -> str:
    """Summarize a scheduling decision for the server's owner, without any details of hosts."""
    if decision.owner_cause:
        return _explain_no_host(decision, decision.owner_cause)
    text = _OWNER_TEXTS.get(decision.outcome, "Scheduling failed with an error. An administrator can see it.")
    return text + _describe_group_policy(decision) if decision.outcome == Outcome.PLACED else text


def _explain_no_host(decision: Decision, cause: str) -> str:
    if decision.released:
        return f"The request failed as a whole: {cause}."
    return f"No host was found: {cause}." if decision.scheduler else f"None fits: {cause}."


def _describe_group_policy(decision: Decision) -> str:
    group = decision.spec and decision.spec.group
    if not group or group.policy not in _POLICIES:
        return ""
    but = ", but the chosen host is not the best by this rule" if _is_outweighed(decision, group.policy) else ""
    return f" The server group's policy {group.policy} {_POLICIES[group.policy]}{but}."


def _is_outweighed(decision: Decision, policy: str) -> bool:
    """Whether a soft policy favoured another ranked host. Only a request for one server records all that this needs."""
    weigher = _SOFT_WEIGHERS.get(policy)
    if decision.server_count != 1 or weigher is None or weigher not in decision.weighers:
        return False
    index = decision.weighers.index(weigher)
    shares = {row.host: row.shares[index] for row in decision.scores if index < len(row.shares)}
    return any(shares[host] < max(shares.values()) for host in decision.winners.values() if host in shares)


def explain_choice(decision: Decision) -> str | None:
    """Explain why the scheduler preferred the chosen host to the second best; None if it chose no host.

    If the request was for several servers, this describes the first.
    """
    winner = next(iter(decision.winners.values()), None)
    if winner is None:
        return None
    place = next((place for place, row in enumerate(decision.scores) if row.host == winner), None)
    if place is None:
        return f"{winner} was the only host that passed." if decision.known_hosts == 1 else f"{winner} was claimed."
    if len(decision.scores) == 1:
        return f"{winner} was the only host that passed the filters."
    refused = [row.host for row in decision.tries if not row.taken and row.server == decision.tries[0].server]
    if place and refused:
        return f"{winner} was number {place + 1} of the ranking; the claims on {', '.join(refused)} were refused."
    if place:
        return f"{winner} was number {place + 1} of the ranking: it was drawn from the best, or those were taken."
    return _compare_with_runner_up(decision)


def _compare_with_runner_up(decision: Decision) -> str:
    first, second = decision.scores[:2]
    ahead = first.total - second.total
    if not ahead:
        return f"{first.host} and {second.host} have the same weight; Placement listed {first.host} first."
    shares = zip(decision.weighers, first.shares, second.shares, strict=False)
    differences = [(name, own_share - other) for name, own_share, other in shares if own_share != other]
    differences.sort(key=lambda entry: -abs(entry[1]))
    breakdown = ", ".join(f"{name} {difference:+.3f}" for name, difference in differences)
    return f"The weight of {first.host} is {ahead:.3f} ahead of {second.host}: {breakdown}."
