"""Records the progress of a workflow where users see it: task_state, the instance action with its event, and faults.

It writes in the journal's transactions in the server's cell. For workflows in the API database it records nothing,
because their servers have no row in a cell yet.
"""

from __future__ import annotations

from kilonova.cells.cell_databases import API
from kilonova.compute.servers.actions import TASK_STATE_WORKFLOWS, find_by_workflow
from kilonova.db.queries import actions, servers
from kilonova.sql.connection import Connection
from kilonova.workflows.action_notifications import ActionNotifications
from kilonova.workflows.engine.step import AnyRun, AnyStep, AnyWorkflow, Failure

DELETING = ("deleting", "soft-deleting")
"""Values of task_state that no other workflow overwrites."""
_CONDUCTOR_EVENTS = frozenset((
    "conductor_migrate_server", "conductor_live_migrate_instance", "cold_migrate", "rebuild_server", "get_image_info",
    "schedule_instances", "api_attach_volume", "api_detach_volume", "api_snapshot_instance",
))  # fmt: skip
_WITH_NEW_TASK = ("resize.start", "resize_finish.start")
"""The notifications of steps that show the step's own task_state. The others are sent before it is set."""
_NESTED_EVENT = "cold_migrate"  # the previous event ends with it, and has the same result


def _get_action_and_event(run: AnyRun) -> tuple[str, str]:
    """Return the names of the workflow's instance action and of its event."""
    row = find_by_workflow(run.name)
    action = run.order.action or (row.action if row else run.name)
    return action, run.order.event or (row.event if row else "")


class ServerRecorder:
    """The `Recorder` for server workflows: writes task_state, instance actions, their events, and faults.

    notifications: the sender of each workflow's start and end notifications.
    host: the conductor's host, which its own events name.
    """

    def __init__(self, notifications: ActionNotifications, host: str) -> None:
        self._notifications, self._host = notifications, host

    def attempt_started(self, connection: Connection, run: AnyRun) -> None:
        """Record the start of the instance action event for a workflow's attempt."""
        _, event = _get_action_and_event(run)
        if run.database != API and event:
            self._open_event(connection, run, event, run.order.host)
        self._notifications.send_start(connection, run)

    def step_started(self, connection: Connection, run: AnyRun, step: AnyStep) -> None:
        """Set the step's task_state, open its action event, and send its notifications."""
        self._notifications.send(connection, run, [name for name in step.notifies if name not in _WITH_NEW_TASK])
        if run.database != API and step.task_state is not None:
            protected = (
                (*DELETING, None) if run.name in TASK_STATE_WORKFLOWS else DELETING
            )  # None: an administrator has reset it
            servers.update(connection, run.subject, {"task_state": step.task_state}, not_tasks=protected)
        if step.prior_event:
            self._open_event(connection, run, step.prior_event[0], step.prior_event[1](run))
        if step.event:
            if step.event != _NESTED_EVENT:
                self._close_events(connection, run, None)
            self._open_event(connection, run, step.event, step.event_host(run) if step.event_host else run.order.host)
        self._notifications.send(connection, run, [name for name in step.notifies if name in _WITH_NEW_TASK])

    def step_finished(self, connection: Connection, run: AnyRun, step: AnyStep, error: Failure | None) -> None:
        """Close the action event if the step failed. After a success it stays open for the following steps."""
        if run.database != API and error is not None:
            self._close_events(connection, run, error)
            self._notifications.send_error(connection, run, error)

    def workflow_finished(
        self, connection: Connection, run: AnyRun, workflow: AnyWorkflow, error: Failure | None
    ) -> None:
        """Close the event and the action. Add a fault for a failure, unless the user has cancelled the workflow."""
        if run.database == API:
            return
        self._notifications.send(connection, run, workflow.notifies(run) if workflow.notifies else ())
        self._notifications.send_end(connection, run, error)
        action_id = self._close_events(connection, run, error)
        if action_id is not None:
            actions.close(connection, action_id, failed=error is not None)
        if error is not None and error.code != "cancelled":
            server = servers.read(connection, run.subject)
            if server is not None:
                code, details = error.status or 500, error.details
                if code == 500 and server.host:  # only administrators see the details of these
                    details = f"Host: {server.host}\n{details}"
                servers.add_fault(connection, run.subject, code, error.text, details, server.host)

    def _open_event(self, connection: Connection, run: AnyRun, event: str, host: str | None) -> None:
        action, _ = _get_action_and_event(run)
        host = self._host if event in _CONDUCTOR_EVENTS else host
        actions.open_event(connection, run.subject, action, run.ctx.request_id, event, host)

    def _close_events(self, connection: Connection, run: AnyRun, error: Failure | None) -> int | None:
        traceback = None if error is None else error.details or error.text
        details = None if error is None else error.text[:255]
        return actions.close_events(
            connection,
            run.subject,
            _get_action_and_event(run)[0],
            run.ctx.request_id,
            traceback=traceback,
            details=details,
        )
