"""Finds the roots of provider trees."""

from __future__ import annotations

from collections.abc import Mapping


def find_roots(parents: Mapping[int, int | None]) -> dict[int, int]:
    """Map each provider id to the id of its tree's root, given each provider's parent. Cycles are left out."""
    root_ids: dict[int, int] = {}
    for start in parents:
        chain: list[int] = []
        current, seen = start, set()
        while current not in root_ids and current not in seen:
            seen.add(current)
            chain.append(current)
            parent = parents.get(current)
            if parent is None or parent not in parents:
                root_ids[current] = current
                break
            current = parent
        if current in root_ids:
            root_ids.update(dict.fromkeys(chain, root_ids[current]))
    return root_ids
