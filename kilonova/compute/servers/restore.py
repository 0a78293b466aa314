"""Restoring soft-deleted servers, which exist if `[DEFAULT] reclaim_instance_interval` is set."""

from __future__ import annotations

from kilonova.compute import quotas
from kilonova.compute.api_context import ApiContext
from kilonova.compute.crash_safe_call import begin_call
from kilonova.compute.servers.lookup import FoundServer
from kilonova.compute.servers.quota_refund import refund
from kilonova.core.context import Context
from kilonova.core.server import Server
from kilonova.db.queries import build_requests
from kilonova.db.queries.workflows.new_workflow import NO_PARAMS


def restore(api: ApiContext, ctx: Context, found: FoundServer) -> None:
    """Start restoring a soft-deleted server, which counts against the quota again.

    Quota usage and the server are in different databases, so one transaction cannot change both. The workflow is stored
    first, so that it can release the quota if this process dies.

    Raises ServersOverQuota, LimitExceeded, and the errors of `start_action`.
    """
    call = begin_call(api, ctx, found, "restore", lambda _connection: NO_PARAMS)
    with call.guard():
        _charge_quota(api, found.server)
    call.proceed(NO_PARAMS, remove=lambda: refund(call))


def _charge_quota(api: ApiContext, server: Server) -> None:
    """Charge the server to its project's and user's quotas again, if it fits."""
    owner = Context(user_id=server.user_id, project_id=server.project_id, overwrite=False)
    spec = build_requests.get_specs(api.cells.api, [server.uuid])[server.uuid]
    fit = quotas.build_quota_check(api, owner, spec)
    with api.cells.api.write() as connection:
        fit(connection, 1, 1)
        build_requests.queue_delete(connection, server.uuid, queued=False)
