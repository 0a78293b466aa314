"""/servers: create, list, show, update and delete servers."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute import server_schemas
from kilonova.api.compute.request_types import ComputeRequest, ServerRequest
from kilonova.api.compute.server_view import INDEX, PARTIAL, SERVER, build_links, get_expected_attrs
from kilonova.compute.servers import create, delete, details, down_cells, listing, lookup, update
from kilonova.compute.servers.create import CreateRequest
from kilonova.compute.servers.lookup import FoundServer
from kilonova.core.errors import Invalid
from kilonova.core.server import Server
from kilonova.http import paging
from kilonova.http.fields import AnyOf, Arr, Field, Obj, wrap
from kilonova.http.operation import Op, Response
from kilonova.http.response_types import LINKS, OBJECT, TEXT, page, whole
from kilonova.http.views import View

_RULE = "os_compute_api:servers:"
_ATTRIBUTES_RULE = "os_compute_api:os-extended-server-attributes"
VIEW_RULES = (
    _ATTRIBUTES_RULE,
    _RULE + "show:flavor-extra-specs",
    _RULE + "show:host_status",
    _RULE + "show:host_status:unknown-only",
)
_EXTERNAL_NETWORK_RULE = "network:attach_external_network"
_DESTINATION_RULE = "compute:servers:create:requested_destination"


class ServerFilterInvalid(Invalid):
    """The server list query has filters that not even administrators may use."""

    code, message = "list_invalid", "Invalid filters {names} are specified."


def find_server(req: ComputeRequest) -> FoundServer:
    """Return the server that the URL path identifies."""
    return lookup.find(req.api, req.ctx, req.path["id"])


def find_server_or_partial(req: ComputeRequest) -> FoundServer:
    """Return the server that the URL path identifies. From 2.69 it is a partial record if its cell is down."""
    find = down_cells.find if req.flag("partial") else lookup.find
    return find(req.api, req.ctx, req.path["id"])


# -- create ----------------------------------------------------------------------------------------------------------


def post(req: ComputeRequest) -> Response:
    """Create one or more servers."""
    server = req.body["server"]
    hints = req.body.get("os:scheduler_hints") or req.body.get("OS-SCH-HNT:scheduler_hints") or {}
    _authorize(req, server)
    result = create.create(req.api, req.ctx, _build_create_request(req, server, hints))
    if server.get("return_reservation_id"):
        return Response({"reservation_id": result.reservation_id})
    document = _format_created(req, result.servers[0], server.get("security_groups"))
    if req.api.settings.enable_instance_password and result.admin_password is not None:
        document["adminPass"] = result.admin_password
    return Response({"server": document}, headers=(("Location", document["links"][0]["href"]),))


def _format_created(req: ComputeRequest, server: Server, groups: Any) -> dict[str, Any]:
    return {
        "id": server.uuid,
        "links": build_links(req, "servers", server.uuid),
        "OS-DCF:diskConfig": "AUTO" if server.auto_disk_config else "MANUAL",
        "security_groups": [{"name": "default"}] if groups is None else groups,
    }


def _authorize(req: ComputeRequest, server: dict[str, Any]) -> None:
    if server.get("trusted_image_certificates"):
        req.authorize(_RULE + "create:trusted_certs")
    if server.get("host") or server.get("hypervisor_hostname"):
        req.authorize(_DESTINATION_RULE)
    if server.get("block_device_mapping") or server.get("block_device_mapping_v2"):
        req.authorize(_RULE + "create:attach_volume")
    if server.get("networks") and server["networks"] != "none":
        req.authorize(_RULE + "create:attach_network")


def normalize_hints(hints: dict[str, Any]) -> dict[str, list[str]]:
    """Return the scheduler hints with each value as a list of strings. Keys starting with `_nova` are dropped."""
    return {
        key: [str(item) for item in (value if isinstance(value, list) else [value])]
        for key, value in hints.items()
        if not key.startswith("_nova") and value is not None
    }


def _build_create_request(req: ComputeRequest, server: dict[str, Any], hints: dict[str, Any]) -> CreateRequest:
    min_count = server.get("min_count") or 1
    return CreateRequest(
        name=server["name"].strip(),
        flavor_ref=str(server["flavorRef"]),
        image_ref=server.get("imageRef") or "",
        min_count=min_count,
        max_count=server.get("max_count") or min_count,
        networks=server.get("networks"),
        security_groups=[group["name"] for group in server.get("security_groups") or [] if "name" in group],
        availability_zone=server.get("availability_zone"),
        metadata=server.get("metadata") or {},
        description=server.get("description") if req.flag("description") else server["name"],
        hostname=server.get("hostname"),
        key_name=server.get("key_name"),
        user_data=server.get("user_data"),
        config_drive=bool(server.get("config_drive")),
        admin_password=server.get("adminPass"),
        disk_config=server.get("OS-DCF:diskConfig"),
        access_ip_v4=server.get("accessIPv4"),
        access_ip_v6=server.get("accessIPv6"),
        personality=server.get("personality") or [],
        tags=server.get("tags") or [],
        trusted_certs=server.get("trusted_image_certificates"),
        legacy_devices=server.get("block_device_mapping"),
        devices=server.get("block_device_mapping_v2"),
        hints=normalize_hints(hints),
        host=server.get("host"),
        node=server.get("hypervisor_hostname"),
        multiattach_allowed=req.flag("multiattach"),
        port_resources_allowed=req.flag("port_resources"),
        may_force_host=req.allowed(_RULE + "create:forced_host"),
        may_attach_external=req.allowed(_EXTERNAL_NETWORK_RULE),
        may_zero_disk=req.allowed(_RULE + "create:zero_disk_flavor"),
    )


# -- lists -----------------------------------------------------------------------------------------------------------


def index(req: ComputeRequest) -> dict[str, Any]:
    """List the ids and names of servers."""
    servers, list_request = _list(req, "index")
    records = [details.ServerDetail(item.server, item.cell is not None, partial=item.partial) for item in servers]
    return _add_next_link(
        req, "servers", {"servers": _format_servers(req, INDEX, records, "index")}, servers, list_request
    )


def detail(req: ComputeRequest) -> dict[str, Any]:
    """List servers with all their details."""
    servers, list_request = _list(req, "detail")
    records = details.load_details(req.api, req.ctx, servers, get_expected_attrs(req.version, "detail"))
    return _add_next_link(
        req, "servers/detail", {"servers": _format_servers(req, SERVER, records, "detail")}, servers, list_request
    )


def _format_servers(
    req: ComputeRequest, view: View, records: list[details.ServerDetail], shape: str
) -> list[dict[str, Any]]:
    """Format servers for a list response. In `records`, partial records from unreachable cells must be first."""
    partial_count = next((position for position, record in enumerate(records) if not record.partial), len(records))
    return PARTIAL.render_list(records[:partial_count], req, shape) + view.render_list(
        records[partial_count:], req, shape
    )


def _add_next_link(
    req: ComputeRequest,
    path: str,
    document: dict[str, Any],
    servers: list[FoundServer],
    list_request: listing.ListRequest,
) -> dict[str, Any]:
    marker = servers[-1].server.uuid if servers else ""
    return paging.add_links(
        document, "servers_links", paging.build_next_link(req, path, len(servers), list_request.limit, marker)
    )


def _list(req: ComputeRequest, name: str) -> tuple[list[FoundServer], listing.ListRequest]:
    query = req.query
    all_tenants_param = query.get("all_tenants")
    all_tenants = all_tenants_param is not None and listing.parse_boolean("all_tenants", all_tenants_param)
    if all_tenants:
        req.authorize(f"{_RULE}{name}:get_all_tenants")
    keys, dirs = _parse_sort(req)
    list_request = listing.ListRequest(
        filters=_parse_filters(req),
        all_tenants=all_tenants,
        sort_keys=keys,
        sort_dirs=dirs,
        limit=paging.get_page_size(req, req.api.settings.max_limit),
        marker=query.get("marker", "").lower() or None,
        status_strict=req.flag("strict_status"),
        partial=req.flag("partial") and query.keys() <= {"all_tenants"},
    )
    return listing.list_page(req.api, req.ctx, list_request), list_request


def _parse_sort(req: ComputeRequest) -> tuple[list[str], list[str]]:
    keys, dirs = req.query.get("sort_key", []), req.query.get("sort_dir", [])
    if len(dirs) > len(keys) > 0:
        return keys, dirs
    known = server_schemas.EFFECTIVE_SORT_KEYS.at(req.version)
    positions = [index for index, key in enumerate(keys) if key in known]
    return [keys[index] for index in positions], [
        dirs[index] for index in positions if index < len(dirs)
    ] if keys else dirs


def _parse_filters(req: ComputeRequest) -> dict[str, list[str]]:
    allow_all = req.allowed(_RULE + "allow_all_filters")
    special = {"limit", "marker", "sort_key", "sort_dir", "all_tenants"}
    filters = {name: values for name, values in req.query.items() if name not in special}
    if allow_all:
        invalid = [name for name in filters if name.startswith("_") or name in server_schemas.INVALID_ADMIN_FILTERS]
        if invalid:
            raise ServerFilterInvalid(names=", ".join(invalid))
    known = (server_schemas.ADMIN_FILTERS if allow_all else server_schemas.FILTERS).at(req.version)
    return {name: values for name, values in filters.items() if name in known}


# -- one server ------------------------------------------------------------------------------------------------------


def get(req: ServerRequest) -> dict[str, Any]:
    """Show a server."""
    return {"server": format_server(req, req.target, "show")}


def _get_uuid_if_busy(req: ServerRequest) -> str | None:
    return req.target.uuid if req.target.server.task_state else None


def format_server(req: ComputeRequest, found: FoundServer, shape: str) -> dict[str, Any]:
    """Load a server's details and return its JSON. shape: the response variant, such as show or update."""
    record = details.load_detail(req.api, req.ctx, found, get_expected_attrs(req.version, shape))
    return (PARTIAL if found.partial else SERVER).render(record, req, shape, record)


def put(req: ServerRequest) -> dict[str, Any]:
    """Change a server's name, access addresses, description, host name or pinned zone."""
    server = req.body["server"]
    updated = update.update(req.api, req.ctx, req.target, server)
    return {"server": format_server(req, updated, "update")}


def remove(req: ServerRequest) -> None:
    """Delete a server."""
    delete.delete(req.api, req.ctx, req.target)


_PARTIAL = {"partial": "2.69"}
_LIST_FLAGS = {"strict_status": "2.38", **_PARTIAL}

CREATED = AnyOf(
    wrap(
        "server",
        Obj(
            Field("id", TEXT, required=True),
            Field("links", LINKS, required=True),
            Field("OS-DCF:diskConfig", TEXT, required=True),
            Field("security_groups", Arr(OBJECT), required=True),
            Field("adminPass", TEXT),
        ),
    ),
    whole(reservation_id=TEXT),
)

OPS: Final = (
    Op(
        "GET", "/servers", index, policy=_RULE + "index", query=server_schemas.LIST, errors=(400, 403),
        flags=_LIST_FLAGS,
        also=(_RULE + "index:get_all_tenants", _RULE + "allow_all_filters"),
        response=page("servers", AnyOf(INDEX.type(), PARTIAL.type("index"))),
    ),
    Op(
        "POST", "/servers", post, policy=_RULE + "create", body=server_schemas.CREATE, ok=202, errors=(400, 403, 409),
        flags={"description": "2.19", "multiattach": "2.60", "port_resources": "2.72"},
        also=(
            _RULE + "create:forced_host", _DESTINATION_RULE, _RULE + "create:attach_volume",
            _RULE + "create:attach_network", _RULE + "create:trusted_certs",
            _RULE + "create:zero_disk_flavor", _EXTERNAL_NETWORK_RULE,
        ),
        response=CREATED,
    ),
    Op(
        "GET", "/servers/detail", detail, policy=_RULE + "detail", query=server_schemas.LIST, errors=(400, 403),
        flags=_LIST_FLAGS,
        also=(*VIEW_RULES, _RULE + "detail:get_all_tenants", _RULE + "allow_all_filters"),
        response=page("servers", AnyOf(SERVER.type("detail"), PARTIAL.type("detail"))),
    ),
    Op(
        "GET", "/servers/{id}", get, policy=_RULE + "show", target=find_server_or_partial,
        query=server_schemas.NO_QUERY,
        errors=(404,), also=VIEW_RULES, flags=_PARTIAL, task_on=_get_uuid_if_busy,
        response=wrap("server", AnyOf(SERVER.type(), PARTIAL.type())),
    ),
    Op(
        "PUT", "/servers/{id}", put, policy=_RULE + "update", target=find_server, body=server_schemas.UPDATE,
        errors=(404, 409), also=VIEW_RULES,
        response=wrap("server", SERVER.type("update")),
    ),
    Op("DELETE", "/servers/{id}", remove, policy=_RULE + "delete", target=find_server, ok=204, errors=(404, 409)),
)  # fmt: skip
