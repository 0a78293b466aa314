"""Passes events of other services, such as `network-vif-plugged`, to the conductors that work on the servers.

Some events start work of their own (`event_work`).
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial

from kilonova.bus.calls import Event, Events, deliver_events
from kilonova.compute.api_context import ApiContext
from kilonova.compute.cell_fanout import query_cell
from kilonova.compute.servers import event_work
from kilonova.core.context import Context
from kilonova.core.states import SHELVED_OFFLOADED
from kilonova.db.queries import requests, servers

TAG_REQUIRED = frozenset(("volume-extended", "power-update", "accelerator-request-bound"))
"""Events that need a tag."""


@dataclass(frozen=True, slots=True)
class Told:
    """An event and its result: 200, 400, 404 or 422."""

    name: str
    server: str
    status: str
    tag: str | None
    code: int

    @property
    def accepted(self) -> bool:
        """Whether a conductor gets the event."""
        return self.code == 200


def tell(api: ApiContext, ctx: Context, told: Sequence[tuple[str, str, str, str | None]]) -> list[Told]:
    """Pass on events, each (name, server, status, tag). Returns them with their results."""
    uuids = sorted({server for _, server, _, _ in told})
    with api.cells.api.read() as connection:
        known = requests.mappings(connection, uuids)
    hosts = _hosts(api, {uuid: mapping.cell_uuid for uuid, mapping in known.items() if mapping.cell_uuid})
    answers: list[Told] = []
    passed: list[Event] = []
    for name, server, status, tag in told:
        code = 200
        if server not in hosts:
            code = 404
        elif hosts[server] is None and not _is_unshelving(api, known[server].cell_uuid or "", server):
            code = 422
        elif name in TAG_REQUIRED and not tag:
            code = 400
        else:
            passed.append(Event(known[server].cell_uuid or "", server, name, tag or "", status))
        answers.append(Told(name, server, status if code == 200 else "failed", tag, code))
    awaited = tuple(event for event in passed if event.name not in event_work.EVENTS)
    if awaited:
        api.bus.cast(deliver_events, Events(awaited), ctx=ctx)
    for event in passed:
        event_work.start(api, ctx, event.database, event.server, event.name, event.key)
    return answers


def _is_unshelving(api: ApiContext, cell: str, uuid: str) -> bool:
    """Such a server gets its host only after the events for which it waits."""
    server = query_cell(api.cells.cell(cell), partial(servers.get, uuid=uuid))
    return (
        server is not None and server.vm_state == SHELVED_OFFLOADED and server.task_state in ("unshelving", "spawning")
    )


def _hosts(api: ApiContext, cells: dict[str, str]) -> dict[str, str | None]:
    found: dict[str, str | None] = {}
    for cell in sorted(set(cells.values())):
        wanted = [uuid for uuid, where in cells.items() if where == cell]
        found |= query_cell(api.cells.cell(cell), partial(servers.hosts_of, uuids=wanted)) or {}
    return found
