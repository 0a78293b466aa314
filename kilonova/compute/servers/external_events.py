"""Delivery of external events, such as `network-vif-plugged`, to the conductors that wait for them.

Some events trigger an action instead (`external_event_actions`).
"""

from __future__ import annotations

from collections.abc import Sequence

from kilonova.bus.calls import Event, Events, deliver_events
from kilonova.compute.api_context import ApiContext
from kilonova.compute.cell_fanout import is_down
from kilonova.compute.servers import external_event_actions
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.states import SHELVED_OFFLOADED
from kilonova.db.queries import build_requests, servers

TAG_REQUIRED = frozenset(("volume-extended", "power-update", "accelerator-request-bound"))
"""Events that need a tag."""


@dataclass(frozen=True, slots=True)
class EventResult:
    """An external event and its result code: 200, 400, 404 or 422.

    status: whether the event was accepted, "completed" or "failed". It is not the status that the sender reported.
    """

    name: str
    server: str
    status: str
    tag: str | None
    code: int

    @property
    def accepted(self) -> bool:
        """Whether the event was accepted for delivery."""
        return self.code == 200


def deliver(api: ApiContext, ctx: Context, events: Sequence[tuple[str, str, str, str | None]]) -> list[EventResult]:
    """Deliver external events, each (name, server, status, tag), and return the result of each.

    If a server is in a cell that is down, that error is raised after the other events have been delivered.
    """
    uuids = sorted({server for _, server, _, _ in events})
    with api.cells.api.read() as connection:
        mappings = build_requests.get_mappings(connection, uuids)
    cells = {uuid: mapping.cell_uuid for uuid, mapping in mappings.items() if mapping.cell_uuid}
    hosts, failure = _get_server_hosts(api, cells)
    results: list[EventResult] = []
    accepted: list[Event] = []
    for name, server, status, tag in events:
        code = 200
        if server not in hosts:
            code = 404
        elif name in TAG_REQUIRED and not tag:
            code = 400
        elif hosts[server] is None and not _is_unshelving(api, mappings[server].cell_uuid or "", server):
            code = 422
        else:
            accepted.append(Event(mappings[server].cell_uuid or "", server, name, tag or "", status))
        results.append(EventResult(name, server, "completed" if code == 200 else "failed", tag, code))
    awaited = tuple(event for event in accepted if event.name not in external_event_actions.EVENTS)
    if awaited:
        api.bus.cast(deliver_events, Events(awaited), ctx=ctx)
    for event in accepted:
        external_event_actions.start(api, ctx, event.database, event.server, event.name, event.key)
    if failure is not None:
        raise failure
    return results


def _is_unshelving(api: ApiContext, cell: str, uuid: str) -> bool:
    """Return whether the server is being unshelved; it then waits for events before it has a host."""
    server = servers.get(api.cells.database(cell), uuid)
    return (
        server is not None and server.vm_state == SHELVED_OFFLOADED and server.task_state in ("unshelving", "spawning")
    )


def _get_server_hosts(api: ApiContext, cells: dict[str, str]) -> tuple[dict[str, str | None], Exception | None]:
    """Return the hosts of the servers, given their cells, and the error of a cell that is down."""
    hosts: dict[str, str | None] = {}
    failure = None
    for cell in sorted(set(cells.values())):
        uuids = [uuid for uuid, server_cell in cells.items() if server_cell == cell]
        try:
            hosts |= servers.get_hosts(api.cells.database(cell), uuids)
        except Exception as error:
            if not is_down(error):
                raise
            failure = error
    return hosts, failure
