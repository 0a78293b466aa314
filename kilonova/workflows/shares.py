"""Workflows `attach_share` and `detach_share`, in the server's cell.

They grant or revoke access to a share while the server is stopped. `workflows.power` has the host mount the share when
the server starts.
"""

from __future__ import annotations

from kilonova.bus.guest_commands import CommandId, Unmount, guest_unmount
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.storage.shares import ATTACHING, DETACHING, ERROR, INACTIVE, ShareParams
from kilonova.core.server import ServerShare
from kilonova.db.queries import shares as rows
from kilonova.sql.connection import Connection
from kilonova.workflows.engine.step import (
    NOTHING,
    TRIES,
    Done,
    Failure,
    NoState,
    Outcome,
    Parked,
    Run,
    Step,
    Workflow,
    Write,
    declare,
)
from kilonova.workflows.steps import agent_commands, guest_shares, share_access
from kilonova.workflows.steps.preempt import wait_for_workflows

ShareRun = Run[ShareParams, NoState]


@declare
def attach_share() -> Workflow[ShareParams, NoState]:
    """Give a server's host access to a share. After a failure the share is in "error", and can be detached."""
    return Workflow(
        "attach_share",
        ShareParams,
        NoState,
        (
            Step(
                "grant",
                agent_commands.retry_while_unreachable(grant, lambda run: run.order.host),
                undo_grant,
                why="The host can mount the share at the next start of the server.",
                tries=TRIES,
            ),
        ),
        on_done=on_attach_done,
        on_failed=on_attach_failed,
    )


@declare
def detach_share() -> Workflow[ShareParams, NoState]:
    """Detach a share from a stopped server. After a failure the share is in "error", and can be detached again."""
    return Workflow(
        "detach_share",
        ShareParams,
        NoState,
        (
            Step(
                "wait",
                wait_for_workflows(lambda run: run.params.after),
                NOTHING,
                why="The server may be starting with the share, or the share may still be on its way to it.",
            ),
            Step(
                "unmount",
                unmount,
                NOTHING,
                why="The share is still mounted if the guest has stopped by itself.",
            ),
            Step(
                "revoke",
                revoke,
                NOTHING,
                why="The host does not use the share any more.",
                tries=10,
            ),
        ),
        on_done=on_detach_done,
        on_failed=on_detach_failed,
    )


def _build_unmount_request(_api: ApiContext, run: ShareRun, ticket: CommandId) -> Unmount:
    return Unmount(ticket, (guest_shares.describe(run.params.share),))


unmount = agent_commands.build_command_step(
    guest_unmount, _build_unmount_request, lambda run: run.order.host, agent_commands.fail, seconds=600
)


def _find_share(api: ApiContext, run: ShareRun) -> ServerShare | None:
    """Return the share's current row, or None if it is no longer attached to the server."""
    server_shares = rows.list_for_server(api.cells.database(run.database), run.subject)
    return next((share for share in server_shares if share.uuid == run.params.share.uuid), None)


def grant(api: ApiContext, run: ShareRun) -> Outcome[NoState]:
    """Grant the server's host access to a Manila share, and wait until the access rule is active.

    The rule's `access_to` is first stored in the database. Other servers then see that the rule is in use, and do not
    revoke it.

    Raises AccessRefused if the rule fails, and HostUnreachable if the host's agent does not respond.
    """
    share = _find_share(api, run)
    if share is None:
        return Done()
    if share.access_to is None:
        uuid, grantee = share.uuid, _get_grantee(api, run)
        return Parked((), 0.0, lambda connection: rows.set_access(connection, uuid, grantee))
    return Done() if share_access.grant(api, share) else share_access.wait(api, run, share, "not active yet")


def _get_grantee(api: ApiContext, run: ShareRun) -> str:
    """Return the address of the server's host, or the server's own user for CEPHFS."""
    host = run.order.host
    if run.params.share.share_proto == "CEPHFS" or host is None:
        return f"kilonova-{run.subject}"
    return share_access.get_host_address(api, run.ctx, host)


def revoke(api: ApiContext, run: ShareRun) -> Outcome[NoState]:
    """Revoke the access to the share, and wait until the rule is deleted. Raises AccessRefused if that fails."""
    share = _find_share(api, run)
    if share is None:
        return Done()
    if not share_access.revoke(api, api.cells.database(run.database), share):
        return share_access.wait(api, run, share, "not deleted yet")
    uuid = share.uuid
    return Done(write=lambda connection: rows.set_access(connection, uuid, None))


def undo_grant(api: ApiContext, run: ShareRun) -> Outcome[NoState]:
    """Revoke the access after a failed attachment. If Manila fails at that too, the rule stays until the detachment."""
    try:
        return revoke(api, run)
    except share_access.AccessRefused:
        return Done()


def _set_status(connection: Connection, run: ShareRun, before: str, status: str) -> None:
    rows.set_status(connection, run.subject, [run.params.share.share_id], status, before=[before])


def on_attach_done(_api: ApiContext, run: ShareRun) -> Write:
    """Set the share to "inactive": it is mounted when the server next starts."""
    return lambda connection: _set_status(connection, run, ATTACHING, INACTIVE)


def on_attach_failed(_api: ApiContext, run: ShareRun, _failure: Failure) -> Write:
    """Set a share's status to "error" after attaching it to a server failed.

    The share is not mounted when the server next starts, unless revoking its access rule failed too.
    """
    return lambda connection: _set_status(connection, run, ATTACHING, ERROR)


def on_detach_done(_api: ApiContext, run: ShareRun) -> Write:
    """Delete the share's row."""
    return lambda connection: rows.delete(connection, run.params.share.uuid)


def on_detach_failed(_api: ApiContext, run: ShareRun, _failure: Failure) -> Write:
    """Set the share to "error", because it may still be mounted or have its access rule."""
    return lambda connection: _set_status(connection, run, DETACHING, ERROR)
