"""Glance's metadata definitions (metadefs) API: the metadata keys that dashboards offer for resources.

The definitions cover flavors, images, servers, volumes and aggregates, and are built in and read-only. Horizon's
metadata dialogs need at least one for each resource type.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import urlencode

from kilonova.core.data_classes import dataclass
from kilonova.core.errors import NotFound
from kilonova.embedded.database_access import paginate
from kilonova.embedded.images.filters import BadQuery, parse_uint
from kilonova.embedded.images.records import Op, Request
from kilonova.http.fields import Query

PATH: Final = "/v2/metadefs/namespaces"


@dataclass(frozen=True, slots=True)
class Key:
    """The definition of one metadata key. `values` lists the allowed values; empty allows any."""

    title: str
    description: str
    values: tuple[str, ...] = ()

    def to_property(self) -> dict[str, Any]:
        """Return the key as a property in Glance's metadefs format."""
        allowed = {"enum": list(self.values)} if self.values else {}
        return {"title": self.title, "description": self.description, "type": "string", **allowed}


@dataclass(frozen=True, slots=True)
class Namespace:
    """A Glance metadata definitions (metadefs) namespace: a group of related metadata keys.

    types: the resource types that the keys apply to, each with the prefix that the keys get for that type.
    """

    name: str
    title: str
    description: str
    types: Mapping[str, str]
    keys: Mapping[str, Key]


SERVER: Final = "OS::Nova::Server"
NAMESPACES: Final = (
    Namespace(
        "OS::Cinder::VolumeType",
        "Volume types",
        "Features of the volumes of a type.",
        {"OS::Cinder::VolumeType": ""},
        {"multiattach": Key("Multiattach", "Whether several servers can have a volume at once.", ("<is> True",))},
    ),
    Namespace(
        "OS::Compute::AggregateTenancy",
        "Projects of an aggregate",
        "Reserves the hosts of an aggregate for projects.",
        {"OS::Nova::Aggregate": ""},
        {"filter_tenant_id": Key("Projects", "Ids of the projects, with commas between them.")},
    ),
    Namespace(
        "OS::Compute::CPUPinning",
        "Pinned CPUs",
        "How the virtual CPUs of a server use the CPUs of its host.",
        {"OS::Nova::Flavor": "hw:", "OS::Glance::Image": "hw_"},
        {
            "cpu_policy": Key("Policy", "Whether a server has CPUs of its host for itself.", ("dedicated", "shared")),
            "cpu_thread_policy": Key(
                "Threads", "How dedicated CPUs use hyper-threads.", ("prefer", "isolate", "require")
            ),
        },
    ),
    Namespace(
        "OS::OperatingSystem",
        "Operating system",
        "The operating system on an image or disk, or in a server.",
        dict.fromkeys(("OS::Glance::Image", SERVER, "OS::Cinder::Volume", "OS::Cinder::Snapshot"), ""),
        {
            "os_distro": Key("Distribution", "Its name in lower case, for example debian."),
            "os_version": Key("Version", "As its maker gives it."),
        },
    ),
)


class NamespaceNotFound(NotFound):
    code, message = "no_such_namespace", "There is no namespace {name} of metadata definitions."


def _render_association(kind: str, prefix: str) -> dict[str, str]:
    """Return a namespace's resource type association; for servers it targets metadata, not scheduler hints."""
    association = {"name": kind, "prefix": prefix, "properties_target": "metadata" if kind == SERVER else ""}
    return {name: value for name, value in association.items() if value}


def _render(namespace: Namespace) -> dict[str, Any]:
    return {
        "namespace": namespace.name,
        "display_name": namespace.title,
        "description": namespace.description,
        "visibility": "public",
        "protected": True,
        "owner": "admin",
        "resource_type_associations": [_render_association(*item) for item in namespace.types.items()],
        "self": f"{PATH}/{namespace.name}",
        "schema": "/v2/schemas/metadefs/namespace",
    }


def _list(req: Request) -> dict[str, Any]:
    """List the metadefs namespaces, optionally filtered by `resource_types` and `visibility`."""
    query = {name: values[-1] for name, values in req.query.items()}
    resource_types = {name for value in req.query.get("resource_types", ()) for name in value.split(",")}
    rows = [
        _render(namespace)
        for namespace in (NAMESPACES if query.get("visibility", "public") == "public" else ())
        if not resource_types or resource_types & namespace.types.keys()
    ]
    key, direction = query.get("sort_key", "created_at"), query.get("sort_dir", "asc")
    if key not in ("namespace", "created_at", "updated_at") or direction not in ("asc", "desc"):
        raise BadQuery(name="sort", value=f"{key}:{direction}")
    rows = sorted(rows, key=lambda row: row["namespace"]) if key == "namespace" else rows
    limit = parse_uint("limit", query["limit"]) if "limit" in query else None
    ordered = rows[::-1] if direction == "desc" else rows
    page, more = paginate(ordered, sort=(), limit=limit, marker=query.get("marker"), key="namespace")
    links = {"next": f"{PATH}?{urlencode(query | {'marker': page[-1]['namespace']})}"} if more and page else {}
    return {"namespaces": page, "first": PATH, "schema": "/v2/schemas/metadefs/namespaces"} | links


def _show(req: Request) -> dict[str, Any]:
    """Show a metadefs namespace with its properties, prefixed for `resource_type` if the query has one."""
    namespace = next((candidate for candidate in NAMESPACES if candidate.name == req.path["name"]), None)
    if namespace is None:
        raise NamespaceNotFound(name=req.path["name"])
    prefix = namespace.types.get(req.query.get("resource_type", [""])[-1], "")
    return _render(namespace) | {
        "properties": {prefix + name: key.to_property() for name, key in namespace.keys.items()}
    }


def _list_resource_types(req: Request) -> dict[str, Any]:
    return {
        "resource_types": [
            {"name": name} for name in sorted({name for namespace in NAMESPACES for name in namespace.types})
        ]
    }


OPS: tuple[Op, ...] = (
    Op("GET", PATH, _list, policy="get_metadef_namespaces", query=Query(open=True)),
    Op("GET", f"{PATH}/{{name}}", _show, policy="get_metadef_namespace", query=Query(open=True)),
    Op("GET", "/v2/metadefs/resource_types", _list_resource_types, policy="list_metadef_resource_types"),
)
