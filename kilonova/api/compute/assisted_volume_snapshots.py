"""/os-assisted-volume-snapshots: snapshots of attached volumes, taken by the hypervisor for Cinder."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.request_types import ComputeRequest
from kilonova.compute import assisted_snapshots
from kilonova.compute.assisted_snapshots import AssistedSnapshot
from kilonova.compute.servers.actions import ServerHasNoHost, WrongState
from kilonova.core import json
from kilonova.core.errors import Invalid, KilonovaError
from kilonova.http.fields import Enum, Field, Obj, Param, Query, Str, nullable, wrap
from kilonova.http.operation import Op
from kilonova.http.validate import BodyInvalid, BodyReader

_PATH, _RULE = "/os-assisted-volume-snapshots", "os_compute_api:os-assisted-volume-snapshots:"
_NAME = Str(1)
CREATE = wrap(
    "snapshot",
    Obj(
        Field("volume_id", _NAME, required=True),
        Field(
            "create_info",
            Obj(
                Field("snapshot_id", _NAME, required=True),
                Field("type", Enum("qcow2"), required=True),
                Field("new_file", _NAME, required=True),
                Field("id", _NAME),
            ),
            required=True,
        ),
    ),
)


class DeleteInfoInvalid(Invalid):
    """The `delete_info` query parameter is missing, or is not a JSON object with a `volume_id`."""

    code = "delete_info_invalid"
    message = "The query needs delete_info, a JSON object with the volume_id of the snapshot."


def create(req: ComputeRequest) -> dict[str, Any]:
    """Take a snapshot of an attached volume for the volume service."""
    body = req.body["snapshot"]
    volume, info = body["volume_id"], body["create_info"]
    assisted_snapshots.start_snapshot(
        req.api, req.ctx, AssistedSnapshot(info["snapshot_id"], volume, take=info["new_file"])
    )
    return {"snapshot": {"id": info.get("id"), "volumeId": volume}}


def delete(req: ComputeRequest) -> None:
    """Delete a snapshot of an attached volume for the volume service, by merging its file."""
    info = _parse_delete_info(req.query.get("delete_info"))
    merge, into = info.get("file_to_merge"), info.get("merge_target_file")
    snapshot = AssistedSnapshot(req.path["id"], info["volume_id"], merge=merge, into=into)
    assisted_snapshots.start_snapshot(req.api, req.ctx, snapshot)


def _parse_delete_info(text: str | None) -> dict[str, Any]:
    """Parse the `delete_info` query parameter. Raises DeleteInfoInvalid if it is malformed."""
    try:
        info: dict[str, Any] = _DELETE_INFO.read(json.loads(text or ""))
    except (ValueError, BodyInvalid):
        raise DeleteInfoInvalid from None
    return info


_FILE = Str(1, null=True)
_DELETE_INFO = BodyReader(
    Obj(
        Field("volume_id", _NAME, required=True),
        Field("file_to_merge", _FILE),
        Field("merge_target_file", _FILE),
        open=True,
    ),
    None,
)
_RESPONSE = wrap("snapshot", Obj(Field("id", nullable(_NAME), required=True), Field("volumeId", _NAME, required=True)))
_FAULTS: Final[dict[type[KilonovaError], int]] = {WrongState: 400, ServerHasNoHost: 400}

OPS: Final = (
    Op("POST", _PATH, create, policy=_RULE + "create", body=CREATE, errors=(400,), faults=_FAULTS,
       response=_RESPONSE),
    Op(
        "DELETE", _PATH + "/{id}", delete, policy=_RULE + "delete", query=Query((Param("delete_info"),), strict="2.75"),
        ok=204, errors=(400, 404), faults=_FAULTS,
    ),
)  # fmt: skip
