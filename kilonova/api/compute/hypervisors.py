"""/os-hypervisors: the hypervisors that servers run on, for administrators."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.request_types import ComputeRequest
from kilonova.compute import hypervisors
from kilonova.compute.api_context import ApiContext
from kilonova.compute.hypervisors import Hypervisor, PatternPagingInvalid
from kilonova.compute.pagination import MarkerNotFound
from kilonova.core import ids, json
from kilonova.http import paging
from kilonova.http.fields import BOOL, FQDN, Arr, Param, Query, Type, wrap
from kilonova.http.operation import Op, Request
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
SHOW = Query((_WITH_SERVERS,), strict="2.53")


def node_attr(name: str) -> Getter:
    """Return a getter for a column of the compute node."""
    return lambda hypervisor, req: getattr(hypervisor.node, name)


def _service_getter(id_column: str) -> Getter:
    def get(hypervisor: Hypervisor, req: ComputeRequest) -> dict[str, Any]:
        node = hypervisor.node
        return {"id": getattr(node, id_column), "host": node.host, "disabled_reason": node.disabled_reason}

    return get


def _format_servers(hypervisor: Hypervisor, req: ComputeRequest) -> Any:
    if hypervisor.servers is None:
        return ABSENT
    return [{"name": server.name, "uuid": server.uuid} for server in hypervisor.servers]


def _format_nonempty_servers(hypervisor: Hypervisor, req: ComputeRequest) -> Any:
    return _format_servers(hypervisor, req) or ABSENT


_FULL_BEFORE_2_88 = {"full": "-2.87"}

_SERVERS = Arr(whole(name=TEXT, uuid=TEXT))


def _service_type(identifier: Type) -> Type:
    return whole(id=identifier, host=TEXT, disabled_reason=TEXT_OR_NONE)


HYPERVISOR = View(
    "hypervisor",
    Out("id", node_attr("id"), until="2.52", type=NUMBER),
    Out("id", node_attr("uuid"), since="2.53"),
    Out("hypervisor_hostname", node_attr("hypervisor_hostname")),
    Out("state", lambda hypervisor, req: "up" if hypervisor.up else "down"),
    Out("status", lambda hypervisor, req: "disabled" if hypervisor.node.disabled else "enabled"),
    Out("hypervisor_type", node_attr("hypervisor_type"), at={"full": "2.1"}),
    Out("hypervisor_version", node_attr("hypervisor_version"), at={"full": "2.1"}, type=NUMBER),
    Out("host_ip", node_attr("host_ip"), at={"full": "2.1"}),
    Out("service", _service_getter("service_id"), at={"full": "-2.52"}, type=_service_type(NUMBER)),
    Out("service", _service_getter("service_uuid"), at={"full": "2.53"}, type=_service_type(TEXT)),
    *(
        Out(name, node_attr(name), at=_FULL_BEFORE_2_88, type=NUMBER_OR_NONE)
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
    Out("cpu_info", lambda hypervisor, req: json.dump_str(hypervisor.node.cpu_info), at={"full": "-2.27"}),
    Out("cpu_info", node_attr("cpu_info"), at={"full": "2.28-2.87"}, type=OBJECT),
    Out("uptime", lambda hypervisor, req: hypervisor.uptime, at={"full": "2.88"}, type=TEXT_OR_NONE),
    Out(
        "servers",
        _format_nonempty_servers,
        at={"servers": "2.1", "basic": "2.53-2.74", "full": "2.53-2.74"},
        type=_SERVERS,
        optional=True,
    ),
    Out("servers", _format_servers, at={"basic": "2.75", "full": "2.75"}, type=_SERVERS, optional=True),
)


def _parse_marker(req: ComputeRequest) -> str | int | None:
    marker = req.query.get("marker")
    if marker is None or req.flag("by_uuid") or ids.is_uuid_like(marker):
        return None if marker is None else str(marker).lower()
    if not (marker.isascii() and marker.isdigit() and len(marker) < 10):
        raise MarkerNotFound(marker=marker)
    return int(marker)


def _list(req: ComputeRequest, path: str, shape: str) -> dict[str, Any]:
    query = req.query
    with_servers = query.get("with_servers", False)
    if "hypervisor_hostname_pattern" in query:
        if "limit" in query or "marker" in query:
            raise PatternPagingInvalid
        records = hypervisors.search_by_hostname(
            req.api, query["hypervisor_hostname_pattern"], with_servers=with_servers
        )
        return {"hypervisors": HYPERVISOR.render_list(records, req, shape)}
    size = paging.get_page_size(req, req.api.settings.max_limit) if req.flag("paged") else None
    records = hypervisors.list_page(req.api, size, _parse_marker(req), with_servers=with_servers)
    document = {"hypervisors": HYPERVISOR.render_list(records, req, shape)}
    if size is None:
        return document
    link = paging.build_next_link(req, path, len(records), size, _get_marker(records[-1], req) if records else "")
    return paging.add_links(document, "hypervisors_links", link)


def _get_marker(hypervisor: Hypervisor, req: ComputeRequest) -> str:
    return hypervisor.node.uuid if req.flag("by_uuid") else str(hypervisor.node.id)


def find_hypervisor(req: ComputeRequest) -> Hypervisor:
    """Return the hypervisor that the URL path identifies."""
    if not req.flag("by_uuid"):
        return hypervisors.get_by_id(req.api, req.path["id"])
    with_servers = req.query.get("with_servers", False)
    return hypervisors.get_by_uuid(req.api, req.path["id"], with_servers=with_servers)


def index(req: ComputeRequest) -> dict[str, Any]:
    """List hypervisors with their names and states."""
    return _list(req, "os-hypervisors", "basic")


def detail(req: ComputeRequest) -> dict[str, Any]:
    """List hypervisors with all their details."""
    return _list(req, "os-hypervisors/detail", "full")


def show(req: HypervisorRequest) -> dict[str, Any]:
    """Show a hypervisor."""
    return {"hypervisor": HYPERVISOR.render(req.target, req, "full")}


def statistics(req: ComputeRequest) -> dict[str, Any]:
    """Show the total capacity and usage of all enabled hypervisors."""
    return {"hypervisor_statistics": hypervisors.get_statistics(req.api)}


def search(req: ComputeRequest) -> dict[str, Any]:
    """List the hypervisors whose host name contains a given string."""
    return {
        "hypervisors": HYPERVISOR.render_list(hypervisors.search_by_hostname(req.api, req.path["id"]), req, "basic")
    }


def servers(req: ComputeRequest) -> dict[str, Any]:
    """List the hypervisors whose host name contains a given string, with their servers."""
    records = hypervisors.search_by_hostname(req.api, req.path["id"], with_servers=True)
    return {"hypervisors": HYPERVISOR.render_list(records, req, "servers")}


def uptime(req: HypervisorRequest) -> dict[str, Any]:
    """Show the uptime of a hypervisor."""
    text = hypervisors.get_uptime(req.target)
    return {"hypervisor": HYPERVISOR.render(req.target, req, "basic") | {"uptime": text}}


_LIST_ERRORS = Since[tuple[int, ...]]((), ("2.33", (400,)), ("2.53", (400, 404)))
_LIST_FLAGS = {"paged": "2.33", "by_uuid": "2.53"}
_ITEM_PATH = "/os-hypervisors/{id}"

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
        "GET", _ITEM_PATH, show, policy=_RULE + "show", policy_first=True, target=find_hypervisor, query=SHOW,
        errors=Since((404,), ("2.53", (400, 404))), flags={"by_uuid": "2.53"},
        response=wrap("hypervisor", HYPERVISOR.type("full")),
    ),
    Op("GET", _ITEM_PATH + "/search", search, policy=_RULE + "search", errors=(404,), until="2.52"),
    Op("GET", _ITEM_PATH + "/servers", servers, policy=_RULE + "servers", errors=(404,), until="2.52"),
    Op(
        "GET", _ITEM_PATH + "/uptime", uptime, policy=_RULE + "uptime", policy_first=True, target=find_hypervisor,
        errors=(400, 404, 501), until="2.87", flags={"by_uuid": "2.53"},
    ),
)  # fmt: skip
