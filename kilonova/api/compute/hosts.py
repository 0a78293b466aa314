"""/os-hosts, until 2.42: lets administrators list hosts, show their resources, and enable or disable them."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from kilonova.api.compute.request_types import ComputeRequest
from kilonova.compute import legacy_hosts, services
from kilonova.http.fields import Enum, Field, Obj, Param, Query
from kilonova.http.operation import Op
from kilonova.http.views import Out, View, attr

_RULE = "os_compute_api:os-hosts:"
_PATH = "/os-hosts/{id}"
_SWITCH = Enum(*[form(word) for word in ("enable", "disable") for form in (str.lower, str.title, str.upper)])

LIST = Query((Param("zone"),))
UPDATE = Obj(Field("status", _SWITCH), Field("maintenance_mode", _SWITCH), min=1)

HOST = View(
    "host",
    Out("host_name", attr("host")),
    Out("service", attr("service.topic")),
    Out("zone", attr("zone")),
)
RESOURCE = View(
    "host_resource", *(Out(name, attr(name)) for name in ("host", "project", "cpu", "memory_mb", "disk_gb"))
)


def index(req: ComputeRequest) -> dict[str, Any]:
    """List the services by host."""
    zone = req.query.get("zone", "")
    entries = [entry for entry in services.list_all(req.api) if entry.service is not None and zone in ("", entry.zone)]
    return {"hosts": HOST.render_list(entries, req)}


def show(req: ComputeRequest) -> dict[str, Any]:
    """Show the resources of a compute host and each project's usage of them."""
    resources = RESOURCE.render_list(legacy_hosts.list_resources(req.api, req.path["id"]), req)
    return {"host": [{"resource": resource} for resource in resources]}


def update(req: ComputeRequest) -> dict[str, Any]:
    """Enable or disable a compute host. No driver supports maintenance mode."""
    host, body = req.path["id"], req.body
    if "maintenance_mode" in body:
        legacy_hosts.reject_action(req.api, host, "maintain")
    enabled = body["status"].lower() == "enable"
    legacy_hosts.set_enabled(req.api, host, enabled=enabled)
    return {"host": host, "status": "enabled" if enabled else "disabled"}


def _build_power_handler(action: str) -> Callable[[ComputeRequest], None]:
    def handler(req: ComputeRequest) -> None:
        legacy_hosts.reject_action(req.api, req.path["id"], action)

    handler.__doc__ = f"{action.capitalize()} a compute host. No driver supports this."
    return handler


_ERRORS = (400, 404, 501)

OPS: Final = (
    Op("GET", "/os-hosts", index, policy=_RULE + "list", query=LIST, until="2.42"),
    Op("GET", _PATH, show, policy=_RULE + "show", errors=(404,), until="2.42"),
    Op("PUT", _PATH, update, policy=_RULE + "update", body=UPDATE, errors=_ERRORS, until="2.42"),
    Op("GET", _PATH + "/reboot", _build_power_handler("reboot"), policy=_RULE + "reboot", errors=_ERRORS, until="2.42"),
    Op(
        "GET",
        _PATH + "/shutdown",
        _build_power_handler("shut down"),
        policy=_RULE + "shutdown",
        errors=_ERRORS,
        until="2.42",
    ),
    Op("GET", _PATH + "/startup", _build_power_handler("start"), policy=_RULE + "start", errors=_ERRORS, until="2.42"),
)
