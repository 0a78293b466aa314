"""`kilonova host drain|restore HOST`: migrates all servers off a host for maintenance, and back again.

Conductors do the work, so it continues if this command exits. The exit code is 1 if a server does not move.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

from kilonova.cmd.support import api_clients, batch_progress, cloud_problems, table_output
from kilonova.cmd.support.batch_progress import Document
from kilonova.core.errors import Invalid
from kilonova.core.escaping import to_url_segment

_START_COMMANDS: Final = {
    "drain": "disable the host, live-migrate its running servers and cold-migrate its stopped servers",
    "restore": "enable the host and bring back the servers that were drained from it",
}
_CONTROL_COMMANDS: Final = {
    "status": "show the host's last drain or restore; without a host, list all hosts",
    "pause": "start no more moves until `resume`; running moves finish",
    "resume": "continue a paused drain or restore",
    "cancel": "end a drain or restore after the running moves have finished",
}


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the subcommands of `kilonova host` to its argument parser."""
    commands = parser.add_subparsers(dest="do", metavar="COMMAND", required=True)
    text = "list all hosts, like `status` without a host"
    listing = commands.add_parser("list", help=text, description=f"{text.capitalize()}.")
    listing.set_defaults(host=None)
    api_clients.add_options(listing)
    for name, text in (_START_COMMANDS | _CONTROL_COMMANDS).items():
        child = commands.add_parser(name, help=text, description=f"{text[0].upper()}{text[1:]}.")
        count = "?" if name == "status" else None
        child.add_argument(
            "host",
            type=api_clients.parse_name,
            metavar="HOST",
            nargs=count,
            help="the host's name in `kilonova host status`",
        )
        child.set_defaults(plan=False, kind=name, wait=name not in ("status", "pause"))
        if name == "drain":
            child.add_argument("--plan", action="store_true", help="show where each server would go, and move nothing")
            child.add_argument(
                "--cross-cell",
                dest="kind",
                action="store_const",
                const="cross-cell-drain",
                help="allow hosts of other cells; this cold-migrates running servers too, which restarts them",
            )
        if name in _START_COMMANDS:
            child.add_argument("--parallel", type=int, metavar="N", help="number of simultaneous moves (default: 2)")
        if name != "pause":
            child.add_argument(
                "--wait", action=argparse.BooleanOptionalAction, help="show progress until the drain or restore ends"
            )
        api_clients.add_options(child)


def run(arguments: argparse.Namespace) -> int:
    """Start, control or show the host's drain or restore, and print the status of each server."""
    call = partial(api_clients.call_plainly, api_clients.create_scheduler_client(arguments))
    if arguments.host is None:
        return _list_hosts(arguments, call)
    path = f"/hosts/{to_url_segment(arguments.host)}"
    if arguments.plan:
        return _show_plan(call("GET", f"{path}/drain-plan?kind={arguments.kind}")["servers"], arguments.format)
    method, body = _build_request(arguments)
    batch = call(method, f"{path}/batch", body)["batch"]
    try:
        if arguments.wait:
            batch = batch_progress.follow(_format_title(batch), batch, lambda: call("GET", f"{path}/batch")["batch"])
    except KeyboardInterrupt:
        print(
            f"\nThe {batch['kind']} continues in the background. To stop it: kilonova host cancel {arguments.host}",
            file=sys.stderr,
        )
        return 130
    table_output.show_document(batch, arguments.format, _print_batch)
    return int(arguments.do not in ("pause", "cancel") and batch_progress.is_incomplete(batch))


def _list_hosts(arguments: argparse.Namespace, call: Callable[[str, str], Document]) -> int:
    """Print each host's state and, if it is disabled, its last drain or restore."""

    def describe_batch(service: Document) -> str | None:
        with suppress(Invalid):  # it has had none
            if service["status"] == "disabled":
                batch = call("GET", f"/hosts/{to_url_segment(service['host'])}/batch")["batch"]
                return f"{batch['kind']}: {batch['status']}"
        return None

    rows = [
        (*(service[name] for name in ("host", "zone", "state", "status", "disabled_reason")), describe_batch(service))
        for service in cloud_problems.list_compute_services(arguments)
    ]
    table_output.show(("Host", "Zone", "State", "Status", "Reason", "Drain"), rows, arguments.format)
    return 0


def _build_request(arguments: argparse.Namespace) -> tuple[str, Document | None]:
    if arguments.do in _START_COMMANDS:
        parallel = {} if arguments.parallel is None else {"parallel": arguments.parallel}
        return "POST", {"batch": {"kind": arguments.kind, **parallel}}
    return ("GET", None) if arguments.do == "status" else ("PUT", {"batch": {"order": arguments.do}})


def _format_title(batch: Document) -> str:
    return f"{batch['kind']} of {batch['host']}"


def _show_plan(members: list[Document], form: str) -> int:
    batch_progress.show_members(members, ("Server", "Name", "Way", "Destination", "Reason"), form)
    return int(any(member["status"] == "stays" for member in members))


def _print_batch(batch: Document) -> None:
    if batch["servers"]:
        batch_progress.show_members(batch["servers"], ("Server", "Name", "Status", "Way", "Destination", "Reason"))
    print(batch_progress.format_summary(_format_title(batch), batch))
