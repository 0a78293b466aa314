"""Groups a filter's host rejections (verdicts) by reason, and merges the numbers of each group into ranges.

For example, 112 rejections become "112 hosts: it has 50 to 63 servers, the limit is 50".
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from datetime import datetime
from typing import Any

from kilonova.core.scheduling.decision import Reason
from kilonova.scheduler.verdict import Verdict

MAX_GROUPS = 20
_MAX_WORDS = 3  # distinct texts that a sentence lists
MAX_SENTENCE_LENGTH = 300
"""Maximum characters of one sentence, which may contain text of users and operators."""
_PLAIN_TYPES = frozenset({int, str, datetime, type(None)})
"""Types whose values can be deduplicated before they are formatted: equal values have equal text."""


def group_verdicts(verdicts: Iterable[Verdict]) -> tuple[Reason, ...]:
    """Group a filter's host rejections by reason, largest group first. Groups beyond `MAX_GROUPS` are merged."""
    numbers: dict[str, list[tuple[Any, ...]]] = {}
    for verdict in verdicts:
        numbers.setdefault(verdict.reason, []).append(verdict.numbers)
    groups = sorted(numbers.items(), key=lambda entry: -len(entry[1]))
    reasons = [Reason(len(rows), format_sentence(template, rows)) for template, rows in groups[:MAX_GROUPS]]
    if rest := sum(len(rows) for _, rows in groups[MAX_GROUPS:]):
        reasons.append(Reason(rest, "other reasons"))
    return tuple(reasons)


def format_sentence(template: str, rows: Sequence[tuple[Any, ...]]) -> str:
    """Format one rejection reason for several hosts, given a tuple of template values per host in `rows`.

    Equal values appear once, differing numbers as a range, and differing texts as a list.
    """
    shown = [_format_values(column) for column in zip(*rows, strict=False)]
    return truncate((template or "it does not pass").format(*shown))


def truncate(text: str, longest: int = MAX_SENTENCE_LENGTH) -> str:
    """Return the text, cut to `longest` characters."""
    return text if len(text) <= longest else f"{text[: longest - 1]}…"


def find_nearest_miss(rejected: Sequence[tuple[str, Verdict]]) -> tuple[str, str] | None:
    """Return the rejected host that came closest to passing, with its reason; None if no host was rejected.

    A rejection reason may hold two numbers, such as the free and the requested memory. The closest host has the
    smallest relative difference between them. If no reason has two numbers, the first host is returned.
    """
    if not rejected:
        return None
    host, verdict = min(rejected, key=lambda row: _compute_distance(row[1].numbers))
    return host, truncate(str(verdict))


def _compute_distance(numbers: tuple[Any, ...]) -> float:
    values = [value for value in numbers if _is_number(value)]
    if len(values) != 2:
        return float("inf")
    return float(abs(values[0] - values[1])) / (max(abs(values[0]), abs(values[1])) or 1)


def _is_number(value: object) -> bool:
    return isinstance(value, (int, float)) and not isinstance(value, bool)


def _format_values(column: Sequence[Any]) -> str:
    if set(map(type, column)) <= _PLAIN_TYPES:
        column = list(dict.fromkeys(column))  # thousands of hosts have few distinct values: format only those
    distinct = list(dict.fromkeys(value if _is_number(value) else str(value) for value in column))
    if len(distinct) == 1:
        return str(distinct[0])
    if all(map(_is_number, distinct)):
        return f"{min(distinct)} to {max(distinct)}"
    more = len(distinct) - _MAX_WORDS
    return ", ".join(map(str, distinct[:_MAX_WORDS])) + (f" and {more} more" if more > 0 else "")
