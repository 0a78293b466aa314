"""The numbers of sockets, cores and threads that a flavor and an image prefer for a guest, and their limits."""

from __future__ import annotations

from collections.abc import Mapping
from operator import gt
from typing import Any, Final

from kilonova.core.numa.guest_topology import TopologyInvalid, parse_number

LEVELS: Final = ("sockets", "cores", "threads")
_NO_LIMIT: Final = 65536

Counts = tuple[int, ...]
"""A number for each of LEVELS; 0 if it is not set."""


def get_constraints(extra_specs: Mapping[str, str], properties: Mapping[str, Any]) -> tuple[Counts, Counts]:
    """Return the preferred counts and the limits. Raises TopologyInvalid if the image exceeds a limit.

    An image may lower the flavor's limits. If it prefers any count, all preferences of the flavor are dropped, and so
    they are if one of them exceeds a limit.
    """
    by_flavor, by_image = _read(extra_specs, "hw:cpu_max_"), _read(properties, "hw_cpu_max_")
    allowed = tuple(count or _NO_LIMIT for count in by_flavor)
    _check_limits("hw_cpu_max_", by_image, allowed)
    limits = tuple(own or other for own, other in zip(by_image, allowed, strict=True))
    by_flavor, by_image = _read(extra_specs, "hw:cpu_"), _read(properties, "hw_cpu_")
    _check_limits("hw_cpu_", by_image, limits)
    return by_image if any(by_image) or any(map(gt, by_flavor, limits)) else by_flavor, limits


def _read(settings: Mapping[str, Any], prefix: str) -> Counts:
    return tuple(parse_number(settings.get(prefix + level), prefix + level) or 0 for level in LEVELS)


def _check_limits(prefix: str, counts: Counts, limits: Counts) -> None:
    for level, count, limit in zip(LEVELS, counts, limits, strict=True):
        if count > max(limit, 0):
            raise TopologyInvalid(why=f"The image's {prefix}{level} {count} is above the limit of {limit} {level}.")
