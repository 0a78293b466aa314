"""The payloads of flavors and exceptions, which several kinds of notifications share."""

from __future__ import annotations

import traceback
from collections.abc import Sequence
from typing import Any, Protocol

import msgspec

from kilonova.bus.notifications import wrap_versioned
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError
from kilonova.core.scheduling.request_spec import FlavorSpec


class Fault(Protocol):
    """The error that a notification reports, such as the `Failure` of a workflow."""

    @property
    def step(self) -> str: ...
    @property
    def code(self) -> str: ...
    @property
    def text(self) -> str: ...
    @property
    def status(self) -> int: ...
    @property
    def details(self) -> str: ...


@dataclass(frozen=True, slots=True)
class ErrorFault:
    """A `Fault` outside a workflow. step: the function or step that failed. details: a traceback or an explanation."""

    step: str
    code: str
    text: str
    status: int = 500
    details: str = ""

    @classmethod
    def of(cls, error: KilonovaError) -> ErrorFault:
        """Describe an error that was raised."""
        *_, (frame, _) = traceback.walk_tb(error.__traceback__)
        return cls(frame.f_code.co_name, error.code, error.text, error.status)


def build_exception_payload(fault: Fault) -> dict[str, Any]:
    """Return an error as the versioned notification object `ExceptionPayload`."""
    fields = {
        "module_name": "kilonova",
        "function_name": fault.step,
        "exception": fault.code,
        "exception_message": fault.text,
        "traceback": fault.details or fault.text,
    }
    return wrap_versioned("ExceptionPayload", "1.1", fields)


def get_flavor_fields(flavor: FlavorSpec, projects: Sequence[str] | None = None) -> dict[str, Any]:
    """Return a flavor's fields for a notification. projects: those that may use it, if they are known."""
    fields = msgspec.structs.asdict(flavor)
    del fields["id"]
    return fields | {"vcpu_weight": 0, "projects": None if projects is None else list(projects)}


def build_flavor_payload(flavor: FlavorSpec, projects: Sequence[str] | None = None) -> dict[str, Any]:
    """Return a flavor as the versioned notification object `FlavorPayload`."""
    return wrap_versioned("FlavorPayload", "1.4", get_flavor_fields(flavor, projects))
