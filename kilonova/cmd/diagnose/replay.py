"""`kilonova replay FILE`: schedules recorded requests twice, offline, and compares the results.

The first run uses the scheduler's configuration as it is. The second run adds the changes given with --set and --ratio.
The comparison shows which requests found no host, and how full the hosts are.
"""

from __future__ import annotations

import argparse
from dataclasses import fields, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from kilonova.cmd.support import api_clients, table_output
from kilonova.core.errors import Invalid
from kilonova.core.humanize import format_count

if TYPE_CHECKING:
    from kilonova.operate.scheduler_replay import ReplayResult
    from kilonova.scheduler.settings import SchedulerSettings

_RATIOS: Final = ("cpu", "ram", "disk")
_LABELS: Final = {
    "placed": "servers placed",
    "failed": "servers without a host",
    "hosts_used": "hosts in use",
    "packing": "packing (fill of the hosts in use)",
    "spread": "spread (standard deviation of the fill)",
    "fullest": "fill of the fullest host",
}


class OptionUnusable(Invalid):
    code, message = "option_unusable", "--set {option} cannot be used: {reason}."


class RatioUnusable(Invalid):
    code, message = (
        "ratio_unusable",
        "--ratio {ratio} cannot be used: expected cpu, ram or disk with a positive number, as in cpu=8.",
    )


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of `kilonova replay` to its argument parser."""
    add = parser.add_argument
    add("file", metavar="FILE", type=Path, help="a file written by `kilonova record`")
    text = "configuration file for both replay runs; repeatable (default: built-in settings)"
    add("--config-file", metavar="FILE", type=Path, action="append", default=[], help=text)
    text = "scheduler option for the second run, such as enabled_filters=A,B or ram_weight_multiplier=-1; repeatable"
    add("--set", metavar="OPTION=VALUE", action="append", default=[], dest="changes", help=text)
    text = "allocation ratio of all hosts, for the second run; repeatable"
    add("--ratio", metavar="cpu|ram|disk=NUMBER", action="append", default=[], help=text)
    add("--empty", action="store_true", help="replay on empty hosts, ignoring their recorded usage")
    add("--seed", type=int, default=0, metavar="N", help="seed for random choices (default %(default)s)")
    table_output.add_format_option(parser)


def run(arguments: argparse.Namespace) -> int:
    """Schedule the recorded requests without and with the changed options, and print both results."""
    from kilonova.compute import scheduling_recording
    from kilonova.conf.load import load
    from kilonova.operate import scheduler_replay
    from kilonova.scheduler import settings

    recorded = scheduling_recording.read(api_clients.read_json(arguments.file))
    base = settings.from_conf(load(arguments.config_file, warn=False))
    baseline = scheduler_replay.ReplayOptions(base, empty=arguments.empty, seed=arguments.seed)
    variant = replace(
        baseline, settings=_apply_overrides(base, arguments.changes), ratios=_parse_ratios(arguments.ratio)
    )
    before, after = scheduler_replay.replay(recorded, baseline), scheduler_replay.replay(recorded, variant)
    moved = scheduler_replay.count_moved(before, after)

    def print_text(_document: object) -> None:
        _print_comparison(before, after, moved)
        if not (arguments.changes or arguments.ratio):
            print("Both runs had the same settings. Change the second with --set or --ratio.")

    document = {"before": _to_document(before), "after": _to_document(after), "moved": moved}
    table_output.show_document(document, arguments.format, print_text)
    return 0


def _apply_overrides(base: SchedulerSettings, changes: list[str]) -> SchedulerSettings:
    """Return the settings with the --set overrides applied, each converted to its option's type.

    Raises OptionUnusable for an unknown option or a value of the wrong type.
    """
    option_names = {field.name for field in fields(base)}
    overrides: dict[str, Any] = {}
    for change in changes:
        name, separator, text = change.partition("=")
        if not separator or name not in option_names:
            raise OptionUnusable(option=change, reason="expected OPTION=VALUE with a scheduler option")
        try:
            overrides[name] = _parse_value(text, getattr(base, name))
        except ValueError:
            kind = type(getattr(base, name)).__name__
            raise OptionUnusable(option=change, reason=f"the value must be of type {kind}") from None
    return replace(base, **overrides)


def _parse_value(text: str, example: object) -> Any:
    if isinstance(example, bool):
        if text.lower() not in ("true", "false"):
            raise ValueError
        return text.lower() == "true"
    if isinstance(example, (int, float)):
        return type(example)(text)
    if isinstance(example, tuple):
        return tuple(part.strip() for part in text.split(",") if part.strip())
    return text


def _parse_ratios(specs: list[str]) -> dict[str, float]:
    ratios: dict[str, float] = {}
    for text in specs:
        name, _, number = text.partition("=")
        try:
            ratios[name] = float(number)
        except ValueError:
            raise RatioUnusable(ratio=text) from None
        if name not in _RATIOS or not 0 < ratios[name] < float("inf"):
            raise RatioUnusable(ratio=text)
    return ratios


def _print_comparison(before: ReplayResult, after: ReplayResult, moved: int) -> None:
    from kilonova.cmd.support import render

    if _to_document(before) == _to_document(after):
        result = f"both runs placed {before.placed:,} of {format_count(before.servers, 'server')}"
        if moved:
            render.print_paragraph(f"No difference in the totals: {result}, but {moved:,} on another host.")
        else:
            render.print_paragraph(f"No difference: {result}, each on the same host.")
        return
    rows = [
        (_LABELS.get(name, name), _format_number(value), _format_number(_to_document(after)[name]))
        for name, value in _to_document(before).items()
        if name != "failures"
    ]
    for culprit in sorted({*before.failures, *after.failures}):
        rows.append((f"no host: {culprit}", str(before.failures[culprit]), str(after.failures[culprit])))
    render.print_comparison(("", "As configured", "Changed"), [row for row in rows if row[1] != row[2]])
    print(f"{moved:,} of {format_count(before.servers, 'server')} went to another host.")


def _to_document(result: ReplayResult) -> dict[str, Any]:
    return {
        "servers": result.servers,
        "placed": result.placed,
        "failed": result.servers - result.placed,
        "hosts": result.hosts,
        "hosts_used": result.hosts_used,
        "packing": round(result.packing, 4),
        "spread": round(result.spread, 4),
        "fullest": round(result.fullest, 4),
        "failures": dict(result.failures),
    }


def _format_number(value: int | float) -> str:
    return f"{value:.1%}" if isinstance(value, float) else str(value)
