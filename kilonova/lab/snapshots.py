"""Handlers of `/lab/reset` and `/lab/snapshots`, which reset a cloud, or save and restore its state."""

from __future__ import annotations

from typing import Any, Final

from kilonova.http.fields import BOOL, Arr, Field, Int, Obj, Str, wrap
from kilonova.http.operation import Op
from kilonova.lab.lab_context import LabRequest
from kilonova.lab.snapshot_files import CloudSnapshot


def reset(req: LabRequest) -> None:
    req.api.controls.state.reset()


def index(req: LabRequest) -> dict[str, Any]:
    return {"snapshots": [_to_view(snapshot) for snapshot in req.api.controls.state.list_snapshots()]}


def save(req: LabRequest) -> dict[str, Any]:
    options = req.body["snapshot"]
    return {"snapshot": _to_view(req.api.controls.state.save(options["name"], replace=options.get("replace", False)))}


def restore(req: LabRequest) -> None:
    req.api.controls.state.restore(req.path["name"])


def delete(req: LabRequest) -> None:
    req.api.controls.state.delete_snapshot(req.path["name"])


def _to_view(snapshot: CloudSnapshot) -> dict[str, Any]:
    return {"name": snapshot.name, "created_at": snapshot.created_at, "size": snapshot.used}


_NEW: Final = Obj(Field("name", Str(), required=True), Field("replace", BOOL))
_SHOWN: Final = Obj(Field("name", Str()), Field("created_at", Str()), Field("size", Int(strict=True)))

OPS: Final = (
    Op("POST", "/reset", reset, ok=204, errors=(409, 503), summary="Return the cloud to the state of its first start"),
    Op("GET", "/snapshots", index, response=wrap("snapshots", Arr(_SHOWN)), summary="List the snapshots"),
    Op("POST", "/snapshots", save, body=wrap("snapshot", _NEW), response=wrap("snapshot", _SHOWN), ok=201,
       errors=(409, 503), summary="Save the whole state of the cloud"),
    Op("POST", "/snapshots/{name}/restore", restore, ok=204, errors=(409, 503),
       summary="Return the cloud to the state of a snapshot"),
    Op("DELETE", "/snapshots/{name}", delete, ok=204, summary="Delete a snapshot"),
)  # fmt: skip
