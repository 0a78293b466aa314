"""Sends the notifications that belong to a workflow's action, such as `instance.power_off.start` and `.end`."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Final

from kilonova.cells.cell_databases import API
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import notifications as of_servers
from kilonova.compute.servers.actions import CREATE, ROWS, find_by_workflow
from kilonova.compute.servers.notifications import NOTIFICATIONS, NotificationContext, ServerNotification
from kilonova.core import clock
from kilonova.core.instance_names import format_instance_name
from kilonova.core.server import ServerExtra
from kilonova.db.queries import servers
from kilonova.sql.connection import Connection
from kilonova.workflows.engine.step import AnyRun, Failure

_ACTIONS: Final = {CREATE.name: CREATE, **ROWS}
_EXISTS: Final = NOTIFICATIONS["exists"]


class ActionNotifications:
    """Sender of the start, end and error notifications of server actions.

    Its methods are called inside the transaction that stores a workflow's progress. They defer reading the server and
    sending the notifications until that transaction has committed.
    """

    def __init__(self, api: ApiContext) -> None:
        self._api = api
        self._enabled = any(api.notifications.is_enabled(versioned=each) for each in (True, False))

    def send_start(self, connection: Connection, run: AnyRun) -> None:
        """Send the start notifications when a workflow begins, or is retried on another host."""
        if (row := self._find_notification(run)) is not None and not row.part_of:
            for notification in (row, *_list_nested_notifications(run, row)):
                connection.after_commit.append(self._build_sender(run, notification, "start", None))

    def send(self, connection: Connection, run: AnyRun, names: Sequence[str]) -> None:
        """Send the notifications that a step or a workflow declares."""
        for name_and_phase in names if self._enabled else ():
            name, _, phase = name_and_phase.partition(".")
            connection.after_commit.append(self._build_sender(run, NOTIFICATIONS[name], phase, None))

    def send_end(self, connection: Connection, run: AnyRun, failure: Failure | None) -> None:
        """Send the end or error notifications of a workflow.

        failure: None if the workflow succeeded.
        """
        row = self._find_notification(run)
        if row is not None and row.part_of and failure is not None:
            row = NOTIFICATIONS[row.part_of]
        if row is not None and (failure is None or row.errors):
            phase = "error" if failure else "end"
            # first, because the commit may wake a workflow that follows this one and sends its own start
            connection.after_commit[:0] = [
                self._build_sender(run, notification, phase, failure)
                for notification in (*_list_nested_notifications(run, row), row)
            ]

    def _find_notification(self, run: AnyRun) -> ServerNotification | None:
        if not self._enabled or run.database == API:
            return None
        action = _ACTIONS.get(run.order.row) or find_by_workflow(run.name)
        return None if action is None else NOTIFICATIONS.get(action.notification)

    def _build_sender(
        self, run: AnyRun, row: ServerNotification, phase: str, failure: Failure | None
    ) -> Callable[[], None]:
        database, _ = self._api.database(run.database)
        uuid, ctx = run.subject, run.ctx

        def extra() -> ServerExtra:
            return servers.get_extras(database, [uuid]).get(uuid) or ServerExtra()

        def tags() -> Sequence[str]:
            return servers.get_tags(database, [uuid]).get(uuid, ())

        def send() -> None:
            server = servers.get(database, uuid, deleted=True)
            if server is not None:
                guest = format_instance_name(self._api.settings.instance_name_template, server)
                host = server.host or run.order.host or self._api.settings.host
                self._send(
                    row, NotificationContext(server, ctx, phase, failure, run.params, extra, tags, guest, host=host)
                )

        return send

    def _send(self, row: ServerNotification, context: NotificationContext) -> None:
        if row.reports_usage and context.phase == "start":
            self._send(_EXISTS, replace(context, phase=""))
        if row is _EXISTS:
            now = clock.utcnow()
            context = replace(context, period=(self._api.settings.usage_audit_period.get_start(now), now))
        of_servers.send(self._api.notifications, row, context)


def _list_nested_notifications(run: AnyRun, row: ServerNotification) -> tuple[ServerNotification, ...]:
    return (NOTIFICATIONS[row.within],) if row.within and run.order.host else ()
