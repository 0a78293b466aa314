"""The JSON schemas served under `/v2/schemas` for images, members and metadefs namespaces.

The schema of images is derived from the declared attributes.
"""

from __future__ import annotations

from typing import Any

from kilonova.embedded.images.records import READ_ONLY, SETTABLE, VIEW, Op, Request

_INTEGERS = ("size", "virtual_size")
_SHOWN = {key for key, _, _ in VIEW.get_plan(None, "show")}
_SHOWN_READ_ONLY = tuple(name for name in READ_ONLY if name in _SHOWN)


def _build_read_only_schema(name: str) -> dict[str, Any]:
    return {"type": ["null", "integer" if name in _INTEGERS else "string"], "readOnly": True}


IMAGE: dict[str, Any] = {
    "name": "image",
    "properties": {
        **{name: _build_read_only_schema(name) for name in _SHOWN_READ_ONLY},
        **{name: kind.schema(None) for name, kind in SETTABLE.items()},
    },
    "additionalProperties": {"type": "string"},
    "links": [{"rel": "self", "href": "{self}"}, {"rel": "enclosure", "href": "{file}"},
              {"rel": "describedby", "href": "{schema}"}],
}  # fmt: skip
MEMBER: dict[str, Any] = {
    "name": "member",
    "properties": {
        **{name: {"type": "string"} for name in ("image_id", "member_id", "created_at", "updated_at", "schema")},
        "status": {"type": "string", "enum": ["pending", "accepted", "rejected"]},
    },
}
NAMESPACE: dict[str, Any] = {
    "name": "namespace",
    "properties": {
        **{
            name: {"type": "string"} for name in ("namespace", "display_name", "description", "owner", "self", "schema")
        },
        "visibility": {"type": "string", "enum": ["public", "private"]},
        "protected": {"type": "boolean"},
        "resource_type_associations": {"type": "array", "items": {"type": "object"}},
        "properties": {"type": "object"},
    },
}


def _build_list_schema(item: dict[str, Any]) -> dict[str, Any]:
    name = item["name"] + "s"
    links = {} if name == "members" else {"first": {"type": "string"}, "next": {"type": "string"}}
    return {
        "name": name,
        "properties": {name: {"type": "array", "items": item}, **links, "schema": {"type": "string"}},
        "links": [{"rel": rel, "href": f"{{{rel}}}"} for rel in (*links, "schema")],
    }


DOCUMENTS = {
    "/v2/schemas/image": IMAGE,
    "/v2/schemas/images": _build_list_schema(IMAGE),
    "/v2/schemas/member": MEMBER,
    "/v2/schemas/members": _build_list_schema(MEMBER),
    "/v2/schemas/metadefs/namespace": NAMESPACE,
    "/v2/schemas/metadefs/namespaces": _build_list_schema(NAMESPACE),
}


def _show_schema(req: Request) -> dict[str, Any]:
    return DOCUMENTS[req.path_info]


OPS = tuple(Op("GET", path, _show_schema) for path in DOCUMENTS)
