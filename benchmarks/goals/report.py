"""The table of `benchmarks.goals`: each figure, the figure that it is compared with, their ratio and its goal."""

from __future__ import annotations

import statistics
from collections.abc import Sequence
from dataclasses import dataclass

Round = dict[str, float]


@dataclass(frozen=True, slots=True)
class Comparison:
    """A row of the table. ratios: one for each round; above 1, they favour `ours`."""

    label: str
    ours: float
    other: float
    ratios: Sequence[float]
    goal: float


def compare(label: str, key: str, ours: Sequence[Round], other: Sequence[Round], goal: float) -> Comparison:
    """Compare one figure of rounds that ran in turns. Higher is better for a key that ends with `per_s`."""
    pairs = [(mine[key], theirs[key]) for mine, theirs in zip(ours, other, strict=True)]
    ratios = [mine / theirs if key.endswith("per_s") else theirs / mine for mine, theirs in pairs]
    mine, theirs = (statistics.median(values) for values in zip(*pairs, strict=True))
    return Comparison(label, mine, theirs, ratios, goal)


def format_table(title: str, ours: str, other: str, rows: Sequence[Comparison]) -> str:
    """Format comparisons as a Markdown table, with the median and the range of the ratios."""
    lines = [f"| {title} | {ours} | {other} | Ratio | Range | Goal |", "|---|---|---|---|---|---|"]
    for row in rows:
        ratio = statistics.median(row.ratios)
        spread = f"{_format(min(row.ratios))}–{_format(max(row.ratios))}" if len(row.ratios) > 1 else ""
        goal = f"{row.goal:g}, {'met' if ratio >= row.goal else 'missed'}"
        lines.append(
            f"| {row.label} | {_format(row.ours)} | {_format(row.other)} | {_format(ratio)} | {spread} | {goal} |"
        )
    return "\n".join(lines)


def _format(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"
