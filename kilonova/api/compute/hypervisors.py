"""/os-hypervisors: the hypervisors that servers run on, for administrators."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.requests import ComputeRequest
from kilonova.compute import hypervisors
from kilonova.compute.api_context import ApiContext
from kilonova.compute.hypervisors import Hypervisor, PatternPagingInvalid
from kilonova.compute.pagination import MarkerNotFound
from kilonova.core import json
from kilonova.http import paging
from kilonova.http.fields import BOOL, FQDN, Arr, Param, Query, Type, wrap
from kilonova.http.op import Op, Request
from kilonova.http.paging import LIMIT, MARKER
from kilonova.http.response_types import NUMBER, NUMBER_OR_NONE, OBJECT, TEXT, TEXT_OR_NONE, page, whole
from kilonova.http.versions import Since
from kilonova.http.views import ABSENT, Getter, Out, View

HypervisorRequest = Request[ApiContext, Hypervisor]

_RULE = "os_compute_api:os-hypervisors:"

_WITH_SERVERS = Param("with_servers", BOOL, once=True, since="2.53")
LIST = Query(
    (
        Param("limit", LIMIT.type, since="2.33", until="2.52"), Param("limit", LIMIT.type, once=True, since="2.53"),
        Param("marker", MARKER.type, since="2.33", until="2.52"), Param("marker", MARKER.type, once=True, since="2.53"),
        Param("hypervisor_hostname_pattern", FQDN, once=True, since="2.53"), _WITH_SERVERS,
    ),
    strict="2.53",
)  # fmt: skip
ONE = Query((_WITH_SERVERS,), strict="2.53")


def of(name: str) -> Getter:
    """Return a getter for a column of the compute node."""
    return lambda found, req: getattr(found.node, name)


def _service(id_of: str) -> Getter:
    def get(found: Hypervisor, req: ComputeRequest) -> dict[str, Any]:
        node = found.node
        return {"id": getattr(node, id_of), "host": node.host, "disabled_reason": node.disabled_reason}

    return get


def _servers(found: Hypervisor, req: ComputeRequest) -> Any:
    if found.servers is None:
        return ABSENT
    return [{"name": server.name, "uuid": server.uuid} for server in found.servers]


def _servers_if_any(found: Hypervisor, req: ComputeRequest) -> Any:
    return _servers(found, req) or ABSENT


_OLD_FULL = {"full": "-2.87"}

_SERVERS = Arr(whole(name=TEXT, uuid=TEXT))


def _service_type(identifier: Type) -> Type:
    return whole(id=identifier, host=TEXT, disabled_reason=TEXT_OR_NONE)


HYPERVISOR = View(
    "hypervisor",
    Out("id", of("id"), until="2.52", type=NUMBER),
    Out("id", of("uuid"), since="2.53"),
    Out("hypervisor_hostname", of("hypervisor_hostname")),
    Out("state", lambda found, req: "up" if found.up else "down"),
    Out("status", lambda found, req: "disabled" if found.node.disabled else "enabled"),
    Out("hypervisor_type", of("hypervisor_type"), at={"full": "2.1"}),
    Out("hypervisor_version", of("hypervisor_version"), at={"full": "2.1"}, type=NUMBER),
    Out("host_ip", of("host_ip"), at={"full": "2.1"}),
    Out("service", _service("service_id"), at={"full": "-2.52"}, type=_service_type(NUMBER)),
    Out("service", _service("service_uuid"), at={"full": "2.53"}, type=_service_type(TEXT)),
    *(
        Out(name, of(name), at=_OLD_FULL, type=NUMBER_OR_NONE)
        for name in (
            "vcpus",
            "memory_mb",
            "local_gb",
            "vcpus_used",
            "memory_mb_used",
            "local_gb_used",
            "free_ram_mb",
            "free_disk_gb",
            "current_workload",
            "running_vms",
            "disk_available_least",
        )
    ),
    Out("cpu_info", lambda found, req: json.dump_str(found.node.cpu_info), at={"full": "-2.27"}),
    Out("cpu_info", of("cpu_info"), at={"full": "2.28-2.87"}, type=OBJECT),
    Out("uptime", lambda found, req: found.uptime, at={"full": "2.88"}, type=TEXT_OR_NONE),
    Out(
        "servers",
        _servers_if_any,
        at={"servers": "2.1", "basic": "2.53-2.74", "full": "2.53-2.74"},
        type=_SERVERS,
        optional=True,
    ),
    Out("servers", _servers, at={"basic": "2.75", "full": "2.75"}, type=_SERVERS, optional=True),
)


def _marker(req: ComputeRequest) -> str | int | None:
    given = req.query.get("marker")
    if given is None or req.flag("by_uuid"):
        return None if given is None else str(given)
    if not (given.isascii() and given.isdigit() and len(given) < 10):
        raise MarkerNotFound(marker=given)
    return int(given)


def _list(req: ComputeRequest, path: str, shape: str) -> dict[str, Any]:
    query = req.query
    with_servers = query.get("with_servers", False)
    if "hypervisor_hostname_pattern" in query:
        if "limit" in query or "marker" in query:
            raise PatternPagingInvalid
        found = hypervisors.search_by_hostname(req.api, query["hypervisor_hostname_pattern"], with_servers=with_servers)
        return {"hypervisors": HYPERVISOR.many(found, req, shape)}
    size = paging.page_size(req, req.api.settings.max_limit) if req.flag("paged") else None
    found = hypervisors.list_page(req.api, size, _marker(req), with_servers=with_servers)
    document = {"hypervisors": HYPERVISOR.many(found, req, shape)}
    if size is None:
        return document
    link = paging.next_link(req, path, len(found), size, _identifier(found[-1], req) if found else "")
    return paging.with_links(document, "hypervisors_links", link)


def _identifier(found: Hypervisor, req: ComputeRequest) -> str:
    return found.node.uuid if req.flag("by_uuid") else str(found.node.id)


def hypervisor_of(req: ComputeRequest) -> Hypervisor:
    """The hypervisor in the path."""
    if not req.flag("by_uuid"):
        return hypervisors.get_by_id(req.api, req.path["id"])
    with_servers = req.query.get("with_servers", False)
    return hypervisors.get_by_uuid(req.api, req.path["id"], with_servers=with_servers)


def index(req: ComputeRequest) -> dict[str, Any]:
    """List hypervisors by name and state."""
    return _list(req, "os-hypervisors", "basic")


def detail(req: ComputeRequest) -> dict[str, Any]:
    """List hypervisors with all their details."""
    return _list(req, "os-hypervisors/detail", "full")


def show(req: HypervisorRequest) -> dict[str, Any]:
    """Show a hypervisor."""
    return {"hypervisor": HYPERVISOR.one(req.target, req, "full")}


def statistics(req: ComputeRequest) -> dict[str, Any]:
    """Show sums of capacity and use over all enabled hypervisors."""
    return {"hypervisor_statistics": hypervisors.get_statistics(req.api)}


def search(req: ComputeRequest) -> dict[str, Any]:
    """List hypervisors whose host name contains a text."""
    return {"hypervisors": HYPERVISOR.many(hypervisors.search_by_hostname(req.api, req.path["id"]), req, "basic")}


def servers(req: ComputeRequest) -> dict[str, Any]:
    """List hypervisors whose host name contains a text, with their servers."""
    found = hypervisors.search_by_hostname(req.api, req.path["id"], with_servers=True)
    return {"hypervisors": HYPERVISOR.many(found, req, "servers")}


def uptime(req: HypervisorRequest) -> dict[str, Any]:
    """Show the uptime of a hypervisor."""
    told = hypervisors.get_uptime(req.target)
    return {"hypervisor": HYPERVISOR.one(req.target, req, "basic") | {"uptime": told}}


_LIST_ERRORS = Since[tuple[int, ...]]((), ("2.33", (400,)), ("2.53", (400, 404)))
_LIST_FLAGS = {"paged": "2.33", "by_uuid": "2.53"}
_ONE = "/os-hypervisors/{id}"

OPS: Final = (
    Op(
        "GET", "/os-hypervisors", index, policy=_RULE + "list", query=LIST, errors=_LIST_ERRORS, flags=_LIST_FLAGS,
        response=page("hypervisors", HYPERVISOR.type("basic")),
    ),
    Op(
        "GET", "/os-hypervisors/detail", detail, policy=_RULE + "list-detail", query=LIST, errors=_LIST_ERRORS,
        flags=_LIST_FLAGS,
        response=page("hypervisors", HYPERVISOR.type("full")),
    ),
    Op("GET", "/os-hypervisors/statistics", statistics, policy=_RULE + "statistics", until="2.87"),
    Op(
        "GET", _ONE, show, policy=_RULE + "show", policy_first=True, target=hypervisor_of, query=ONE,
        errors=Since((404,), ("2.53", (400, 404))), flags={"by_uuid": "2.53"},
        response=wrap("hypervisor", HYPERVISOR.type("full")),
    ),
    Op("GET", _ONE + "/search", search, policy=_RULE + "search", errors=(404,), until="2.52"),
    Op("GET", _ONE + "/servers", servers, policy=_RULE + "servers", errors=(404,), until="2.52"),
    Op(
        "GET", _ONE + "/uptime", uptime, policy=_RULE + "uptime", policy_first=True, target=hypervisor_of,
        errors=(400, 404, 501), until="2.87", flags={"by_uuid": "2.53"},
    ),
)  # fmt: skip
