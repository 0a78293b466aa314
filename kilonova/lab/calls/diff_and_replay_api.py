"""Handlers that compare or replay a saved recording of API calls, as `kilonova calls diff|replay` does.

The web UI uses them, at `/lab/recording/diff` and `/lab/recording/replay`. The request body is the recording. It is
read as a stream, because it may be far larger than other bodies.
"""

from __future__ import annotations

from typing import Any, Final

import msgspec

from kilonova.core.concurrency import run_token
from kilonova.core.errors import Invalid
from kilonova.http.operation import Op
from kilonova.http.response_types import TEXTS, whole
from kilonova.lab.calls import recording_diff
from kilonova.lab.calls.recorder import MAX_BYTES
from kilonova.lab.calls.recording import Recording
from kilonova.lab.calls.replay import ReplayLoginFailed
from kilonova.lab.lab_context import LabRequest


class RecordingInvalid(Invalid):
    code, message = "not_a_recording", "This is not a recording of API calls of at most {megabytes} MB: {reason}."


def diff(req: LabRequest) -> dict[str, Any]:
    """Compare the API calls saved in the request body with the calls that this cloud has recorded."""
    saved, present = _read_recording(req), msgspec.json.decode(req.api.recorder.to_json(), type=Recording)
    return {"differences": list(recording_diff.diff(saved, present))}


def replay(req: LabRequest) -> dict[str, Any]:
    """Replay the recorded API calls in the request body, stopping at the first response that differs."""
    saved = _read_recording(req)
    with run_token.release():  # other threads of this process serve the calls
        running = req.api.new_replay(saved)
        for step in recording_diff.build_steps(saved.calls):
            if lines := running.run(step):
                return {"differences": [f"~ {step}", *(f"    {line}" for line in lines)]}
    return {"differences": []}


def _read_recording(req: LabRequest) -> Recording:
    try:
        return msgspec.json.decode(req.stream.read(MAX_BYTES), type=Recording)
    except (msgspec.DecodeError, ValueError, RecursionError) as error:
        raise RecordingInvalid(megabytes=MAX_BYTES >> 20, reason=str(error)) from error


_DIFFERENCES: Final = whole(differences=TEXTS)

OPS: Final = (
    Op("POST", "/recording/diff", diff, stream=True, response=_DIFFERENCES),
    Op("POST", "/recording/replay", replay, stream=True, response=_DIFFERENCES, errors=(503,),
       faults={ReplayLoginFailed: 409}),  # 401 would mean the caller's own token
)  # fmt: skip
