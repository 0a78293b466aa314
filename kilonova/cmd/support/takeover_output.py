"""Prints the progress and the report of an import from Nova or an export to it."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import asdict
from typing import TYPE_CHECKING

from kilonova.cmd.support import table_output
from kilonova.core.escaping import to_printable
from kilonova.core.humanize import format_count

if TYPE_CHECKING:
    from kilonova.takeover.problems import Obstacle, Report


def print_report(report: Report, form: str, conclusion: str) -> None:
    """Print what is copied and left out, the warnings, the obstacles, and a last sentence. form: table or json."""
    left_out = [(table, reason, count) for (table, reason), count in sorted(report.left_out.items()) if count]
    document = {
        "copied": report.copied,
        "written": report.written,
        "left_out": [{"table": table, "rows": count, "reason": reason} for table, reason, count in left_out],
        "warnings": report.warnings,
        "obstacles": [asdict(obstacle) for obstacle in report.obstacles],
        "conclusion": conclusion,
    }

    def print_text(_document: object) -> None:
        _print_section("Contents", (f"{kind}: {count}" for kind, count in sorted(report.copied.items())))
        _print_section(
            "Not copied", (f"{format_count(count, 'row')} of {table}: {reason}" for table, reason, count in left_out)
        )
        _print_section("Warnings", report.warnings)
        _print_section("Obstacles", map(_format_obstacle, report.obstacles))
        print(conclusion)

    table_output.show_document(document, form, print_text)


def _format_obstacle(obstacle: Obstacle) -> str:
    return f"{obstacle.subject}: {obstacle.problem} Remedy: {obstacle.remedy}".removesuffix(" Remedy: ")


def _print_section(title: str, lines: Iterable[str]) -> None:
    if texts := [f"  {to_printable(line)}" for line in lines]:
        print(f"{title}:", *texts, sep="\n")
