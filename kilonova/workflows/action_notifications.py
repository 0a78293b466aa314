"""Sends the notifications that belong to a workflow's action, such as `instance.power_off.start` and `.end`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from kilonova.cells.cell_databases import API
from kilonova.compute.api_context import ApiContext
from kilonova.compute.notifications import server_changes
from kilonova.compute.notifications.server_events import NOTIFICATIONS, ServerNotification
from kilonova.compute.servers.actions import CREATE, ROWS, Action, find_by_workflow
from kilonova.core.instance_names import format_instance_name
from kilonova.core.server import Server, ServerExtra
from kilonova.db.queries import migrations, servers
from kilonova.sql.connection import Connection
from kilonova.workflows import failure_notifications
from kilonova.workflows.engine.step import AnyRun, Failure
from kilonova.workflows.moves.state import MoveState

_ACTIONS: Final = {CREATE.name: CREATE, **ROWS}


class ActionNotifications:
    """Sender of the start, end and error notifications of server actions.

    Its methods are called inside the transaction that stores a workflow's progress. They read the server there, and the
    notifications are queued once that transaction has committed.
    """

    def __init__(self, api: ApiContext) -> None:
        self._api, self._enabled = api, api.notifications.enabled

    def send_start(self, connection: Connection, run: AnyRun) -> None:
        """Send the start notification when a workflow begins, or is retried on another host."""
        if (row := self._find_notification(run)) is not None and not row.part_of:
            self._send(connection, run, row, "start")

    def send(self, connection: Connection, run: AnyRun, names: Sequence[str]) -> None:
        """Send the notifications that a step or a workflow declares."""
        for name_and_phase in names if self._enabled else ():
            name, _, phase = name_and_phase.partition(".")
            self._send(connection, run, NOTIFICATIONS[name], phase)

    def send_error(self, connection: Connection, run: AnyRun, failure: Failure) -> None:
        """Send the error notification, if the action has one, when a step fails and before anything is undone."""
        row = self._find_notification(run)
        if row is not None and not failure_notifications.is_before_host(failure):
            row = NOTIFICATIONS[row.part_of or row.name]
            if row.errors:
                self._send(connection, run, row, "error", failure)

    def send_end(self, connection: Connection, run: AnyRun, failure: Failure | None) -> None:
        """Send the last notification of a workflow. failure: None if the workflow succeeded."""
        if failure is not None:
            if (action := self._find_action(run)) is not None:
                failure_notifications.send_for_action(self._api, connection, run, action, failure)
        elif (row := self._find_notification(run)) is not None:
            self._send(connection, run, row, "end")

    def _find_action(self, run: AnyRun) -> Action | None:
        if not self._enabled or run.database == API:
            return None
        return _ACTIONS.get(run.order.row) or find_by_workflow(run.name)

    def _find_notification(self, run: AnyRun) -> ServerNotification | None:
        action = self._find_action(run)
        return None if action is None else NOTIFICATIONS.get(action.notification)

    def _send(
        self, connection: Connection, run: AnyRun, row: ServerNotification, phase: str, failure: Failure | None = None
    ) -> None:
        api, uuid = self._api, run.subject
        server = servers.read(connection, uuid, deleted=True)
        if server is None or (row.needs_host and not run.order.host):
            return
        database = api.cells.database(run.database)
        host = None if row.source == "api" else _find_host(connection, run, row, server)
        fields = {
            "params": run.params,
            "extra": lambda: servers.get_extras(database, [uuid]).get(uuid) or ServerExtra(),
            "guest": format_instance_name(api.settings.instance_name_template, server),
        } | ({"host": host} if host else {"source": "api"})
        if row.reports_usage and phase == "start":
            server_changes.send(api, connection, "exists", server, run.ctx, **fields)
        server_changes.send(api, connection, row.name, server, run.ctx, phase=phase, failure=failure, **fields)


def _find_host(connection: Connection, run: AnyRun, row: ServerNotification, server: Server) -> str | None:
    """Return the host whose nova-compute would publish a notification; None if the server has none."""
    if row.host == "source":
        return run.order.host
    if row.host == "previous" and (source := migrations.get_last_resize_source(connection, server.uuid)):
        return source
    if row.host == "destination" and isinstance(run.state, MoveState):
        if destination := run.state.destination or run.params.destination:
            return destination.host
        if run.state.selections:
            return run.state.selections[run.attempt - 1].host
    if run.order.row == CREATE.name:  # the row has the host of a later attempt only after its claim
        return str(run.params.selections[run.attempt - 1].host)
    return server.host or run.order.host
