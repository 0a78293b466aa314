"""Server actions triggered by the external events `volume-extended` and `power-update`.

On `volume-extended` the guest is notified of the volume's new size. On `power-update` the server's state follows a
machine that was powered on or off externally.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Final

import msgspec

from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.action_start import start_action
from kilonova.compute.servers.lookup import FoundServer
from kilonova.core import states
from kilonova.core.context import Context
from kilonova.core.errors import Conflict
from kilonova.core.server import Server
from kilonova.db.queries import servers

LOG = logging.getLogger(__name__)

EVENTS: Final = frozenset(("volume-extended", "power-update"))
"""The events that trigger an action. No workflow waits for them."""
_POWER_UPDATES: Final[Mapping[str, tuple[str, int, str]]] = {
    "POWER_OFF": (states.ACTIVE, states.RUNNING, "power-update-off"),
    "POWER_ON": (states.STOPPED, states.SHUTDOWN, "power-update-on"),
}
"""For each power-update tag: the required vm_state and power_state, and the action to start."""
_MAX_ATTEMPTS: Final = 3  # the server's row may be changed concurrently


class ExtendVolume(msgspec.Struct, frozen=True):
    """Parameters of the workflow `extend_volume`: the id of the volume that has grown."""

    volume: str


def start(api: ApiContext, ctx: Context, cell: str, uuid: str, name: str, tag: str) -> None:
    """Start the action that an external event triggers, if any. Does nothing if the server's state forbids it."""
    for _ in range(_MAX_ATTEMPTS):
        server = servers.get(api.cells.database(cell), uuid)
        if server is None:
            return
        try:
            _start(api, ctx, FoundServer(server, cell), name, tag)
            return
        except Conflict as error:
            conflict = error
    LOG.warning("The event %s (%s) of server %s has no effect: %s", name, tag, uuid, conflict.text)


def _start(api: ApiContext, ctx: Context, found: FoundServer, name: str, tag: str) -> None:
    if name == "volume-extended":
        start_action(api, ctx, found, "extend-volume", ExtendVolume(tag))
    elif name == "power-update" and (action := _get_power_action(found.server, tag)):
        start_action(api, ctx, found, action)


def _get_power_action(server: Server, tag: str) -> str | None:
    vm_state, power_state, action = _POWER_UPDATES.get(tag, (None, None, None))
    return action if (server.vm_state, server.power_state) == (vm_state, power_state) else None
