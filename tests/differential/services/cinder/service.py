"""The comparison of the embedded volume service with Cinder."""

import re

from tests.differential.services.cinder.known_differences import KNOWN
from tests.differential.services.definition import Service

_INITIAL_TYPES = re.compile(r"(volumes|snapshots|gigabytes)_(one|two|multiattach)")
_OF_CONNECTIONS = ("access_mode", "attachment_id", "cacheable", "encrypted", "enforce_multipath", "qos_specs", "data")
_BUSY = ("creating", "deleting", "downloading", "uploading", "extending", "retyping")


def _adjust(value, key=""):
    """Remove the quotas of the deployment's own types, and the back end's part of a connection."""
    if isinstance(value, list):
        return [_adjust(item) for item in value]
    if not isinstance(value, dict):
        return value
    names = _OF_CONNECTIONS if key in ("connection_info", "data") else value
    return {name: _adjust(value[name], name) for name in names if name in value and not _INITIAL_TYPES.fullmatch(name)}


def _delete(admin, path):
    """Delete a resource. A volume or snapshot that a case has left in another status is reset first."""
    response = admin.at("3.68").delete(path)
    if response.status == 400 and path.startswith(("/volumes", "/snapshots")):
        (resource,) = admin.get(path).body.values()
        if resource.get("status") not in _BUSY:
            detached = {"attach_status": "detached", "migration_status": "none"} if "volumes" in path else {}
            admin.post(f"{path}/action", {"os-reset_status": {"status": "error"} | detached})
    return response


SERVICE = Service(
    "cinder",
    "volume",
    known=KNOWN,
    reduce_error=lambda body: list(body) if isinstance(body, dict) else None,
    by_type=frozenset(("os-vol-host-attr:host",)),
    adjust=_adjust,
    delete=_delete,
)
