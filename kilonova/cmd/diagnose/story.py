"""`kilonova story SERVER`: prints a timeline of the actions on a server, within 80 columns."""

from __future__ import annotations

import argparse
import textwrap
from collections.abc import Iterator
from typing import Any, Final

from kilonova.cmd.support import api_clients, server_names, table_output
from kilonova.core import ids
from kilonova.core.errors import NotFound
from kilonova.core.escaping import to_printable_document

_WIDTH: Final = 79
_AXIS_WIDTH: Final = 22  # columns
_NESTED_KINDS: Final = ("decision", "wait", "phase")
"""Kinds of entries that are indented below their step."""
_MARKS: Final = {"failed": "x", "retried": "x", "wait": ".", "pause": ".", "undo": "<"}
"""The character that draws an entry's bar, looked up by the entry's result and then by its kind."""


class ServerNotFound(NotFound):
    code = "no_such_server"
    message = "There is no server with the name or id {server}. A deleted server is found by its id only."


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of `kilonova story` to its argument parser."""
    parser.add_argument("server", metavar="SERVER", help="the server's name or id")
    api_clients.add_options(parser)


def run(arguments: argparse.Namespace) -> int:
    """Print the server's timeline. Raises ServerNotFound or ServerNameAmbiguous."""
    from kilonova.clients.rest import RemoteNotFound

    server = (
        arguments.server if ids.is_uuid_like(arguments.server) else server_names.find_id(arguments, arguments.server)
    )
    if server is None:
        raise ServerNotFound(server=arguments.server)
    try:
        timeline = api_clients.call(api_clients.create_scheduler_client(arguments), "GET", f"/servers/{server}/story")[
            "story"
        ]
    except RemoteNotFound as error:
        raise ServerNotFound(server=arguments.server) from error
    table_output.show_document(timeline, arguments.format, lambda _: print("\n".join(format_timeline(timeline))))
    return 0


def format_timeline(timeline: dict[str, Any]) -> Iterator[str]:
    """Yield the lines of a server's timeline, as the scheduler API returns it."""
    timeline = to_printable_document(timeline)
    yield from _wrap(f"Server {timeline['name']} ({timeline['server']}) is {timeline['status']}.", 0)
    for action in timeline["actions"]:
        started = action["started_at"][:19].replace("T", " ")
        yield ""
        yield f"{action['action']}: {action['result']}, {action['seconds']:.2f} s (started {started} UTC)"
        yield from _wrap(action["summary"], 2)
        if action["entries"]:
            yield ""
            yield from _format_entries(action)


def _format_entries(action: dict[str, Any]) -> Iterator[str]:
    attempt = 1
    for entry in action["entries"]:
        if entry["attempt"] > attempt:
            attempt = entry["attempt"]
            yield f"  -- attempt {attempt} --"
        name = ("  " if entry["kind"] in _NESTED_KINDS else "") + entry["name"]
        line = f"  {name:<22.22}{entry['seconds']:8.2f} s |{_format_bar(entry, action['seconds'])}|"
        host = None if entry["kind"] in ("wait", "phase") else entry["host"]
        remark = " ".join(word for word in (host, entry["result"]) if word not in (None, "done"))
        if len(line) + len(remark) < _WIDTH:
            yield f"{line} {remark}".rstrip()
        else:
            yield from (line, *_wrap(remark, 6))
        if entry["text"] and entry["text"] not in action["summary"]:
            yield from _wrap(entry["text"], 6)


def _format_bar(entry: dict[str, Any], total: float) -> str:
    scale = _AXIS_WIDTH / (total or 1)
    start = min(_AXIS_WIDTH - 1, int(entry["start"] * scale))
    mark = _MARKS.get(entry["result"]) or _MARKS.get(entry["kind"], "#")
    return f"{' ' * start + mark * max(1, round(entry['seconds'] * scale)):<{_AXIS_WIDTH}.{_AXIS_WIDTH}}"


def _wrap(text: str, indent: int) -> list[str]:
    margin = " " * indent
    return textwrap.wrap(text, _WIDTH, initial_indent=margin, subsequent_indent=margin, break_on_hyphens=False)
