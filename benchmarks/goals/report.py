"""The rounds and tables of `benchmarks.goals`: each figure, the one that it is compared with, their ratio and goal."""

from __future__ import annotations

import statistics
import sys
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass

Round = dict[str, float]


@dataclass(frozen=True, slots=True)
class Comparison:
    """A row of a table. ratios: one for each round. is_ceiling: the goal is the highest ratio, and not the lowest."""

    label: str
    ours: float
    other: float
    ratios: Sequence[float]
    goal: float | None
    is_ceiling: bool = False


def run_in_turns(rounds: int, *measurements: Callable[[], Round]) -> list[list[Round]]:
    """Run the measurements one after the other, `rounds` times, and return the results of each."""
    results = [[measurement() for measurement in measurements] for _ in range(rounds)]
    return [list(own) for own in zip(*results, strict=True)]


def compare(
    label: str, key: str, ours: Sequence[Round], other: Sequence[Round], goal: float | None = None
) -> Comparison:
    """Compare one figure of rounds that ran in turns. A ratio above 1 favours `ours`.

    Higher is better for a key that ends with `per_s`, and lower for all others.
    """
    ratios = _divide(key, ours, other) if key.endswith("per_s") else _divide(key, other, ours)
    return Comparison(label, _get_median(key, ours), _get_median(key, other), ratios, goal)


def compare_cost(label: str, key: str, ours: Sequence[Round], least: Sequence[Round], ceiling: float) -> Comparison:
    """Compare a cost with the part of it that cannot be avoided. The ratio is a multiple of that part."""
    ratios = _divide(key, ours, least)
    return Comparison(label, _get_median(key, ours), _get_median(key, least), ratios, ceiling, is_ceiling=True)


def _divide(key: str, dividends: Sequence[Round], divisors: Sequence[Round]) -> list[float]:
    return [dividend[key] / divisor[key] for dividend, divisor in zip(dividends, divisors, strict=True)]


def _get_median(key: str, rounds: Sequence[Round]) -> float:
    return statistics.median(figures[key] for figures in rounds)


def format_table(title: str, ours: str, other: str, rows: Sequence[Comparison]) -> str:
    """Format comparisons as a Markdown table, with the median and the range of the ratios."""
    return _format_markdown((title, ours, other, "Ratio", "Range", "Goal"), map(_format_comparison, rows))


def _format_comparison(row: Comparison) -> list[str]:
    ratio = statistics.median(row.ratios)
    spread = f"{_format(min(row.ratios))}–{_format(max(row.ratios))}" if len(row.ratios) > 1 else ""
    goal = ""
    if row.goal is not None:
        is_met = ratio <= row.goal if row.is_ceiling else ratio >= row.goal
        goal = f"{'at most ' if row.is_ceiling else ''}{row.goal:g}, {'met' if is_met else 'missed'}"
    return [row.label, _format(row.ours), _format(row.other), _format(ratio), spread, goal]


def format_figures(title: str, rows: Mapping[str, str], columns: Mapping[str, tuple[Sequence[Round], str]]) -> str:
    """Format medians as a Markdown table, without ratios.

    rows: the label for the start of each key.
    columns: the rounds and the end of the key, by heading.
    """
    lines = [
        [label, *(_format(_get_median(start + end, rounds)) for rounds, end in columns.values())]
        for start, label in rows.items()
    ]
    return _format_markdown((title, *columns), lines)


def _format_markdown(headings: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = [f"| {' | '.join(row)} |" for row in (headings, *rows)]
    return "\n".join([lines[0], "|---" * len(headings) + "|", *lines[1:]])


def _format(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def log(text: str) -> None:
    """Print a line about the progress to standard error."""
    print(time.strftime("%T"), text, file=sys.stderr, flush=True)
