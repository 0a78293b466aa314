"""The state of a test's cloud for the report of a failed test, read before the cloud is deleted."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from kilonova.cmd.diagnose.story import format_timeline
from kilonova.core.escaping import to_printable
from kilonova.http.request_log import MAX_ENTRIES
from kilonova.testing.lab import Lab, LabError

_MAX_REQUESTS: Final = 20
_MAX_SERVERS: Final = 5


def build_sections(lab: Lab) -> Iterator[tuple[str, str]]:
    """Yield the title and the text of each section that has something to say. Never raises LabError or OSError."""
    readers = {"refused requests": _list_refused, "active faults": _list_faults, "failed servers": _tell_stories}
    for title, read in readers.items():
        try:
            lines = list(read(lab))
        except (LabError, OSError) as error:
            lines = [f"They cannot be read: {error}"]
        if lines:
            yield f"Kilonova: {title}", "\n".join(map(to_printable, lines))


def _list_refused(lab: Lab) -> Iterator[str]:
    requests = lab.inspect(f"/scheduler/requests?limit={MAX_ENTRIES}")["requests"]
    refused = [request for request in reversed(requests) if request["status"] >= 400]
    # Clients get 404 whenever they look up a name as an id or wait for a deletion, so these give way to the others.
    kept = sorted(refused, key=lambda one: (one["status"], one["method"]) != (404, "GET"))[-_MAX_REQUESTS:]
    if len(kept) < len(refused):
        yield f"{len(refused) - len(kept)} more are not shown."
    for one in sorted(kept, key=lambda one: one["number"]):
        yield f"{one['status']} {one['method']} {one['path']}" + (f": {one['error']}" if one["error"] else "")


def _list_faults(lab: Lab) -> Iterator[str]:
    for fault in lab.inspect("/lab/faults")["faults"]:
        yield f"Fault {fault['id']}, hits: {fault['hits']}. {fault['description']}"


def _tell_stories(lab: Lab) -> Iterator[str]:
    servers = lab.inspect("/compute/v2.1/servers?all_tenants=1&status=ERROR")["servers"]
    for server in servers[:_MAX_SERVERS]:
        yield from format_timeline(lab.inspect(f"/scheduler/servers/{server['id']}/story")["story"])
        yield ""
    if len(servers) > _MAX_SERVERS:
        yield f"{len(servers) - _MAX_SERVERS} more are not shown."
