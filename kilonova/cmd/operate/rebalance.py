"""`kilonova rebalance --spread | --pack`: migrates servers to even the loads of hosts, or to empty hosts.

Conductors do the work, so it continues if this command exits. The exit code is 1 if a planned move is not made.
"""

from __future__ import annotations

import argparse
import sys
from functools import partial
from typing import Final
from urllib.parse import urlencode

from kilonova.cmd.support import api_clients, batch_progress, table_output
from kilonova.cmd.support.batch_progress import Document
from kilonova.core.errors import Invalid
from kilonova.core.humanize import format_count

_GOALS: Final = {
    "spread": "even the loads of the hosts",
    "pack": "empty as many hosts as possible",
}
_CONTROLS: Final = {
    "status": "show the latest rebalancing",
    "pause": "start no more moves until `resume`; running moves finish",
    "resume": "continue a paused rebalancing",
    "cancel": "end the rebalancing after the running moves have finished",
}
_FIELDS: Final = ("aggregate", "availability_zone", "max_moves", "threshold")
_TITLE: Final = "rebalancing"


class OptionsConflict(Invalid):
    """An option of `kilonova rebalance` has no meaning together with another one."""

    code, message = "rebalance_options_conflict", "--{option} cannot be used with {other}."


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of `kilonova rebalance` to its argument parser."""
    choice = parser.add_mutually_exclusive_group(required=True)
    text = ", ".join(f"`{name}` ({text})" for name, text in _CONTROLS.items())
    choice.add_argument("control", nargs="?", choices=_CONTROLS, metavar="COMMAND", help=text)
    for name, text in (_GOALS | {name: f"the same as the command `{name}`" for name in _CONTROLS}).items():
        choice.add_argument(f"--{name}", dest="do", action="store_const", const=name, help=text)
    add = partial(parser.add_argument, default=None)
    add("--plan", action="store_true", help="show the moves and the servers that cannot move, and move nothing")
    add("--aggregate", metavar="NAME", help="use only the hosts of this aggregate")
    add("--availability-zone", "--az", metavar="ZONE", help="use only the hosts of this availability zone")
    add("--max-moves", type=int, metavar="N", help="maximum number of moves (default: [rebalance] max_moves)")
    add(
        "--threshold",
        type=int,
        metavar="POINTS",
        help="with --spread, move nothing between hosts whose loads differ by at most this many percentage points"
        " (default: [rebalance] spread_threshold)",
    )
    add("--parallel", type=int, metavar="N", help="simultaneous moves in each cell (default: [rebalance] parallel)")
    add("--wait", action=argparse.BooleanOptionalAction, help="show progress until the rebalancing ends")
    api_clients.add_options(parser)


def run(arguments: argparse.Namespace) -> int:
    """Plan, start, control or show a rebalancing."""
    arguments.do = arguments.do or arguments.control
    _check_options(arguments)
    call = partial(api_clients.call_plainly, api_clients.create_scheduler_client(arguments))
    given = {name: value for name in (*_FIELDS, "parallel") if (value := getattr(arguments, name)) is not None}
    if arguments.plan:
        plan = call("GET", f"/rebalance-plan?{urlencode({'goal': arguments.do, **given})}")["plan"]
        table_output.show_document(plan, arguments.format, _print_plan)
        return 0
    if arguments.do == "status":
        latest = call("GET", "/rebalance")["rebalance"]
    else:
        method, body = (
            ("POST", {"goal": arguments.do, **given}) if arguments.do in _GOALS else ("PUT", {"order": arguments.do})
        )
        latest = call(method, "/rebalance", {"rebalance": body})["rebalance"]
    try:
        if arguments.do not in ("status", "pause") if arguments.wait is None else arguments.wait:
            latest = batch_progress.follow(_TITLE, latest, lambda: call("GET", "/rebalance")["rebalance"])
    except KeyboardInterrupt:
        print("\nThe rebalancing continues in the background. To stop it: kilonova rebalance cancel", file=sys.stderr)
        return 130
    table_output.show_document(latest, arguments.format, _print_rebalancing)
    return int(arguments.do not in ("pause", "cancel") and batch_progress.is_incomplete(latest))


def _check_options(arguments: argparse.Namespace) -> None:
    """Raise OptionsConflict for an option that would have no effect."""
    unused: tuple[str, ...] = ()
    other = arguments.control or f"--{arguments.do}"
    if arguments.do in _CONTROLS:
        unused = (*_FIELDS, "plan", "parallel", *(("wait",) if arguments.do == "pause" else ()))
    elif arguments.plan:
        unused, other = ("parallel", "wait"), "--plan"
    for name in unused:
        if getattr(arguments, name) is not None:
            raise OptionsConflict(option=name.replace("_", "-"), other=other)


def _print_plan(plan: Document) -> None:
    if plan["servers"]:
        batch_progress.show_members(plan["servers"], ("Server", "Name", "Way", "Source", "Destination", "Reason"))
    moves = sum(member["status"] == "waiting" for member in plan["servers"])
    print(f"The plan has {format_count(moves, 'move') if moves else 'no moves'}.", end="")
    print(
        f" {format_count(len(plan['servers']) - moves, 'server')} cannot move." if len(plan["servers"]) > moves else ""
    )
    for when in ("before", "after") if plan["hosts"] and moves else ():
        loads = [host[when] for host in plan["hosts"]]
        print(
            f"{when.capitalize()}: loads from {min(loads):.0%} to {max(loads):.0%},"
            f" {loads.count(0)} of {format_count(len(loads), 'host')} empty."
        )
    if plan["limited"]:
        print(f"The limit of {format_count(plan['max_moves'], 'move')} ends the plan early. --max-moves raises it.")
    for cell in plan["unreachable_cells"]:
        print(f"Cell {cell} cannot be read, and is left out.")


def _print_rebalancing(latest: Document) -> None:
    if latest["servers"]:
        columns = ("Server", "Name", "Status", "Way", "Source", "Destination", "Reason")
        batch_progress.show_members(latest["servers"], columns)
    print(batch_progress.format_summary(_TITLE, latest) + ("" if latest["servers"] else " It found no server to move."))
