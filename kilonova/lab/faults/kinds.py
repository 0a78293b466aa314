"""The table of fault kinds, from which API schemas, command options, web UI forms and docs are generated."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final, Literal

from kilonova.bus.calls import COMMANDS
from kilonova.core.data_classes import dataclass

SERVICES: Final = ("compute", "network", "volume", "image", "identity", "placement", "scheduler", "load-balancer")
CALLS: Final = {name: name.removeprefix("guest_") for name in COMMANDS}
"""The commands to agents, and the names by which faults select them."""
INTERFACE_CALL: Final = "interface"
"""Selects those `device` commands that attach or detach a network interface."""


@dataclass(frozen=True, slots=True)
class Parameter:
    """A parameter of a kind of injectable fault.

    bounds: the allowed range of a number, or of a string's length.
    absent: the text that stands for the value in a fault's description if the parameter is omitted.
    """

    name: str
    help: str
    type: Literal["string", "integer", "number"] = "string"
    required: bool = False
    default: Any = None
    choices: tuple[Any, ...] | None = None
    bounds: tuple[int, int] = (1, 255)
    absent: str = ""


@dataclass(frozen=True, slots=True, eq=False)
class FaultKind:
    """A kind of fault that can be injected, with its parameters.

    sentence: a format string that describes one fault from its parameters.
    """

    name: str
    summary: str
    sentence: str
    parameters: tuple[Parameter, ...]

    def get_defaults(self) -> dict[str, Any]:
        """Return the default values of the parameters that have a default, by name."""
        return {row.name: row.default for row in self.parameters if row.default is not None}

    def describe(self, values: Mapping[str, Any]) -> str:
        """Return the sentence that describes a fault with these parameter values."""
        return self.sentence.format_map({row.name: values.get(row.name, row.absent) for row in self.parameters})


_OPERATION = Parameter(
    "operation",
    'the API operation to affect, such as "POST /servers" or "POST /servers/{id}/action reboot"; otherwise all',
    absent="every operation",
)
_SERVICE = Parameter("service", "the service to affect; otherwise the first that has the operation", choices=SERVICES)
_STATUS = Parameter(
    "status",
    "the HTTP status of the error response",
    "integer",
    default=500,
    choices=(400, 401, 403, 404, 409, 413, 429, 500, 502, 503, 504),
)
_RETRY_AFTER = Parameter(
    "retry_after", "seconds in the header Retry-After of 429 and 503", "integer", default=1, bounds=(0, 3600)
)
_CALLERS = Parameter(
    "callers",
    "whose requests fail: those of clients, or those of the cloud's own services",
    default="clients",
    choices=("clients", "services"),
)
_TIMES = Parameter(
    "times", "how many times the fault happens; otherwise until it is removed", "integer", bounds=(1, 1_000_000)
)
_SECONDS = Parameter("seconds", "the delay in seconds", "number", default=5, bounds=(0, 3600))
_HOST = Parameter("host", "the name of the host to affect", required=True)
_ANY_HOST = Parameter("host", "the name of the host to affect; otherwise all hosts", absent="every host")
_ANY_CALL = Parameter(
    "call",
    "the driver call to affect; otherwise all",
    choices=(*CALLS.values(), INTERFACE_CALL),
    absent="every call",
)
_CALL = replace(_ANY_CALL, help="the driver call to affect", default="spawn")
_OUTCOME = Parameter(
    "outcome",
    "the kind of error; failed: another host may be tried; aborted: none is tried; unharmed: the guest is unchanged",
    default="failed",
    choices=("failed", "aborted", "unharmed"),
)
_FENCING = Parameter("fencing", "what the host's fence device does", default="works", choices=("works", "fails"))
_IMAGE = Parameter("image", "the name or id of the image to delay; otherwise all images", absent="every image")
_SERVER = Parameter("server", "the id or name of the server to hold, which need not exist yet", required=True)

API_ERROR: Final = FaultKind(
    "api-error",
    "An operation answers with an error and does nothing.",
    "The {service} API answers {operation} of {callers} with {status}.",
    (_OPERATION, _SERVICE, _STATUS, _TIMES, _RETRY_AFTER, _CALLERS),
)
API_DELAY: Final = FaultKind(
    "api-delay",
    "An operation does its work and answers late.",
    "The {service} API answers {operation} {seconds:g} s late.",
    (_OPERATION, _SERVICE, _SECONDS, _TIMES),
)
DRIVER_ERROR: Final = FaultKind(
    "driver-error",
    "The driver of a host fails.",
    "The driver of {host} fails at {call}.",
    (_ANY_HOST, _CALL, _OUTCOME, _TIMES),
)
DRIVER_DELAY: Final = FaultKind(
    "driver-delay",
    "The driver of a host is slow.",
    "The driver of {host} needs {seconds:g} s more for {call}.",
    (_ANY_HOST, _ANY_CALL, _SECONDS, _TIMES),
)
HOST_FULL: Final = FaultKind(
    "host-full", "A host has no room for more servers.", "The memory and disk of {host} are full.", (_ANY_HOST,)
)
AGENT_SILENT: Final = FaultKind(
    "agent-silent",
    "The agent of a host falls silent: its service is down, but the host responds to checks.",
    "The agent of {host} is silent.",
    (_HOST,),
)
HOST_UNREACHABLE: Final = FaultKind(
    "host-unreachable",
    "A host is down, and does not respond to checks either: it can be evacuated, or is fenced.",
    "Host {host} is unreachable, and its fence device {fencing}.",
    (_HOST, _FENCING),
)
HYPERVISOR_HUNG: Final = FaultKind(
    "hypervisor-hung",
    "The hypervisor of a host hangs: the host stays up, gets no new servers, and its commands wait.",
    "The hypervisor of {host} hangs, and its fence device {fencing}.",
    (_HOST, _FENCING),
)
SLOW_BUILD: Final = FaultKind(
    "slow-build", "New servers stay in BUILD for some time.", "Builds take {seconds:g} s.", (_SECONDS, _TIMES)
)
SLOW_IMAGE: Final = FaultKind(
    "slow-image",
    "Hosts need a long time to download an image.",
    "The download of {image} takes {seconds:g} s.",
    (_IMAGE, _SECONDS, _TIMES),
)
SERVER_HOLD: Final = FaultKind(
    "server-hold",
    "A server stays in BUILD, REBOOT or another task until the fault is removed.",
    "Server {server} is held before {call}.",
    (_SERVER, _ANY_CALL),
)

KINDS: Final = {
    kind.name: kind
    for kind in (
        API_ERROR, API_DELAY, DRIVER_ERROR, DRIVER_DELAY, HOST_FULL, AGENT_SILENT, HOST_UNREACHABLE, HYPERVISOR_HUNG,
        SLOW_BUILD, SLOW_IMAGE, SERVER_HOLD,
    )
}  # fmt: skip
