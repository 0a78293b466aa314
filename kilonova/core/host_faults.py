"""The faults for which a host gets no new servers although its agent sends heartbeats."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

UNREACHABLE: Final = "unreachable"
BLOCKED: Final = "blocked"
STORAGE: Final = "storage"
STARTING: Final = "starting"
AGENT: Final = "agent"
FULL: Final = "full"

DESCRIPTIONS: Final[Mapping[str, str]] = {
    UNREACHABLE: "The hypervisor does not answer.",
    BLOCKED: "The hypervisor does not list its guests; one of them may be stuck.",
    STORAGE: "The storage of the guests' disks does not answer.",
    STARTING: "The start of the agent waits for the hypervisor or its storage.",
    AGENT: "The agent waits for its driver or its state_path.",
    FULL: "The storage of the guests' disks is full.",
}
"""By fault. The keys are stored and transmitted, and the texts are stored as disabled reasons, so neither changes."""

_PREFIX: Final = "AUTO: "
DISABLED_REASONS: Final = tuple(_PREFIX + text for text in DESCRIPTIONS.values())
"""The reasons of services that are disabled only for a fault. Any other reason is an operator's."""


def describe(fault: str) -> str:
    """Return a sentence on a fault. One that this release does not know counts as an unreachable hypervisor."""
    return DESCRIPTIONS.get(fault, DESCRIPTIONS[UNREACHABLE])


def to_disabled_reason(fault: str) -> str:
    """Return the reason with which the compute service of a host with this fault is disabled."""
    return _PREFIX + describe(fault)
