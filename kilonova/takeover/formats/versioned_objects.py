"""The JSON form in which Nova stores its versioned objects."""

from __future__ import annotations

from typing import Any, Final

from kilonova.core import json

_DATA: Final = "nova_object.data"
_VERSIONS: Final = {
    "Flavor": "1.2", "ImageMeta": "1.8", "ImageMetaProps": "1.36", "InstanceGroup": "1.11", "InstanceNUMACell": "1.6",
    "InstanceNUMATopology": "1.3", "InstancePCIRequest": "1.3", "InstancePCIRequests": "1.1", "KeyPair": "1.4",
    "KeyPairList": "1.3", "RequestSpec": "1.14", "SchedulerLimits": "1.0", "TrustedCerts": "1.0",
    "VirtCPUTopology": "1.0",
}  # fmt: skip
"""Versions that Nova 29 and all later releases read."""


def load(text: str | None) -> Any:
    """Parse a document, with each object as the dictionary of its fields. None stands for an empty column."""
    return _unwrap(json.loads(text)) if text else None


def _unwrap(value: Any) -> Any:
    if type(value) is dict:
        return {key: _unwrap(inner) for key, inner in value.get(_DATA, value).items()}
    return [_unwrap(inner) for inner in value] if type(value) is list else value


def wrap(name: str, /, **fields: Any) -> dict[str, Any]:
    """Return an object of the class `name` as Nova serializes it."""
    return {
        "nova_object.name": name,
        "nova_object.namespace": "nova",
        "nova_object.version": _VERSIONS[name],
        _DATA: fields,
    }
