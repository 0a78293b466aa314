"""`kilonova capacity`: shows how many more servers of a flavor fit, by zone and aggregate.

Also shows which resource runs out first. Exit code 3 if no server fits. With `--survive`, it shows instead whether the
protected servers fit after the loss of the fullest hosts, and the exit code is 3 if one would stay down.
"""

from __future__ import annotations

import argparse
from typing import Any, Final

from kilonova.cmd.support import api_clients, batch_progress, server_names, table_output
from kilonova.core.errors import Invalid
from kilonova.core.humanize import format_count

_SERVER_OPTIONS: Final = (
    "flavor",
    "image",
    "az",
    "hint",
    "project",
    "server",
    "spec",
    "enable_filter",
    "disable_filter",
)


class SurviveWithServer(Invalid):
    """`kilonova capacity --survive` was given an option that describes a new server."""

    code, message = "survive_with_server", "--{option} cannot be used with --survive, which checks existing servers."


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of `kilonova capacity` to its argument parser."""
    api_clients.add_server_options(parser)
    parser.add_argument(
        "--survive",
        type=int,
        metavar="N",
        help="show instead whether the protected servers would find new hosts after the loss of the N fullest hosts",
    )
    api_clients.add_options(parser)


def run(arguments: argparse.Namespace) -> int:
    """Print how many more servers of the requested flavor fit into the cloud."""
    from kilonova.cmd.support import render

    if arguments.survive is not None:
        return _check_survival(arguments)
    server = arguments.server and server_names.resolve(arguments, arguments.server)
    request = api_clients.build_request_body(arguments, server)
    capacity = api_clients.call(
        api_clients.create_scheduler_client(arguments), "POST", "/capacity", {"capacity": request}
    )["capacity"]
    table_output.show_document(capacity, arguments.format, render.print_capacity)
    return 0 if capacity["fits"] else 3


def _check_survival(arguments: argparse.Namespace) -> int:
    if given := next((name for name in _SERVER_OPTIONS if getattr(arguments, name)), None):
        raise SurviveWithServer(option=given.replace("_", "-"))
    client = api_clients.create_scheduler_client(arguments)
    survival = api_clients.call(client, "GET", f"/survival?hosts={arguments.survive}")["survival"]
    table_output.show_document(survival, arguments.format, _print_survival)
    return 0 if survival["survives"] else 3


def _print_survival(survival: dict[str, Any]) -> None:
    without_host, not_evacuable = survival["without_host"], survival["not_evacuable"]
    if without_host or not_evacuable:
        batch_progress.show_members([*without_host, *not_evacuable], ("Server", "Name", "Source", "Reason"))
    evacuated, hosts = len(survival["evacuated"]), survival["hosts"]
    protected = format_count(evacuated + len(without_host) + len(not_evacuable), "protected server")
    names = ", ".join(host["host"] for host in hosts)
    print(f"After the loss of {names}, {evacuated} of {protected} would get a new host.")
    if without_host:
        missing = ", ".join(f"{amount:,} {name}" for name, amount in sorted(survival["missing"].items()))
        print(f"Room is missing for {format_count(len(without_host), 'server')}: {missing}.")
    if not_evacuable:
        print(f"{format_count(len(not_evacuable), 'server')} cannot be evacuated.")
    if survival["unprotected"]:
        print(f"{format_count(survival['unprotected'], 'unprotected server')} would stay down.")
    if manual := [host["host"] for host in hosts if host["mode"] != "recover"]:
        print(f"Automatic recovery is not enabled for {', '.join(manual)}.")
