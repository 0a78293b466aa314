"""A scheduling decision as a JSON document: its eight stages with their results, and the reason for the choice.

`kilonova explain` prints this document, so its texts are written here.
"""

from __future__ import annotations

from typing import Any, Final
from urllib.parse import parse_qsl

import msgspec

from kilonova.api.scheduler.decision_summary import explain_choice, summarize, summarize_for_owner
from kilonova.core import clock
from kilonova.core.scheduling.decision import Decision, FilterRound, FilterSummary

Doc = dict[str, Any]

STAGES: Final = (
    "request", "request filters", "query", "candidates", "host states", "filters", "weighers", "claim",
)  # fmt: skip
"""The scheduling stages in order, numbered from 1. Alternate hosts are chosen in the last stage."""


def format_decision(decision: Decision, server: str | None = None) -> Doc:
    """Return the JSON document of a scheduling decision.

    server: the server that the summary should describe, if the request was for several servers.
    """
    spec = decision.spec
    contents: dict[str, Doc] = {
        "request": {"spec": None if spec is None else msgspec.to_builtins(spec)},
        "request filters": {"added": [{"name": row.name, "text": row.text} for row in decision.additions]},
        "query": {"query": decision.query},
        "candidates": {
            "all_hosts": decision.all_hosts,
            "candidates": decision.candidates,
            "shortage": None if decision.shortage is None else _format_filter(decision.shortage),
        },
        "host states": {
            "hosts": decision.known_hosts,
            "listed_at": clock.iso_z(decision.listed_at),
            "looked_at": decision.looked_at if decision.listed_at is not None else decision.known_hosts,
        },
        "filters": {"rounds": [_format_round(row) for row in decision.rounds]},
        "weighers": {"ranking": _format_ranking(decision), "why": explain_choice(decision)},
        "claim": {
            "tries": [msgspec.to_builtins(row) for row in decision.tries],
            "try_count": decision.try_count,
            "winners": decision.winners,
            "released": list(decision.released),
            "alternates": list(decision.alternates),
        },
    }
    return {
        "at": clock.iso_z(decision.at),
        "outcome": decision.outcome,
        "answer": summarize(decision, server),
        "owner_answer": summarize_for_owner(decision),
        "request_id": decision.request_id,
        "scheduler": decision.scheduler or None,
        "project_id": decision.project_id,
        "servers": list(decision.servers),
        "server_count": decision.server_count,
        "flavor": spec.flavor.name if spec is not None else None,
        "image": (spec.image.name or spec.image.id) if spec is not None else None,
        "failure": decision.failure or None,
        "explanation": decision.explanation or None,
        "milliseconds": round(sum(decision.milliseconds.values()), 3),
        "stages": [
            {"number": number, "name": name, "milliseconds": _get_stage_milliseconds(decision, name), **contents[name]}
            for number, name in enumerate(STAGES, 1)
        ],
    }


def _get_stage_milliseconds(decision: Decision, stage: str) -> float | None:
    spent = decision.milliseconds
    if stage == "claim" and "alternates" in spent:
        return round(spent.get("claim", 0.0) + spent["alternates"], 3)
    return spent.get(stage)


def _format_round(row: FilterRound) -> Doc:
    return {"server": row.server, "filters": [_format_filter(filtered) for filtered in row.filters]}


def _format_filter(row: FilterSummary) -> Doc:
    return {
        "name": row.name,
        "before": row.before,
        "after": row.after,
        "reasons": [{"hosts": reason.hosts, "text": reason.text} for reason in row.reasons],
        "first": [{"host": refusal.host, "text": refusal.text} for refusal in row.first],
    }


def _format_ranking(decision: Decision) -> list[Doc]:
    return [
        {"host": row.host, "total": row.total, "shares": dict(zip(decision.weighers, row.shares, strict=False))}
        for row in decision.scores
    ]


def format_host_names(decision: Decision) -> Doc:
    """Return a scheduling decision's candidate hosts, and the hosts that each filter rejected in each round."""
    dropped = [
        {
            filtered.name: [
                host
                for host, filter_number in zip(decision.hosts, row.dropped_by, strict=False)
                if filter_number == number
            ]
            for number, filtered in enumerate(row.filters, 1)
        }
        for row in decision.rounds
    ]
    return {"candidates": decision.hosts, "dropped": dropped}


def format_host_outcome(decision: Decision, host: str) -> Doc:
    """Return how one host fared in a scheduling decision: chosen, alternate, filtered out, not a candidate etc."""
    outcome, text = _explain_host_outcome(decision, host)
    return {"host": host, "what": outcome, "text": text}


def _explain_host_outcome(decision: Decision, host: str) -> tuple[str, str]:
    won = [server for server, winner in decision.winners.items() if winner == host]
    if won:
        return "winner", f"It won {len(won)} of {decision.server_count} servers: {', '.join(won[:5])}."
    if host in decision.released:
        return "released", "It was chosen for a server, and released when the request failed as a whole."
    if decision.shortage is not None and host not in decision.hosts:
        host_reason = next((row.text for row in decision.shortage.first if row.host == host), None)
        groups = "; ".join(f"{row.hosts} hosts: {row.text}" for row in decision.shortage.reasons[:3])
        return (
            "no candidate",
            f"Placement has no candidate on it: {host_reason or f'as on all others, of which {groups}'}.",
        )
    if host not in decision.hosts:
        return "unknown", _explain_missing_host(decision)
    if dropped := _explain_filtered_host(decision, host):
        return "dropped", dropped
    if any(row.host == host and not row.taken for row in decision.tries):
        return "refused", "It passed every filter; Placement refused the claim, because its room was taken meanwhile."
    place = next((place for place, row in enumerate(decision.scores, 1) if row.host == host), None)
    ranked = f"number {place} of the ranking" if place else f"behind the first {len(decision.scores)} of the ranking"
    if host in decision.alternates:
        return "alternate", f"It passed every filter, was {ranked}, and is an alternate."
    return "passed", f"It passed every filter and was {ranked}."


def _explain_missing_host(decision: Decision) -> str:
    if decision.known_hosts > len(decision.hosts):
        recorded = f"{len(decision.hosts)} of {decision.known_hosts}"
        return f"It was not a candidate, or is not among the {recorded} hosts in the record."
    limit = dict(parse_qsl(decision.query)).get("limit", "")
    if limit.isdecimal() and decision.candidates >= int(limit):
        return f"It is beyond the limit of {int(limit):,} candidates, or Placement had no candidate on it."
    return "Placement had no candidate on it: it has no room or lacks a trait, is in another aggregate, or unknown."


def _explain_filtered_host(decision: Decision, host: str) -> str:
    index = decision.hosts.index(host)
    for row in decision.rounds:
        number = row.dropped_by[index] if index < len(row.dropped_by) else 0
        if not 0 < number <= len(row.filters):
            continue
        filtered = row.filters[number - 1]
        host_reason = next((refusal.text for refusal in filtered.first if refusal.host == host), None)
        text = host_reason or "; ".join(reason.text for reason in filtered.reasons[:3])
        return f"{filtered.name} dropped it for server {row.server}: {text}."
    return ""
