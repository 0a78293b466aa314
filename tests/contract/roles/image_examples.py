"""Requests to the image service, for the table of roles."""

from __future__ import annotations

from tests.contract.roles.examples import Examples, ResourceRecipe

_FORMATS = {"disk_format": "raw", "container_format": "bare"}
_IMAGE, _MEMBER = "/v2/images/{id}", "/v2/images/{id}/members/{member}"
_PATCH = {"Content_Type": "application/openstack-images-v2.1-json-patch"}
_BYTES = {"Content_Type": "application/octet-stream"}

THINGS = {
    "image": ResourceRecipe("/v2/images", {"visibility": "private", "tags": ["red"]} | _FORMATS, "id"),
    "lone image": ResourceRecipe("/v2/images", {"visibility": "private"} | _FORMATS, "id", once=True),
    "published image": ResourceRecipe(
        "/v2/images", {"visibility": "private"} | _FORMATS, "id", once=True, private=False
    ),
    "staged": ResourceRecipe("/v2/images/<empty image>/stage", "bytes", "=<empty image>", method="PUT", headers=_BYTES),
    "empty image": ResourceRecipe("/v2/images", {"visibility": "private"} | _FORMATS, "id"),
    "filled": ResourceRecipe("/v2/images/<full image>/file", "bytes", "=<full image>", method="PUT", headers=_BYTES),
    "full image": ResourceRecipe("/v2/images", {"visibility": "private"} | _FORMATS, "id"),
    "tag": ResourceRecipe("/v2/images/<image>/tags/red", None, "=red", method="PUT"),
    "shared image": ResourceRecipe("/v2/images", {"visibility": "shared"}, "id"),
    "given image": ResourceRecipe("/v2/images", {"visibility": "shared"}, "id", private=False),
    "recipient": ResourceRecipe(
        "/v2/images/<given image>/members", {"member": "<other project>"}, "member_id", private=False
    ),
}
PATHS = {
    _IMAGE: "/v2/images/<image>",
    f"PATCH {_IMAGE} (public)": "/v2/images/<published image>",
    f"DELETE {_IMAGE}": "/v2/images/<lone image>",
    f"{_IMAGE}/tags/{{tag}}": "/v2/images/<image>/tags/<tag>",
    f"PUT {_IMAGE}/file": "/v2/images/<lone image>/file",
    f"PUT {_IMAGE}/stage": "/v2/images/<lone image>/stage",
    f"{_IMAGE}/import": "/v2/images/<staged>/import",
    f"{_IMAGE}/actions": "/v2/images/<filled>/actions",
    f"{_IMAGE}/members": "/v2/images/<shared image>/members",
    _MEMBER: "/v2/images/<given image>/members/<recipient>",
    "/v2/metadefs/namespaces/{name}": "/v2/metadefs/namespaces/OS::OperatingSystem",
}
BODIES = {
    "POST /v2/images": {"name": "<new>"},
    "POST /v2/images (public)": {"visibility": "public"},
    f"PATCH {_IMAGE}": [{"op": "replace", "path": "/name", "value": "<new>"}],
    f"PATCH {_IMAGE} (public)": [{"op": "replace", "path": "/visibility", "value": "public"}],
    f"PUT {_IMAGE}/file": "bytes",
    f"PUT {_IMAGE}/stage": "bytes",
    f"POST {_IMAGE}/import": {"method": {"name": "glance-direct"}},
    f"POST {_IMAGE}/members": {"member": "<new>"},
    f"PUT {_MEMBER}": {"status": "accepted"},
}
HEADERS = {f"PATCH {_IMAGE}": _PATCH, f"PATCH {_IMAGE} (public)": _PATCH} | {
    f"PUT {_IMAGE}/{name}": _BYTES for name in ("file", "stage")
}

EXAMPLES = Examples("/image", THINGS, PATHS, BODIES, headers=HEADERS, ends={f"POST {_IMAGE}/import": "empty image"})
