"""`kilonova explain SERVER|REQUEST-ID`: shows a scheduling decision and its reasons.

Users without permission to see full decisions get the summary that is meant for the server's owner.
"""

from __future__ import annotations

import argparse
import shlex
from typing import Any
from urllib.parse import urlencode

from kilonova.cmd.support import api_clients, server_names, table_output
from kilonova.core import ids
from kilonova.core.errors import KilonovaError, NotFound
from kilonova.core.escaping import to_url_segment


class DecisionNotFound(NotFound):
    code = "no_decision"
    message = (
        "No scheduling decision about {reference} was found. Check the id. Old decisions expire, and a "
        "request that the API rejected, for example because of a quota, never reaches the scheduler. Nova stores no "
        "decisions. `kilonova simulate --server` shows how an existing server would be scheduled now."
    )


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of `kilonova explain` to its argument parser."""
    add = parser.add_argument
    add(
        "reference",
        type=api_clients.parse_name,
        metavar="SERVER|REQUEST-ID",
        help="a server's name or id, a request id, or a decision's number",
    )
    api_clients.add_decision_options(parser)
    add("--owner", action="store_true", help="show only what the server's owner may see: nothing about hosts")
    api_clients.add_options(parser)


def run(arguments: argparse.Namespace) -> int:
    """Print the newest scheduling decision for the server or request."""
    from kilonova.clients.rest import RemoteNotFound

    reference = _resolve_reference(arguments)
    try:
        decision = _fetch_decision(arguments, f"/decisions/{to_url_segment(reference)}")
    except RemoteNotFound as error:
        raise DecisionNotFound(reference=arguments.reference) from error
    table_output.show_document(decision, arguments.format, lambda _: _print_decision(arguments, reference, decision))
    return 0


def _print_decision(arguments: argparse.Namespace, reference: str, decision: dict[str, Any]) -> None:
    from kilonova.cmd.support import render

    if "stages" in decision:
        render.print_decision(
            decision, stages=arguments.all, note=_describe_later_change(arguments, reference, decision)
        )
    else:
        render.print_paragraph(decision["answer"])


def _resolve_reference(arguments: argparse.Namespace) -> str:
    """Return the argument as an id for the API, looking up the server if the argument is a name."""
    reference = str(arguments.reference)
    if reference.isdigit() or ids.is_uuid_like(reference) or ids.is_request_id(reference):
        return reference
    return server_names.resolve(arguments, reference)


def _fetch_decision(arguments: argparse.Namespace, path: str) -> Any:
    """Fetch a scheduling decision: in full if the caller is allowed to see it, otherwise its summary."""
    api = api_clients.create_scheduler_client(arguments)
    if not arguments.owner:
        query = "?" + urlencode({"host": arguments.host}) if arguments.host else ""
        try:
            return api_clients.call(api, "GET", path + query)["decision"]
        except api_clients.AdminRequired:
            if arguments.all or arguments.host:
                raise
    return api_clients.call(api, "GET", f"{path}/summary")["summary"]


def _describe_later_change(arguments: argparse.Namespace, server: str, decision: dict[str, Any]) -> str:
    """Return a note if the server has failed or changed host since the scheduling decision, otherwise ""."""
    chosen = decision["stages"][-1]["winners"].get(server)
    if chosen is None:
        return ""
    try:
        current = api_clients.call(api_clients.create_compute_client(arguments), "GET", f"/servers/{server}")["server"]
    except KilonovaError:  # it was deleted, or its cell is down
        return ""
    host, hint = current.get("OS-EXT-SRV-ATTR:host"), f"`kilonova story {shlex.quote(arguments.reference)}` shows why."
    if current["status"] == "ERROR":
        return f"The server failed after this decision. {hint}"
    return f"The server is on {host} now. {hint}" if host and host != chosen else ""
