"""The context that handlers of the lab API receive as `req.api`."""

from __future__ import annotations

from collections.abc import Callable

from kilonova.core.data_classes import dataclass
from kilonova.http.operation import Request
from kilonova.lab.calls.recorder import Recorder
from kilonova.lab.calls.recording import Recording
from kilonova.lab.calls.replay import Replay
from kilonova.lab.faults.injector import FaultInjector
from kilonova.lab.reset_and_snapshot_protocols import CloudControls


@dataclass(frozen=True, slots=True)
class LabContext:
    """The components of one cloud that lab API handlers use."""

    faults: FaultInjector
    recorder: Recorder
    controls: CloudControls
    new_replay: Callable[[Recording], Replay]


LabRequest = Request[LabContext, object]
