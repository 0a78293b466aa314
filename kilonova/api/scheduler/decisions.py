"""/decisions: recorded scheduling decisions, looked up by number, server UUID or request id."""

from __future__ import annotations

from datetime import datetime
from typing import Any, Final

import msgspec

from kilonova.api.scheduler.decision_summary import summarize_for_owner
from kilonova.api.scheduler.decision_view import format_decision, format_host_names, format_host_outcome
from kilonova.api.scheduler.policy import LIST, SHOW, SUMMARY
from kilonova.api.scheduler.request_types import SchedulerRequest
from kilonova.compute import scheduling_decisions
from kilonova.compute.scheduling_decisions import DecisionFilter
from kilonova.core import clock, ids
from kilonova.core.scheduling.decision import Outcome
from kilonova.http.fields import UUID, Bool, Enum, Param, Query, Str
from kilonova.http.operation import Op
from kilonova.http.paging import LIMIT, MARKER, add_links, build_next_link, get_page_size
from kilonova.http.views import Out, View

_TEXT = Str(1, 255)
_TIME = Str(format="date-time")

LIST_QUERY = Query(
    (
        LIMIT, MARKER, Param("server", UUID), Param("request_id", _TEXT), Param("project_id", _TEXT),
        Param("outcome", Enum(*(outcome.value for outcome in Outcome))), Param("host", _TEXT), Param("since", _TIME),
        Param("before", _TIME), Param("with_subject", Bool()),
    ),
    strict=True,
)  # fmt: skip
SHOW_QUERY = Query((Param("host", _TEXT), Param("with_hosts", Bool())), strict=True)

DECISION = View(
    "decision",
    Out("id", lambda row, req: row.id),
    Out("at", lambda row, req: clock.iso_z(row.created_at)),
    Out("request_id", lambda row, req: row.request_id),
    Out("project_id", lambda row, req: row.project_id),
    Out("scheduler", lambda row, req: row.scheduler),
    Out("outcome", lambda row, req: row.outcome),
    Out("flavor", lambda row, req: row.flavor),
    Out("servers", lambda row, req: row.server_count),
    Out("host", lambda row, req: row.host or None),
    Out("milliseconds", lambda row, req: round(row.milliseconds, 3)),
)


def index(req: SchedulerRequest) -> dict[str, Any]:
    """List scheduling decisions, newest first.

    The query parameter `with_subject` adds the id and name of each decision's first server, and the server action.
    """
    size = get_page_size(req, req.api.settings.max_limit)
    rows = scheduling_decisions.list_page(req.api, _parse_filter(req.query), size, req.query.get("marker"))
    document = {"decisions": DECISION.render_list(rows, req)}
    if req.query.get("with_subject"):
        subjects = scheduling_decisions.find_subjects(req.api, rows)
        for entry in document["decisions"]:
            entry["subject"] = msgspec.to_builtins(subjects.get(entry["id"]))
    marker = str(rows[-1].id) if rows else ""
    return add_links(document, "decisions_links", build_next_link(req, "decisions", len(rows), size, marker))


def _parse_filter(query: dict[str, Any]) -> DecisionFilter:
    server = query.get("server")
    return DecisionFilter(
        server=ids.canonical_uuid(server) if server else None,
        request_id=query.get("request_id"),
        project_id=query.get("project_id"),
        outcome=query.get("outcome"),
        host=query.get("host"),
        since=_parse_time(query.get("since")),
        before=_parse_time(query.get("before")),
    )


def _parse_time(text: str | None) -> datetime | None:
    return None if text is None else clock.from_iso(text)


def show(req: SchedulerRequest) -> dict[str, Any]:
    """Show a scheduling decision with all its stages.

    The query parameter `host` adds the outcome for that host, and `with_hosts` the outcome for all hosts.
    """
    record = scheduling_decisions.find(req.api, req.path["reference"])
    document = {
        "id": record.number,
        **format_decision(record.decision, req.path["reference"].lower()),
        "older": list(record.older),
    }
    if "host" in req.query:
        document["fate"] = format_host_outcome(record.decision, req.query["host"])
    if req.query.get("with_hosts"):
        document["hosts"] = format_host_names(record.decision)
    return {"decision": document}


def show_summary(req: SchedulerRequest) -> dict[str, Any]:
    """Show a scheduling decision's outcome and reason to the server's owner, without any host details."""
    decision = scheduling_decisions.find_own(req.api, req.ctx, req.path["reference"])
    return {
        "summary": {
            "at": clock.iso_z(decision.at),
            "outcome": decision.outcome,
            "answer": summarize_for_owner(decision),
        }
    }


OPS: Final = (
    Op("GET", "/decisions", index, policy=LIST, query=LIST_QUERY, errors=(400,)),
    Op("GET", "/decisions/{reference}", show, policy=SHOW, policy_first=True, query=SHOW_QUERY, errors=(404,)),
    Op("GET", "/decisions/{reference}/summary", show_summary, policy=SUMMARY, errors=(404,)),
)
