"""Release numbers of Kilonova, and the releases of agents with which this control plane works."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final

OLDEST_AGENT_RELEASE: Final = "0.2.0"
"""The oldest release whose agents are supported. `tools.interfaces.agents` keeps it two releases behind, at least."""

_FIRST_RELEASE: Final = "0.1.0"


def parse(release: str) -> tuple[int, ...]:
    """Return the numbers of a release, in a form that sorts from old to new."""
    return tuple(int(number) for number in re.findall(r"\d+", release)[:3])


def get_agent_release(stats: Mapping[str, Any]) -> str | None:
    """Return the release of the agent that has reported a compute node's `stats`; None if no agent has."""
    release: str | None = stats.get("kilonova_release") or (_FIRST_RELEASE if stats else None)
    return release


def is_older(release: str | None, other: str) -> bool:
    """Return whether an agent's release is known to precede another release."""
    return release is not None and parse(release) < parse(other)
