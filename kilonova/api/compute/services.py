"""/os-services: the cloud's service processes. Administrators disable, force down and delete compute services."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.request_types import ComputeRequest
from kilonova.compute import services
from kilonova.compute.api_context import ApiContext
from kilonova.compute.services import FoundService, ServiceStatus
from kilonova.core import clock
from kilonova.core.errors import Invalid, NotFound
from kilonova.http.fields import BOOL, FQDN, AnyOf, Arr, Enum, Field, Obj, Param, Query, Str, wrap
from kilonova.http.operation import Op, Request
from kilonova.http.response_types import FLAG, NUMBER, OBJECT, TEXT_OR_NONE
from kilonova.http.versions import Since
from kilonova.http.views import Out, View

ServiceRequest = Request[ApiContext, FoundService]

_RULE = "os_compute_api:os-services:"
_REASON = Str(1, 255)

LIST = Query((Param("host"), Param("binary")), strict="2.75")
BY_HOST = Obj(
    Field("host", FQDN, required=True),
    Field("binary", Str(1, 255), required=True),
    Field("disabled_reason", _REASON),
    Field("forced_down", BOOL, since="2.11"),
)
BY_UUID = Obj(
    Field("status", Enum("enabled", "disabled")),
    Field("disabled_reason", _REASON),
    Field("forced_down", BOOL),
)


def _format_status(entry: ServiceStatus, req: ComputeRequest) -> str:
    assert entry.service is not None
    return "disabled" if entry.service.disabled else "enabled"


def _service_getter(name: str) -> Any:
    return lambda entry, req: getattr(entry.service, name)


SERVICE = View(
    "service",
    Out("id", _service_getter("id"), until="2.52", type=NUMBER),
    Out("id", _service_getter("uuid"), since="2.53"),
    Out("binary", lambda entry, req: entry.binary),
    Out("host", lambda entry, req: entry.host),
    Out("zone", lambda entry, req: entry.zone),
    Out("status", _format_status),
    Out("state", lambda entry, req: "up" if entry.up else "down"),
    Out("updated_at", lambda entry, req: clock.iso_micro(entry.service.updated_at)),
    Out("disabled_reason", _service_getter("disabled_reason"), type=TEXT_OR_NONE),
    Out("forced_down", _service_getter("forced_down"), since="2.11", type=FLAG),
)
DOWN_CELL_SERVICE = View(
    "service of a cell that is down",
    Out("binary", lambda entry, req: entry.binary),
    Out("host", lambda entry, req: entry.host),
    Out("status", lambda entry, req: "UNKNOWN"),
)


class ServiceActionNotFound(NotFound):
    """The service action does not exist at the request's microversion."""

    code, message = "no_such_service_action", "There is no action {action!r} of services."


class FieldMissing(Invalid):
    """The request body lacks a field that the service action requires."""

    code, message = "field_missing", "Missing {field} in the request."


def find_service(req: ComputeRequest) -> FoundService:
    """Return the service that the URL path identifies, with its cell."""
    find = services.get_by_uuid if req.flag("by_uuid") else services.get_by_id
    return find(req.api, req.path["id"])


def index(req: ComputeRequest) -> dict[str, Any]:
    """List the services."""
    entries = services.list_all(req.api, req.query.get("host") or None, req.query.get("binary") or None)
    down = [entry for entry in entries if entry.service is None] if req.flag("down_cells") else []
    known = SERVICE.render_list([entry for entry in entries if entry.service is not None], req)
    return {"services": known + DOWN_CELL_SERVICE.render_list(down, req)}


def update(req: ComputeRequest) -> dict[str, Any]:
    """Update a compute service. Until 2.52 the path names an action; from 2.53 it identifies the service."""
    if not req.flag("by_uuid"):
        return {"service": _run_legacy_action(req)}
    service, cell = find_service(req)
    body = req.body
    updated = services.update(
        req.api, service, cell, body.get("status"), body.get("disabled_reason"), body.get("forced_down")
    )
    return {"service": SERVICE.render(updated, req)}


def _run_legacy_action(req: ComputeRequest) -> dict[str, Any]:
    action = _ACTIONS.get(req.path["id"])
    if action is None or (action is _force_down and not req.flag("force_down")):
        raise ServiceActionNotFound(action=req.path["id"])
    names = {"host": req.body["host"], "binary": req.body["binary"]}
    return names | action(req)


def _enable(req: ComputeRequest) -> dict[str, Any]:
    service, cell = services.get_by_host(req.api, req.body["host"], req.body["binary"])
    services.set_status(req.api, service, cell, enabled=True)
    return {"status": "enabled"}


def _disable(req: ComputeRequest) -> dict[str, Any]:
    service, cell = services.get_by_host(req.api, req.body["host"], req.body["binary"])
    services.set_status(req.api, service, cell, enabled=False)
    return {"status": "disabled"}


def _disable_with_reason(req: ComputeRequest) -> dict[str, Any]:
    reason = req.body.get("disabled_reason")
    if reason is None:
        raise FieldMissing(field="disabled_reason")
    service, cell = services.get_by_host(req.api, req.body["host"], req.body["binary"])
    services.set_status(req.api, service, cell, enabled=False, reason=reason)
    return {"status": "disabled", "disabled_reason": reason}


def _force_down(req: ComputeRequest) -> dict[str, Any]:
    forced_down = req.body.get("forced_down")
    if forced_down is None:
        raise FieldMissing(field="forced_down")
    service, cell = services.get_by_host(req.api, req.body["host"], req.body["binary"])
    services.set_forced_down(req.api, service, cell, forced_down=forced_down)
    return {"forced_down": forced_down}


_ACTIONS = {
    "enable": _enable, "disable": _disable, "disable-log-reason": _disable_with_reason, "force-down": _force_down,
}  # fmt: skip


def delete(req: ServiceRequest) -> None:
    """Delete a service. Deleting a compute service also deletes the records of its host."""
    service, cell = req.target
    services.delete(req.api, service, cell)


OPS: Final = (
    Op(
        "GET",
        "/os-services",
        index,
        policy=_RULE + "list",
        query=LIST,
        flags={"down_cells": "2.69"},
        response=wrap("services", Arr(AnyOf(SERVICE.type(), DOWN_CELL_SERVICE.type()))),
    ),
    Op(
        "PUT",
        "/os-services/{id}",
        update,
        policy=_RULE + "update",
        body=Since(BY_HOST, ("2.53", BY_UUID)),
        errors=(400, 404),
        flags={"by_uuid": "2.53", "force_down": "2.11"},
        response=wrap("service", Since(OBJECT, ("2.53", SERVICE.type()))),
    ),
    Op(
        "DELETE",
        "/os-services/{id}",
        delete,
        policy=_RULE + "delete",
        policy_first=True,
        target=find_service,
        ok=204,
        errors=(400, 404, 409),
        flags={"by_uuid": "2.53"},
    ),
)
