"""/os-instance_usage_audit_log: which hosts have sent their `instance.exists` notifications for a period."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.request_types import ComputeRequest
from kilonova.compute import usage_audit_log
from kilonova.http.fields import Map, Query, wrap
from kilonova.http.operation import Op
from kilonova.http.response_types import NUMBER, TEXTS
from kilonova.http.views import Out, View, attr

_RULE = "os_compute_api:os-instance-usage-audit-log:"
_PATH = "/os-instance_usage_audit_log"
_NO_QUERY = Query(strict="2.102")

HOST = View(
    "host_audit",
    Out("state", attr("state")),
    Out("instances", attr("instances"), type=NUMBER),
    Out("errors", attr("errors"), type=NUMBER),
    Out("message", attr("message")),
)
LOG = View(
    "instance_usage_audit_log",
    Out("period_beginning", lambda log, req: str(log.start)),
    Out("period_ending", lambda log, req: str(log.end)),
    Out("num_hosts", lambda log, req: len(log.hosts), type=NUMBER),
    Out("num_hosts_done", attr("done"), type=NUMBER),
    Out("num_hosts_running", attr("running"), type=NUMBER),
    Out("num_hosts_not_run", lambda log, req: len(log.waiting), type=NUMBER),
    Out("hosts_not_run", attr("waiting"), type=TEXTS),
    Out("total_instances", attr("instances"), type=NUMBER),
    Out("total_errors", attr("errors"), type=NUMBER),
    Out("overall_status", attr("status")),
    Out(
        "log",
        lambda log, req: {record.host: HOST.render(record, req) for record in log.records},
        type=Map("", HOST.type()),
    ),
)


def index(req: ComputeRequest) -> dict[str, Any]:
    """Show the log of the last audit period."""
    return {"instance_usage_audit_logs": LOG.render(usage_audit_log.get_log_before(req.api), req)}


def show(req: ComputeRequest) -> dict[str, Any]:
    """Show the log of the last audit period before a given time."""
    return {"instance_usage_audit_log": LOG.render(usage_audit_log.get_log_before(req.api, req.path["id"]), req)}


OPS: Final = (
    Op(
        "GET",
        _PATH,
        index,
        policy=_RULE + "list",
        query=_NO_QUERY,
        response=wrap("instance_usage_audit_logs", LOG.type()),
    ),
    Op(
        "GET",
        _PATH + "/{id}",
        show,
        policy=_RULE + "show",
        query=_NO_QUERY,
        errors=(400,),
        response=wrap("instance_usage_audit_log", LOG.type()),
    ),
)
