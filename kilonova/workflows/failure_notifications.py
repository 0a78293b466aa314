"""The notifications of a failed workflow: `compute_task.*.error` if it found no host, otherwise `compute.exception`."""

from __future__ import annotations

from functools import partial
from typing import Any, Final

import msgspec

from kilonova.bus.notification_payloads import Fault, build_exception_payload
from kilonova.bus.notifications import Payload, wrap_versioned
from kilonova.bus.request_spec_payloads import build_versioned_payload
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.actions import CREATE, Action
from kilonova.core.context import Context
from kilonova.core.scheduling.request_spec import FlavorSpec
from kilonova.core.server import Server
from kilonova.db.queries import build_requests, servers
from kilonova.sql.connection import Connection
from kilonova.workflows.engine.state_machine import CANCELLED
from kilonova.workflows.engine.step import AnyRun, Failure

_TASKS: Final = {"conductor_migrate_server": "migrate_server", "conductor_live_migrate_instance": "migrate_server",
                 "rebuild_server": "rebuild_server"}  # fmt: skip
"""The conductor's task in Nova, by the first event of the action."""


def is_before_host(failure: Fault) -> bool:
    """Return whether a workflow failed in the search for a host, so that no host has worked on the server."""
    return failure.step == "schedule" or failure.code == "no_valid_host"


def send_for_action(api: ApiContext, connection: Connection, run: AnyRun, action: Action, failure: Failure) -> None:
    """Send the last notification of a failed action, unless it was cancelled."""
    server = servers.read(connection, run.subject)
    if server is None or failure.code == CANCELLED:
        return
    if action is CREATE:
        if failure.retriable:  # and no host is left. Otherwise `instance.create.error` has said all
            send_task_error(api, connection, run.ctx, "build_instances", server, failure)
    elif not is_before_host(failure):
        publisher = f"nova-compute:{run.order.host or server.host or api.settings.host}"
        payload = partial(build_exception_payload, failure)
        _send(api, connection, run.ctx, "compute.exception", payload, publisher)
    elif action.event in _TASKS:
        send_task_error(
            api, connection, run.ctx, _TASKS[action.event], server, failure, getattr(run.params, "flavor", None)
        )


def send_task_error(
    api: ApiContext,
    connection: Connection,
    ctx: Context,
    task: str,
    server: Server,
    fault: Fault,
    flavor: FlavorSpec | None = None,
) -> None:
    """Send `compute_task.<task>.error` once the transaction has committed. flavor: the new one, in a resize."""

    def build() -> dict[str, Any]:
        spec = build_requests.get_specs(api.cells.api, [server.uuid]).get(server.uuid)
        if spec and flavor:
            spec = msgspec.structs.replace(spec, flavor=flavor)
        fields = {
            "instance_uuid": server.uuid,
            "request_spec": spec and build_versioned_payload(spec, server.uuid),
            "state": server.vm_state,
            "reason": build_exception_payload(fault),
        }
        return wrap_versioned("ComputeTaskPayload", "1.0", fields)

    _send(api, connection, ctx, f"compute_task.{task}.error", build, f"nova-conductor:{api.settings.host}")


def _send(api: ApiContext, connection: Connection, ctx: Context, event: str, payload: Payload, publisher: str) -> None:
    if api.notifications.is_enabled(versioned=True):
        send = partial(api.notifications.send, event, payload, publisher, versioned=True, ctx=ctx, error=True)
        connection.call_first_after_commit(send)
