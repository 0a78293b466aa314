"""Formats the results of the Placement benchmark as a table: Kilonova, the peer, their ratio and the target."""

from __future__ import annotations

import re
from typing import Any

from benchmarks.cloud import Figures

TARGETS: tuple[tuple[str, str, str], ...] = (
    (r"flat 10000 ", r"candidates: simple, limit 1000", "≥ 250 times"),
    (r"flat 100000 ", r"candidates: .*limit 1000?$", "≤ 50 ms"),
    (r"nested ", r"candidates: (simple, limit 1000|disk.*isolate|2 VFs.*|same_subtree|group without.*)$", "≥ 40 times"),
    (r"wide ", r"candidates: 6 groups, limit 1000", "≤ 20 ms"),
    (r"sqlite", r"claims: 8 clients", "≥ 500 /s"),
    (r"postgresql|mariadb", r"claims: 8 clients", "≥ 20 times"),
    (r"", r"claims: until", "none oversold"),
    (r"flat 10000 ", r"inside: refresh", "with_usage ≤ 0.1 ms"),
)
"""Performance targets: a pattern for the case, a pattern for the measurement, and the target."""

_HEAD = ("figure", "kilonova", "peer", "times, wall", "times, CPU", "wanted")


def format_table(case: str, figures: dict[str, dict[str, Figures]]) -> str:
    """Format the results of one case as a Markdown table.

    Each cell has p50 / p99 in ms, [CPU ms, the database's part of it], the rate per second, and any errors.
    """
    rows = [_HEAD, ("---",) * len(_HEAD)]
    peer = figures["peer"]
    for name, own in figures["kilonova"].items():
        other = peer.get(name, {})
        rows.append((name, _format_cell(own), _format_cell(other), *_format_ratios(own, other), get_target(case, name)))
    for name, own in figures["inside"].items():
        name = f"inside: {name}"
        rows.append(
            (name, ", ".join(f"{key} {value}" for key, value in own.items()), "", "", "", get_target(case, name))
        )
    return "\n".join("| " + " | ".join(row) + " |" for row in rows)


def get_target(case: str, name: str) -> str:
    """Return the performance target of a measurement; an empty string if it has none."""
    return next(
        (
            goal
            for case_pattern, name_pattern, goal in TARGETS
            if re.search(case_pattern, case) and re.match(name_pattern, name)
        ),
        "",
    )


def _format_cell(figures: Figures) -> str:
    words: list[str] = []
    if "p50" in figures:
        database = f", {figures['database']}" if "database" in figures else ""
        words.append(f"{figures['p50']} / {figures['p99']} [{figures['cpu']}{database}]")
    words += [f"{value} {_UNITS.get(key, key)}" for key, value in figures.items() if key not in _ELSEWHERE]
    return ", ".join(words)


_ELSEWHERE = ("p50", "p99", "cpu", "n", "database", "foreign", "bytes")
_UNITS = {"per_s": "/s", "writes_per_s": "writes/s", "rss_mb": "MB", "kb_per_provider": "kB a provider"}


def _format_ratios(own: dict[str, Any], other: dict[str, Any]) -> tuple[str, str]:
    """Return how many times better Kilonova is than the peer: by rate, median or memory, and by CPU."""

    def ratio(large: float | None, small: float | None) -> str:
        return f"{large / small:.3g}" if large and small else ""

    wall = ratio(own.get("per_s"), other.get("per_s")) or ratio(other.get("p50"), own.get("p50"))
    return wall or ratio(other.get("rss_mb"), own.get("rss_mb")), ratio(other.get("cpu"), own.get("cpu"))
