"""Small queries to Placement that find the part of a failed query which no provider satisfies."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final
from urllib.parse import urlencode

import os_resource_classes
import os_traits

from kilonova.scheduler.candidates import VERSION
from kilonova.scheduler.claim import PlacementClient

_MAX_PROBES: Final = 8
_STANDARD: Final = frozenset((*os_resource_classes.STANDARDS, *os_traits.get_traits()))
_ANY_HOST: Final = "MEMORY_MB:1"


def find_unknown_name(client: PlacementClient, classes: Iterable[str], traits: Iterable[str]) -> str | None:
    """Return a resource class or trait for which Placement rejects a query, as in `the trait CUSTOM_A`, or None."""
    probes = [(f"the resource class {name}", {"resources": f"{name}:1"}) for name in classes if name not in _STANDARD]
    probes += [
        (f"the trait {name}", {"resources": _ANY_HOST, "required": name}) for name in traits if name not in _STANDARD
    ]
    if not probes or _count(client, {"resources": _ANY_HOST}) is None:  # or it rejects every query
        return None
    return next((text for text, query in probes[:_MAX_PROBES] if _count(client, query) is None), None)


def find_exhausted_class(client: PlacementClient, amounts: Mapping[str, int]) -> tuple[str, int] | None:
    """Return a resource class and the amount of it that no provider has free, or None."""
    for name, amount in sorted(amounts.items())[:_MAX_PROBES]:
        if _count(client, {"resources": f"{name}:{amount}"}) == 0:
            return name, amount
    return None


def _count(client: PlacementClient, query: dict[str, str]) -> int | None:
    """Return 1 if the query has candidates, 0 if it has none, and None if Placement rejects it."""
    response = client.get_allocation_candidates(urlencode(query | {"limit": "1"}), VERSION)
    return None if response is None else len(response.allocation_requests)
