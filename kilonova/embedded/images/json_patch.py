"""Updates of an image by JSON patch, in Glance's two media types (RFC 6902, and the draft before it)."""

from __future__ import annotations

import re
from typing import Any

from kilonova.core.errors import Conflict, Forbidden, Invalid, KilonovaError
from kilonova.embedded.database_access import Row
from kilonova.embedded.images.records import READ_ONLY, SETTABLE, ReadOnly, check_property
from kilonova.http.validate import BodyReader

V20, V21 = "application/openstack-images-v2.0-json-patch", "application/openstack-images-v2.1-json-patch"
_OPERATIONS = ("add", "replace", "remove")
VALIDATORS = {name: BodyReader(kind, None) for name, kind in SETTABLE.items()}
"""The validator of each settable image attribute."""


class BadPatch(Invalid):
    code, message = "bad_patch", "The patch is not valid: {why}."


class PatchMediaTypeUnsupported(KilonovaError):
    status, code = 415, "patch_type"
    message = f"A change of an image must be sent as {V21} or {V20}."


class PropertyNotFound(Conflict):
    code, message = "no_such_property", "Property {name} does not exist."


class PropertyExists(Conflict):
    code, message = "property_exists", "Property {name} exists already."


class NotRemovable(Forbidden):
    code, message = "not_removable", "Property {name} may not be removed."


class FormatImmutable(Forbidden):
    code, message = "format_fixed", "Attribute '{name}' can only be changed while the image is queued."


def apply(row: Row, media_type: str, patch: Any) -> Row:
    """Evaluate a JSON patch against an image row and return the changed columns; the row is not modified.

    Raises PatchMediaTypeUnsupported, BadPatch, ReadOnly, PropertyNotFound or an attribute's validation error if any
    operation fails.
    """
    operations = [_validate(*operation) for operation in _parse_operations(media_type, patch)]
    changes: Row = {"properties": dict(row["properties"])}
    for operation, name, value in operations:
        if (media_type, operation) == (V20, "add") and (name in SETTABLE or name in changes["properties"]):
            raise PropertyExists(name=name)
        if name in SETTABLE:
            _set_attribute(changes, row, operation, name, value)
        else:
            _set_property(changes["properties"], operation, name, value)
    return changes


def _validate(operation: str, name: str, value: Any) -> tuple[str, str, Any]:
    """Check an operation without regard to the image. Glance does so for the whole patch before it applies any."""
    if name in READ_ONLY:
        raise ReadOnly(name=name)
    if name not in SETTABLE:
        check_property(name, "" if operation == "remove" else value)
    elif operation != "remove":
        value = VALIDATORS[name].read(value)
    return operation, name, value


def _parse_operations(media_type: str, patch: Any) -> list[tuple[str, str, Any]]:
    if media_type not in (V20, V21):
        raise PatchMediaTypeUnsupported
    if not isinstance(patch, list):
        raise BadPatch(why="it must be a list of operations")
    return [_parse_operation(media_type, entry) for entry in patch]


def _parse_operation(media_type: str, entry: Any) -> tuple[str, str, Any]:
    if not isinstance(entry, dict):
        raise BadPatch(why="an operation must be an object")
    if media_type == V21:
        operation, path = entry.get("op"), entry.get("path")
    else:
        operations = [word for word in _OPERATIONS if word in entry]
        if len(operations) != 1:
            raise BadPatch(why="an operation must have exactly one of add, replace and remove")
        operation, path = operations[0], entry[operations[0]]
    if operation not in _OPERATIONS:
        raise BadPatch(why=f"{operation!r} is not one of add, replace and remove")
    if operation != "remove" and "value" not in entry:
        raise BadPatch(why=f"{operation} needs a value")
    return operation, _parse_pointer(path), entry.get("value")


def _parse_pointer(path: Any) -> str:
    if isinstance(path, str) and path.startswith("/locations/"):
        return "locations"
    if not isinstance(path, str) or not re.fullmatch(r"/|//?(?:[^/~]|~[01])+", path, re.DOTALL):
        raise BadPatch(why=f"{path!r} does not point to an attribute of the image")
    return path.lstrip("/").replace("~1", "/").replace("~0", "~").strip()


def _set_attribute(changes: Row, row: Row, operation: str, name: str, value: Any) -> None:
    if operation == "remove":
        raise NotRemovable(name=name)
    if name in ("disk_format", "container_format") and row["status"] != "queued":
        raise FormatImmutable(name=name)
    changes[name] = list(dict.fromkeys(value)) if name == "tags" else value


def _set_property(properties: dict[str, str], operation: str, name: str, value: Any) -> None:
    if operation != "add" and name not in properties:
        raise PropertyNotFound(name=name)
    if operation == "remove":
        del properties[name]
    else:
        properties[name] = value
