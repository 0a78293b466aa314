"""Records that a guest has crashed, and starts its server again if high availability protects it.

A server has the power state CRASHED until an action gives it another one. The message of its instance action `crash`
holds the decision to start it again, so that any conductor can carry that out later.
"""

from __future__ import annotations

import logging
from itertools import takewhile
from typing import Final

from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.action_start import start_action
from kilonova.compute.servers.lookup import FoundServer
from kilonova.core import clock, states
from kilonova.core.context import Context, service_context
from kilonova.core.errors import Conflict
from kilonova.core.server import Server
from kilonova.db.queries import actions, crashes, servers
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

LOG = logging.getLogger(__name__)

MAX_RESTARTS: Final = 3
"""The limit of restarts within `_PERIOD_S`, and of the attempts at each of them."""
_PERIOD_S: Final = 3600
_EVENT: Final = "compute_guest_crashed"
_STAYS_OFF: Final = "The guest has crashed."
_RESTARTS: Final = "The guest has crashed. It is started again automatically."
_TOO_OFTEN: Final = (
    f"The guest has crashed. It stays off, because it was restarted {MAX_RESTARTS} times within an hour."
)
_OFF: Final = (states.SHUTDOWN, states.CRASHED)


def get_new_state(stored: int, reported: int) -> int:
    """Return a server's power state after a report of its guest's.

    Only a guest that was on can crash. A hypervisor may remember a crash after a stop, and forgets it at a reboot.
    """
    if reported not in _OFF or stored in (states.RUNNING, states.POWER_PAUSED):
        return reported
    return stored if stored in _OFF else states.SHUTDOWN


def describe(cell: Database, server: Server, *, protected: bool) -> str:
    """Return the message for a new crash of a server, which says whether it is started again."""
    if not protected or server.vm_state != states.ACTIVE:
        return _STAYS_OFF
    recent = (row for row in actions.list_for_server(cell, server.uuid) if clock.age(row.created_at) < _PERIOD_S)
    return _RESTARTS if sum(row.message == _RESTARTS for row in recent) < MAX_RESTARTS else _TOO_OFTEN


def record(connection: Connection, server: Server, message: str, cause: str = "") -> None:
    """Store the instance action of a crash. cause: the agent's reason, if it has given one."""
    ctx, details = service_context(overwrite=False), f"{message} Cause: {cause}." if cause else message
    actions.record_finished(connection, server.uuid, crashes.ACTION, ctx, message)
    actions.open_event(connection, server.uuid, crashes.ACTION, ctx.request_id, _EVENT, server.host)
    actions.close_events(connection, server.uuid, crashes.ACTION, ctx.request_id, traceback=details, details=details)
    LOG.warning("Server %s on host %s: %s", server.uuid, server.host, details)


def awaits_restart(cell: Database, server: Server) -> bool:
    """Return whether a server is off after a crash, and is to be started again."""
    if (server.vm_state, server.power_state, server.task_state) != (states.STOPPED, states.CRASHED, None):
        return False
    rows = actions.list_for_server(cell, server.uuid)
    since = [row.action for row in takewhile(lambda row: row.action != crashes.ACTION, rows)]
    is_wanted = len(since) < len(rows) and rows[len(since)].message == _RESTARTS
    return is_wanted and "stop" not in since and since.count("start") < MAX_RESTARTS


def restart(api: ApiContext, cell: str, uuid: str) -> bool:
    """Start a server if it awaits that after a crash. Return False if that is refused now, and must be tried later."""
    database = api.cells.database(cell)
    server = servers.get(database, uuid)
    if server is None or api.settings.report_only or not awaits_restart(database, server):
        return True
    owner = Context(user_id=server.user_id, project_id=server.project_id, is_admin=True, overwrite=False)
    try:
        start_action(api, owner, FoundServer(server, cell), "os-start")
    except Conflict as error:
        LOG.info("Server %s cannot be started after its crash yet: %s", uuid, error.text)
        return False
    return True
