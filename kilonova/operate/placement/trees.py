"""Finds the roots of provider trees."""

from __future__ import annotations

from collections.abc import Mapping


def roots(parents: Mapping[int, int | None]) -> dict[int, int]:
    """Return the topmost ancestor of each provider, from the parents by id. Providers in a cycle are left out."""
    found: dict[int, int] = {}
    for start in parents:
        chain: list[int] = []
        at, seen = start, set()
        while at not in found and at not in seen:
            seen.add(at)
            chain.append(at)
            above = parents.get(at)
            if above is None or above not in parents:
                found[at] = at
                break
            at = above
        if at in found:
            found.update(dict.fromkeys(chain, found[at]))
    return found
