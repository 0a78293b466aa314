"""The images and volume types of a cloud file."""

from __future__ import annotations

from typing import Any

from kilonova.all_in_one.cloud_file.requests import IMAGE, VOLUME, Api, blame
from kilonova.conf.cloud_file import CloudFile, Image
from kilonova.embedded.images.placeholders import build_empty_qcow2

_PATCH = "application/openstack-images-v2.1-json-patch"
_MIB = 2**20


def _get_owner(file: CloudFile, image: Image, projects: dict[str, str]) -> str:
    default = "admin" if image.visibility in ("public", "community") else file.project
    return file.get_project_id(image, image.project or default, projects)


def match_images(api: Api, file: CloudFile, projects: dict[str, str]) -> list[tuple[Image, Any]]:
    """Return each declared image with the existing one or None. Raises CloudFileInvalid if they cannot agree."""
    existing = api.list(f"{IMAGE}/images?visibility=all&limit=1000", "images") if file.declared.images else []
    declared_ids = {image.id for image in file.declared.images}
    pairs = []
    for image in file.declared.images:
        owner = _get_owner(file, image, projects)
        named = (one for one in existing if (one["name"], one["owner"]) == (image.name, owner))
        found = next((one for one in existing if one["id"] == image.id), None)
        found = found or next((one for one in named if one["id"] not in declared_ids), None)
        for key in ("id", "disk_format") if found else ():
            if found and getattr(image, key) not in (None, found[key]):
                raise file.fail(image, f"the image exists with the {key} {found[key]}: delete it, or use --fresh", key)
        if found and image.virtual_size and found["virtual_size"] not in (None, image.virtual_size * _MIB):
            raise file.fail(image, "the image exists with another size: delete it, or use --fresh", "virtual_size")
        pairs.append((image, found))
    return pairs


def apply_images(api: Api, file: CloudFile, projects: dict[str, str]) -> None:
    """Create or update the images. projects: ids by lower-case name."""
    for image, existing in match_images(api, file, projects):
        owner = _get_owner(file, image, projects)
        wanted = {name: getattr(image, name) for name in ("name", "visibility", "min_disk", "min_ram")}
        wanted |= {} if image.protected is None else {"protected": image.protected}
        wanted |= {"owner": owner} if image.project or image.visibility in ("shared", "private") else {}
        with blame(file, image):
            new = {"disk_format": image.disk_format, "container_format": "bare", "owner": owner}
            shown = existing or api.call(
                "POST", f"{IMAGE}/images", wanted | new | ({"id": image.id} if image.id else {})
            )
            path = f"{IMAGE}/images/{shown['id']}"
            if shown["status"] == "queued":
                size = (image.virtual_size or 1) * _MIB
                data = build_empty_qcow2(size) if image.disk_format == "qcow2" else bytes(size)
                api.call("PUT", f"{path}/file", data, "application/octet-stream")
        for name in image.properties.keys() & {*wanted, *new, "tags"}:
            raise file.fail(image, f"{name} is an attribute of an image, not a property", f"properties.{name}")
        if set(image.tags) != set(shown["tags"]):
            wanted["tags"] = list(image.tags)
        for name, value in (wanted | image.properties).items():
            if shown.get(name) != value:
                with blame(file, image, f"properties.{name}" if name in image.properties else name):
                    pointer = "/" + name.replace("~", "~0").replace("/", "~1")
                    api.call("PATCH", path, [{"op": "add", "path": pointer, "value": value}], _PATCH)


def apply_volume_types(api: Api, file: CloudFile) -> None:
    """Create the volume types, and set their extra specs."""
    if not file.declared.volume_types:
        return
    existing = {one["name"]: one for one in api.list(f"{VOLUME}/types?is_public=None", "volume_types")}
    for kind in file.declared.volume_types:
        with blame(file, kind):
            body = {"volume_type": {"name": kind.name}}
            shown = existing.get(kind.name) or api.call("POST", f"{VOLUME}/types", body)["volume_type"]
        for key, value in kind.extra_specs.items() - shown["extra_specs"].items():
            with blame(file, kind, f"extra_specs.{key}"):
                api.call("POST", f"{VOLUME}/types/{shown['id']}/extra_specs", {"extra_specs": {key: value}})
