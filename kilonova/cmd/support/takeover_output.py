"""Prints the progress and the report of an import from Nova or an export to it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import asdict
from typing import TYPE_CHECKING, Final

from kilonova.cmd.support import table_output
from kilonova.core.escaping import to_printable
from kilonova.core.humanize import format_count

if TYPE_CHECKING:
    from kilonova.takeover.problems import Obstacle, Repair, Report

_EXAMPLES: Final = 3
_MAX_WARNINGS: Final = 20


def print_report(
    report: Report, form: str, conclusion: str, repairs_title: str = "Repaired", step: tuple[str, str] | None = None
) -> None:
    """Print what is copied, left out and repaired, the warnings, the obstacles, and a last sentence.

    form: `table` groups similar lines and shows the first of each group; `json` has all.
    step: what to do next, and its command.
    """
    left_out = [(table, reason, count) for (table, reason), count in sorted(report.left_out.items()) if count]
    document = {
        "copied": report.copied,
        "written": report.written,
        "left_out": [{"table": table, "rows": count, "reason": reason} for table, reason, count in left_out],
        "repairs": [{"subject": row.subject, "what": row.what, "detail": row.detail} for row in report.repairs],
        "warnings": report.warnings,
        "obstacles": [asdict(obstacle) for obstacle in report.obstacles],
        "unchecked_hosts": report.unchecked_hosts,
        "conclusion": conclusion,
    }

    def print_text(_document: object) -> None:
        _print_section("Contents", (f"{kind}: {count}" for kind, count in sorted(report.copied.items())))
        _print_section(
            "Not copied", (f"{format_count(count, 'row')} of {table}: {reason}" for table, reason, count in left_out)
        )
        _print_section(repairs_title, _format_repairs(report.repairs))
        _print_section("Warnings", _shorten(report.warnings, _MAX_WARNINGS))
        _print_section("Obstacles", _format_obstacles([row for row in report.obstacles if not row.dispensable]))
        _print_section(
            "Damaged, and needed by no server", _format_obstacles([row for row in report.obstacles if row.dispensable])
        )
        print(to_printable(conclusion))
        if step:
            print_step(*step)

    table_output.show_document(document, form, print_text)


def print_step(text: str, command: str) -> None:
    """Print the next step of a takeover, with its command on a line of its own."""
    print(f"Next: {to_printable(text)}", *([f"  {to_printable(command)}"] if command else []), sep="\n")


def _shorten(lines: Sequence[str], limit: int) -> list[str]:
    return [*lines[:limit], f"… and {len(lines) - limit} more; -f json has all."] if lines[limit + 1 :] else list(lines)


def _format_repairs(repairs: Iterable[Repair]) -> Iterator[str]:
    groups: dict[str, list[str]] = {}
    for row in repairs:
        groups.setdefault(row.what, []).append(f"{row.subject}: {row.detail}".removesuffix(": "))
    for what, lines in groups.items():
        yield f"{what} ({len(lines)})"
        yield from (f"  {line}" for line in _shorten(lines, _EXAMPLES))


def _format_obstacles(obstacles: Iterable[Obstacle]) -> Iterator[str]:
    groups: dict[str, list[str]] = {}
    for row in obstacles:
        groups.setdefault(row.remedy, []).append(f"{row.subject}: {row.problem}")
    for remedy, lines in groups.items():
        if not remedy:  # each problem has its own
            yield from _shorten(lines, _MAX_WARNINGS)
        elif len(lines) == 1:
            yield f"{lines[0]} Remedy: {remedy}"
        else:
            yield f"{len(lines)} with the same remedy: {remedy}"
            yield from (f"  {line}" for line in _shorten(lines, _EXAMPLES))


def _print_section(title: str, lines: Iterable[str]) -> None:
    if texts := [f"  {to_printable(line)}" for line in lines]:
        print(f"{title}:", *texts, sep="\n")
