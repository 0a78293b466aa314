"""The context that handlers of the laboratory's API get as `req.api`."""

from __future__ import annotations

from dataclasses import dataclass

from kilonova.http.op import Request
from kilonova.lab.calls.recorder import Recorder
from kilonova.lab.controls import Controls
from kilonova.lab.faults.injector import FaultInjector


@dataclass(frozen=True, slots=True)
class LabContext:
    """The parts of one cloud that the laboratory acts on."""

    faults: FaultInjector
    recorder: Recorder
    controls: Controls


LabRequest = Request[LabContext, object]
