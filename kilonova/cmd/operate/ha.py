"""`kilonova ha`: enables the fencing of failed hosts, and shows and controls the recovery of their servers.

The exit code is 1 if a recovery needs an operator, or if a plan leaves a protected server behind. It is 2 if no plan
could be made.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final

from kilonova.cmd.support import api_clients, table_output
from kilonova.core import clock
from kilonova.core.errors import Invalid, KilonovaError
from kilonova.core.escaping import to_printable, to_url_segment

_MODE_COMMANDS: Final = {
    "enable": "fence a host, or those of an aggregate, when it fails, and recover its servers",
    "disable": "switch high availability off for a host or an aggregate",
    "unset": "delete the mode of a host or an aggregate, so that other aggregates decide",
}
_CLOUD_COMMANDS: Final = {
    "pause": "fence no host until `resume`; fenced hosts are still evacuated",
    "resume": "end the pause",
}
_HOST_COMMANDS: Final = {
    "status": "show a host's latest recovery; without a host, list the modes and recoveries",
    "plan": "show where a host's servers would be recovered, and change nothing",
    "fence": "power off a host whose hypervisor or storage hangs, with all its guests, and recover its servers",
    "confirm-off": "confirm that a silent host is powered off, and recover its servers",
    "retry": "repeat a recovery that has left servers behind, or was cancelled",
    "cancel": "end a recovery after the running evacuations have finished, or its wait for room",
}
_POLL_S: Final = 0.5

Document = dict[str, Any]
Call = Callable[..., Document]


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the subcommands of `kilonova ha` to its argument parser."""
    commands = parser.add_subparsers(dest="do", metavar="COMMAND", required=True)
    for name, text in (_MODE_COMMANDS | _CLOUD_COMMANDS | _HOST_COMMANDS).items():
        child = commands.add_parser(name, help=text, description=f"{text[0].upper()}{text[1:]}.")
        child.set_defaults(host=None, wait=name in ("fence", "confirm-off", "retry", "cancel"))
        if name in _MODE_COMMANDS:
            target = child.add_mutually_exclusive_group(required=True)
            target.add_argument("host", metavar="HOST", nargs="?", help="the host's name")
            target.add_argument("--aggregate", metavar="NAME", help="the aggregate's name")
        if name in _HOST_COMMANDS:
            child.add_argument(
                "host",
                type=api_clients.parse_name,
                metavar="HOST",
                nargs="?" if name == "status" else None,
                help="the host's name",
            )
        if name in _HOST_COMMANDS and name != "plan":
            child.add_argument(
                "--wait",
                action=argparse.BooleanOptionalAction,
                help="show progress until the recovery ends or needs an operator",
            )
        if name == "enable":
            child.add_argument("--report-only", action="store_true", help="report failures, and fence nothing")
            child.add_argument(
                "--shared-storage",
                action="store_true",
                help="other hosts reach the guests' files, as on NFS; Ceph needs no option",
            )
        api_clients.add_options(child)


def run(arguments: argparse.Namespace) -> int:
    """Change a mode or give an order, and print the result."""
    if arguments.do == "plan":
        return _show_plan(arguments)
    call = partial(api_clients.call_plainly, api_clients.create_scheduler_client(arguments))
    if arguments.do in _MODE_COMMANDS:
        _show_overview(call("PUT", "/ha/modes", {"mode": _build_mode(arguments)})["ha"], arguments.format)
        return 0
    if arguments.do in _CLOUD_COMMANDS:
        _show_overview(call("PUT", "/ha", {"ha": {"paused": arguments.do == "pause"}})["ha"], arguments.format)
        return 0
    if arguments.host is None:
        if arguments.wait:
            raise Invalid("--wait needs a host.")
        return _show_overview(call("GET", "/ha")["ha"], arguments.format)
    path = f"/hosts/{to_url_segment(arguments.host)}/recovery"
    return _run_for_recovery(arguments, call, path)


def _show_plan(arguments: argparse.Namespace) -> int:
    path = f"/hosts/{to_url_segment(arguments.host)}/recovery-plan"
    try:
        members = api_clients.call_plainly(api_clients.create_scheduler_client(arguments), "GET", path)["servers"]
    except KilonovaError as error:
        print(f"kilonova: {to_printable(error.text, keep_lines=True)}", file=sys.stderr)
        return 2
    rows = [{"loses_protection": False} | member for member in members]  # an older API lacks it
    _show_table(rows, ("Server", "Name", "Priority", "Destination", "Loses protection", "Reason"), arguments.format)
    return int(any(member["status"] == "stays" and member["priority"] is not None for member in members))


def _expects_recovery(call: Call, host: str) -> bool:
    """Return whether a host has no recovery yet, and gets one if it fails."""
    overview = call("GET", "/ha")["ha"]
    is_watched = host in overview["hosts"] and overview["hosts"][host]["mode"] != "off"
    return is_watched and all(recovery["host"] != host for recovery in overview["recoveries"])


def _build_mode(arguments: argparse.Namespace) -> Document:
    scope, name = ("host", arguments.host) if arguments.aggregate is None else ("aggregate", arguments.aggregate)
    if arguments.do != "enable":
        return {"scope": scope, "name": name, "mode": "off" if arguments.do == "disable" else "default"}
    mode = "report" if arguments.report_only else "recover"
    return {"scope": scope, "name": name, "mode": mode, "shared_storage": arguments.shared_storage}


def _run_for_recovery(arguments: argparse.Namespace, call: Call, path: str) -> int:
    order = ("PUT", path, {"recovery": {"order": arguments.do}})
    request = {"status": ("GET", path), "fence": ("POST", path)}.get(arguments.do, order)
    try:
        if arguments.do == "status" and arguments.wait and _expects_recovery(call, arguments.host):
            print(f"Waiting for a recovery of {arguments.host} to begin.", file=sys.stderr)
            while _expects_recovery(call, arguments.host):
                clock.sleep(_POLL_S)
        recovery, last_summary = call(*request)["recovery"], ""
        while arguments.wait and recovery["status"] in ("suspected", "fencing", "evacuating"):
            if last_summary != _format_summary(recovery):
                print(last_summary := _format_summary(recovery), file=sys.stderr)
            clock.sleep(_POLL_S)
            recovery = call("GET", path)["recovery"]
    except KeyboardInterrupt:
        print("\nAny recovery continues in the background.", file=sys.stderr)
        return 130
    table_output.show_document(recovery, arguments.format, _print_recovery)
    return int(recovery["needs_operator"])


def _print_recovery(recovery: Document) -> None:
    _show_table(
        [event | {"user": event["user_id"]} for event in recovery["events"]], ("Time", "Status", "User", "Reason")
    )
    if recovery["servers"]:
        print()
        _show_table(recovery["servers"], ("Server", "Name", "Priority", "Status", "Destination", "Reason"))


def _format_summary(recovery: Document) -> str:
    ended = sum(member["status"] not in ("waiting", "moving") for member in recovery["servers"])
    numbers = f" ({ended} of {len(recovery['servers'])} servers)" if recovery["servers"] else ""
    return to_printable(f"The recovery of {recovery['host']} is {recovery['status']}{numbers}.")


def _show_table(rows: Sequence[Document], columns: tuple[str, ...], form: str = "table") -> None:
    table_output.show(columns, ([row[column.lower().replace(" ", "_")] for column in columns] for row in rows), form)


def _show_overview(overview: Document, form: str) -> int:
    table_output.show_document(overview, form, _print_overview)
    return int(bool(overview["unreachable_cells"]) or any(each["needs_operator"] for each in overview["recoveries"]))


def _print_overview(overview: Document) -> None:
    if overview["modes"]:
        _show_table(overview["modes"], ("Scope", "Name", "Mode", "Shared storage"))
    if overview["recoveries"]:
        print()
        _show_table(overview["recoveries"], ("Host", "Last heartbeat", "Status", "Current", "Reason"))
    if overview.get("lost_protection"):
        print("\nThese servers have moved to hosts that do not protect them:")
        _show_table(overview["lost_protection"], ("Server", "Name", "Host", "Source"))
    applied = [host["mode"] for host in overview["hosts"].values()]
    paused = " All fencing is paused." if overview["paused"] else ""
    print(f"Hosts in mode recover: {applied.count('recover')}. In mode report: {applied.count('report')}.{paused}")
    for cell in overview["unreachable_cells"]:
        print(to_printable(f"Cell {cell} is unreachable, so its recoveries are missing."))
