"""Handlers of `/lab/recording`, which start, stop and return the recording of a cloud's API calls."""

from __future__ import annotations

from typing import Any, Final

from kilonova.http.fields import Arr
from kilonova.http.operation import Op
from kilonova.http.response_types import FLAG, NUMBER, OBJECT, TEXT, whole
from kilonova.lab.lab_context import LabRequest


def show(req: LabRequest) -> dict[str, Any]:
    """Show whether API calls are being recorded, and how many have been recorded."""
    recorder = req.api.recorder
    return {"recording": {"active": recorder.active, "count": recorder.count, "truncated": recorder.truncated}}


def start(req: LabRequest) -> dict[str, Any]:
    """Start a new recording of API calls, discarding the previous recording."""
    req.api.recorder.start()
    return show(req)


def stop(req: LabRequest) -> None:
    """Stop recording API calls. The calls recorded so far remain available."""
    req.api.recorder.stop()


def calls(req: LabRequest) -> bytes:
    """Return the recorded calls, as a file for `kilonova calls diff` and `kilonova calls replay`."""
    return req.api.recorder.to_json()


_STATE: Final = whole(recording=whole(active=FLAG, count=NUMBER, truncated=FLAG))

OPS: Final = (
    Op("GET", "/recording", show, response=_STATE),
    Op("POST", "/recording", start, response=_STATE, ok=201),
    Op("DELETE", "/recording", stop, ok=204),
    Op("GET", "/recording/calls", calls, response=whole(format=TEXT, truncated=FLAG, names=OBJECT, calls=Arr(OBJECT))),
)
