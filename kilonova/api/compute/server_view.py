"""The JSON representation of a server in API responses: each key, its getter and its microversions.

The representation has four variants (shapes): show, detail (in lists), update (PUT) and rebuild. Getters take a
`ServerDetail` and do not query the database.
"""

from __future__ import annotations

import hashlib
from functools import cache
from typing import Any

from kilonova.api.compute.request_types import ComputeRequest
from kilonova.compute.servers.details import ExpectedAttrs, ServerDetail
from kilonova.compute.servers.fault_text import redact
from kilonova.core import clock, states
from kilonova.core.escaping import to_url_segment
from kilonova.core.image_properties import KNOWN_PROPERTIES
from kilonova.core.instance_names import format_instance_name
from kilonova.core.server import Server
from kilonova.http.fields import AnyOf, Arr, Enum, Field, Map
from kilonova.http.response_types import FLAG, LABELS, LINKED, LINKS, NUMBER, OBJECT, TEXT, TEXT_OR_NONE, TEXTS, whole
from kilonova.http.versions import Version
from kilonova.http.views import ABSENT, Getter, Out, View, attr

_WITH_PROGRESS = frozenset(("ACTIVE", "BUILD", "REBUILD", "RESIZE", "VERIFY_RESIZE", "MIGRATING"))
_ATTRIBUTES_RULE = "os_compute_api:os-extended-server-attributes"
_SHOWN_PROPERTIES = KNOWN_PROPERTIES | {
    "bdm_v2", "block_device_mapping", "img_block_device_mapping", "img_mappings", "mappings", "traits_required",
}  # fmt: skip

_READ = {"show": "2.1", "detail": "2.1"}
_READ_AND_FULL = {**_READ, "update": "2.75", "rebuild": "2.75"}
_ADMIN = {"show": "2.3", "detail": "2.3", "update": "2.75", "rebuild": "2.75"}


def server_attr(name: str) -> Getter:
    """Return a getter for an attribute of the server record."""
    return attr(f"server.{name}")


def build_links(req: ComputeRequest, collection: str, identifier: str) -> list[dict[str, str]]:
    """Return the self and bookmark links of a resource."""
    root = req.base_url.rpartition("/")[0]
    project = f"/{req.project_in_url}" if req.project_in_url else ""
    identifier = to_url_segment(identifier)
    return [
        {"rel": "self", "href": f"{req.collection_url}/{collection}/{identifier}"},
        {"rel": "bookmark", "href": f"{root}{project}/{collection}/{identifier}"},
    ]


def get_host_id(server: Server) -> str:
    """Return the server's `hostId`: a hash of its host and project.

    Users can tell whether their servers share a host, but learn nothing else about it.
    """
    if not server.host:
        return ""
    return hashlib.sha224((server.project_id + server.host).encode()).hexdigest()


def _format_image(detail: ServerDetail, req: ComputeRequest) -> Any:
    server = detail.server
    if not server.image_ref:
        return ""
    image = server.image_ref.rpartition("/")[2]  # early releases of Nova have stored the image's URL
    return {"id": image, "links": build_links(req, "images", image)[1:]}


def _format_image_with_properties(detail: ServerDetail, req: ComputeRequest) -> Any:
    image = _format_image(detail, req)
    return image and {**image, "properties": get_image_properties(detail.server)}


def get_image_properties(server: Server) -> dict[str, Any]:
    """Return the server's stored image properties, without unknown keys and null values."""
    stored = server.image_properties
    return {key: value for key, value in stored.items() if key in _SHOWN_PROPERTIES and value is not None}


def _format_flavor_link(detail: ServerDetail, req: ComputeRequest) -> dict[str, Any]:
    flavorid = detail.server.flavor["flavorid"]
    return {"id": flavorid, "links": build_links(req, "flavors", flavorid)[1:]}


def _format_embedded_flavor(detail: ServerDetail, req: ComputeRequest) -> dict[str, Any]:
    flavor = detail.server.flavor
    document = {
        "vcpus": flavor["vcpus"],
        "ram": flavor["memory_mb"],
        "disk": flavor["root_gb"],
        "ephemeral": flavor.get("ephemeral_gb", 0),
        "swap": flavor.get("swap", 0),
        "original_name": flavor["name"],
    }
    if req.allowed("os_compute_api:servers:show:flavor-extra-specs", detail):
        document["extra_specs"] = flavor.get("extra_specs", {})
    return document


def format_addresses(server: Server, *, lean: bool) -> dict[str, list[dict[str, Any]]]:
    """Return a server's addresses by network name, fixed before floating. lean: omit type and MAC address."""
    fixed: dict[str, list[dict[str, Any]]] = {}
    floating: dict[str, list[dict[str, Any]]] = {}
    for vif in server.network_info:
        label = vif["network"]["label"]
        fixed.setdefault(label, [])
        for kind, by_network, entries in (
            ("fixed", fixed, vif["fixed_ips"]),
            ("floating", floating, vif["floating_ips"]),
        ):
            for entry in entries:
                address: dict[str, Any] = {"version": entry["version"], "addr": entry["address"]}
                if not lean:
                    address |= {"OS-EXT-IPS:type": kind, "OS-EXT-IPS-MAC:mac_addr": vif["mac"]}
                by_network.setdefault(label, []).append(address)
    return {label: addresses + floating.get(label, []) for label, addresses in fixed.items()}


def _addresses_getter(*, lean: bool) -> Getter:
    """Return a getter for the addresses. They are empty until the server is built, and after its deletion."""

    def get(detail: ServerDetail, req: ComputeRequest) -> dict[str, Any]:
        server = detail.server
        return {} if server.deleted or server.vm_state == states.BUILDING else format_addresses(server, lean=lean)

    return get


def _format_updated(detail: ServerDetail, req: ComputeRequest) -> str | None:
    return clock.iso_z(detail.server.updated_at or detail.server.created_at)


def _format_fault(detail: ServerDetail, req: ComputeRequest) -> Any:
    fault = detail.fault
    if fault is None or detail.server.status not in ("ERROR", "DELETED"):
        return ABSENT
    message = fault.message if req.ctx.is_admin else redact(fault.message)
    document = {"code": fault.code, "created": clock.iso_z(fault.created_at), "message": message}
    if fault.details and req.ctx.is_admin:
        document["details"] = fault.details
    return document


def _get_progress(detail: ServerDetail, req: ComputeRequest) -> Any:
    return detail.server.progress if detail.server.status in _WITH_PROGRESS else ABSENT


def _format_attachments(detail: ServerDetail, req: ComputeRequest) -> list[dict[str, Any]]:
    return [dict(entry) for entry in detail.server.attachments]


def _format_attachment_ids(detail: ServerDetail, req: ComputeRequest) -> list[dict[str, Any]]:
    return [{"id": entry["id"]} for entry in detail.server.attachments]


def _format_security_groups(detail: ServerDetail, req: ComputeRequest) -> Any:
    names = detail.security_groups
    return ABSENT if not names else [{"name": name} for name in names]


def _format_instance_name(detail: ServerDetail, req: ComputeRequest) -> str:
    template: str = req.api.settings.instance_name_template
    return "" if not detail.scheduled else format_instance_name(template, detail.server)


def _get_root_device(detail: ServerDetail, req: ComputeRequest) -> str | None:
    """Return the name of the root device; None for a server that has never had a host."""
    server = detail.server
    return server.root_device_name if server.host or server.launched_at or server.is_imported else None


def _get_host_status(detail: ServerDetail, req: ComputeRequest) -> Any:
    if req.allowed("os_compute_api:servers:show:host_status", detail):
        return detail.host_status
    unknown_only = detail.host_status == "UNKNOWN" and req.allowed(
        "os_compute_api:servers:show:host_status:unknown-only", detail
    )
    return detail.host_status if unknown_only else ABSENT


def _get_scheduler_hints(detail: ServerDetail, req: ComputeRequest) -> Any:
    if detail.spec is None:
        return {} if detail.server.is_imported and not detail.server.deleted else None
    hints = detail.spec.scheduler_hints
    return {name: value for name, value in hints.items() if name != "group"} if detail.group_is_gone else hints


def _get_pinned_zone(detail: ServerDetail, req: ComputeRequest) -> Any:
    return None if detail.spec is None else detail.spec.availability_zone


def _get_zone(detail: ServerDetail, req: ComputeRequest) -> str:
    return detail.host_zone or detail.server.availability_zone or ""


def _get_zone_or_unknown(detail: ServerDetail, req: ComputeRequest) -> str:
    return detail.server.availability_zone or "UNKNOWN"


IMAGE = AnyOf(Enum(""), LINKED)
IMAGE_WITH_PROPERTIES = AnyOf(Enum(""), whole(id=TEXT, links=LINKS, properties=OBJECT))
FLAVOR = whole(vcpus=NUMBER, ram=NUMBER, disk=NUMBER, ephemeral=NUMBER, swap=NUMBER, original_name=TEXT).plus(
    Field("extra_specs", LABELS)
)
LEAN_ADDRESS = whole(version=Enum(4, 6), addr=TEXT)
LEAN_ADDRESSES = Map("", Arr(LEAN_ADDRESS))
ADDRESSES = Map(
    "",
    Arr(
        LEAN_ADDRESS.plus(
            Field("OS-EXT-IPS:type", Enum("fixed", "floating"), required=True),
            Field("OS-EXT-IPS-MAC:mac_addr", TEXT, required=True),
        )
    ),
)
FAULT = whole(code=NUMBER, created=TEXT, message=TEXT).plus(Field("details", TEXT))

SERVER = View(
    "server",
    Out("id", server_attr("uuid")),
    Out("name", server_attr("display_name")),
    Out("status", server_attr("status")),
    Out("tenant_id", server_attr("project_id")),
    Out("user_id", server_attr("user_id")),
    Out("hostId", lambda detail, req: get_host_id(detail.server)),
    Out("created", lambda detail, req: clock.iso_z(detail.server.created_at)),
    Out("updated", _format_updated),
    Out("image", _format_image, until="2.97", type=IMAGE),
    Out("image", _format_image_with_properties, since="2.98", type=IMAGE_WITH_PROPERTIES),
    Out("flavor", _format_flavor_link, until="2.46", type=LINKED),
    Out("flavor", _format_embedded_flavor, since="2.47", type=FLAVOR),
    Out("addresses", _addresses_getter(lean=True), at={"update": "-2.74", "rebuild": "-2.74"}, type=LEAN_ADDRESSES),
    Out("addresses", _addresses_getter(lean=False), at=_READ_AND_FULL, type=ADDRESSES),
    Out("accessIPv4", lambda detail, req: detail.server.access_ip_v4 or ""),
    Out("accessIPv6", lambda detail, req: detail.server.access_ip_v6 or ""),
    Out("metadata", server_attr("metadata"), type=LABELS),
    Out("links", lambda detail, req: build_links(req, "servers", detail.server.uuid), type=LINKS),
    Out("OS-DCF:diskConfig", lambda detail, req: "AUTO" if detail.server.auto_disk_config else "MANUAL"),
    Out("progress", _get_progress, type=NUMBER, optional=True),
    Out("fault", _format_fault, type=FAULT, optional=True),
    Out("OS-EXT-AZ:availability_zone", _get_zone, at=_READ_AND_FULL),
    Out("config_drive", lambda detail, req: "True" if detail.server.config_drive else "", at=_READ_AND_FULL),
    Out("key_name", server_attr("key_name"), at={**_READ_AND_FULL, "rebuild": "2.54"}, type=TEXT_OR_NONE),
    Out(
        "OS-SRV-USG:launched_at",
        lambda detail, req: clock.iso_micro(detail.server.launched_at),
        at=_READ_AND_FULL,
        type=TEXT_OR_NONE,
    ),
    Out(
        "OS-SRV-USG:terminated_at",
        lambda detail, req: clock.iso_micro(detail.server.terminated_at),
        at=_READ_AND_FULL,
        type=TEXT_OR_NONE,
    ),
    Out("security_groups", _format_security_groups, at=_READ_AND_FULL, type=Arr(whole(name=TEXT)), optional=True),
    Out("OS-EXT-STS:task_state", server_attr("task_state"), at=_READ_AND_FULL, type=TEXT_OR_NONE),
    Out("OS-EXT-STS:vm_state", server_attr("vm_state"), at=_READ_AND_FULL),
    Out("OS-EXT-STS:power_state", server_attr("power_state"), at=_READ_AND_FULL, type=NUMBER),
    Out(
        "os-extended-volumes:volumes_attached",
        _format_attachment_ids,
        at={"show": "-2.2", "detail": "-2.2"},
        type=Arr(whole(id=TEXT)),
    ),
    Out(
        "os-extended-volumes:volumes_attached",
        _format_attachments,
        at=_ADMIN,
        type=Arr(whole(id=TEXT, delete_on_termination=FLAG)),
    ),
    Out("OS-EXT-SRV-ATTR:host", server_attr("host"), at=_READ_AND_FULL, gate=_ATTRIBUTES_RULE, type=TEXT_OR_NONE),
    Out(
        "OS-EXT-SRV-ATTR:hypervisor_hostname",
        server_attr("node"),
        at=_READ_AND_FULL,
        gate=_ATTRIBUTES_RULE,
        type=TEXT_OR_NONE,
    ),
    Out("OS-EXT-SRV-ATTR:instance_name", _format_instance_name, at=_READ_AND_FULL, gate=_ATTRIBUTES_RULE),
    Out(
        "OS-EXT-SRV-ATTR:hostname",
        server_attr("hostname"),
        gate=_ATTRIBUTES_RULE,
        at={"show": "2.3-2.89", "detail": "2.3-2.89", "update": "2.75-2.89", "rebuild": "2.75-2.89"},
    ),
    Out("OS-EXT-SRV-ATTR:hostname", server_attr("hostname"), since="2.90"),
    Out("OS-EXT-SRV-ATTR:kernel_id", server_attr("kernel_id"), at=_ADMIN, gate=_ATTRIBUTES_RULE),
    Out("OS-EXT-SRV-ATTR:ramdisk_id", server_attr("ramdisk_id"), at=_ADMIN, gate=_ATTRIBUTES_RULE),
    Out("OS-EXT-SRV-ATTR:launch_index", server_attr("launch_index"), at=_ADMIN, gate=_ATTRIBUTES_RULE, type=NUMBER),
    Out("OS-EXT-SRV-ATTR:reservation_id", server_attr("reservation_id"), at=_ADMIN, gate=_ATTRIBUTES_RULE),
    Out("OS-EXT-SRV-ATTR:root_device_name", _get_root_device, at=_ADMIN, gate=_ATTRIBUTES_RULE, type=TEXT_OR_NONE),
    Out(
        "OS-EXT-SRV-ATTR:user_data",
        lambda detail, req: detail.extra.user_data,
        gate=_ATTRIBUTES_RULE,
        at={"show": "2.3", "detail": "2.3", "update": "2.75"},
        type=TEXT_OR_NONE,
    ),
    Out("user_data", lambda detail, req: detail.extra.user_data, at={"rebuild": "2.57"}, type=TEXT_OR_NONE),
    Out("locked", lambda detail, req: bool(detail.server.locked_by), since="2.9", type=FLAG),
    Out("locked_reason", server_attr("locked_reason"), since="2.73", type=TEXT_OR_NONE),
    Out(
        "host_status",
        _get_host_status,
        at={"show": "2.16", "detail": "2.16", "update": "2.75", "rebuild": "2.75"},
        optional=True,
    ),
    Out("description", server_attr("display_description"), since="2.19", type=TEXT_OR_NONE),
    Out("tags", lambda detail, req: list(detail.tags), since="2.26", type=TEXTS),
    Out(
        "trusted_image_certificates",
        lambda detail, req: detail.extra.trusted_certs,
        since="2.63",
        type=Arr(TEXT, null=True),
    ),
    Out(
        "server_groups",
        lambda detail, req: list(detail.groups),
        at={"show": "2.71", "update": "2.71", "rebuild": "2.71"},
        type=TEXTS,
    ),
    Out("pinned_availability_zone", _get_pinned_zone, since="2.96", type=TEXT_OR_NONE),
    Out("scheduler_hints", _get_scheduler_hints, since="2.100", type=OBJECT),
)


_PARTIAL_SHAPES = {"detail": "2.69", "show": "2.69"}

PARTIAL = View(
    "server whose cell does not answer",
    Out("id", server_attr("uuid")),
    Out("status", server_attr("status")),
    Out("links", lambda detail, req: build_links(req, "servers", detail.server.uuid), type=LINKS),
    Out("tenant_id", server_attr("project_id"), at=_PARTIAL_SHAPES),
    Out("created", lambda detail, req: clock.iso_z(detail.server.created_at), at=_PARTIAL_SHAPES),
    Out("user_id", server_attr("user_id"), at={"show": "2.69"}),
    Out("image", _format_image, at={"show": "2.69"}, type=IMAGE),
    Out("flavor", _format_embedded_flavor, at={"show": "2.69"}, type=FLAVOR),
    Out("OS-EXT-AZ:availability_zone", _get_zone_or_unknown, at={"show": "2.69"}),
    Out("OS-EXT-STS:power_state", server_attr("power_state"), at={"show": "2.69"}, type=NUMBER),
    Out("server_groups", lambda detail, req: list(detail.groups), at={"show": "2.71"}, type=TEXTS),
)
"""The view of a server in a down cell. The shape `index` has only id, status and links."""


@cache
def get_expected_attrs(version: Version | None, shape: str) -> ExpectedAttrs:
    """Return the optional server attributes that a representation needs, so that only those are loaded."""
    keys = SERVER.keys(version, shape)
    return ExpectedAttrs(
        tags="tags" in keys,
        extra=not keys.isdisjoint(("OS-EXT-SRV-ATTR:user_data", "user_data", "trusted_image_certificates")),
        host_status="host_status" in keys,
        groups="server_groups" in keys,
        spec=not keys.isdisjoint(("pinned_availability_zone", "scheduler_hints")),
        security_groups="security_groups" in keys,
    )


INDEX = View(
    "server_index",
    Out("id", server_attr("uuid")),
    Out("name", server_attr("display_name")),
    Out("links", lambda detail, req: build_links(req, "servers", detail.server.uuid), type=LINKS),
)
