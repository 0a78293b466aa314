"""Replacement of a stopped server's volume attachment by a new one, for `nova-manage volume_attachment refresh`.

Only the databases are needed here. A conductor finds the workflow `refresh_volume` in the journal, and does the work.
"""

from __future__ import annotations

from typing import Any, Final

import msgspec

from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import actions
from kilonova.compute.servers.action_start import accept_action
from kilonova.compute.servers.lookup import FoundServer, require_cell
from kilonova.core.concurrency import host_waits
from kilonova.core.context import Context
from kilonova.core.errors import Invalid, KilonovaError, NotFound, Unavailable
from kilonova.core.server import BlockDevice
from kilonova.db.queries import block_devices
from kilonova.db.queries.workflows import workflow_progress
from kilonova.sql.engine import Database

_ACTION: Final = actions.ROWS["refresh-volume"]


class NoSuchAttachment(NotFound):
    code, message = "no_such_attachment", "Instance {server} has no volume {volume}."


class ConnectorOfOtherHost(Invalid):
    code = "connector_of_other_host"
    message = (
        "The connector is that of the host {connector}, but instance {server} is on {host}. Run"
        " `nova-manage volume_attachment get_connector` there."
    )


class RefreshFailed(KilonovaError):
    code, message = "refresh_failed", "The attachment of volume {volume} was not refreshed: {reason}"


class RefreshTimeout(Unavailable):
    """The workflow took longer than `[DEFAULT] long_rpc_timeout`."""

    code = "refresh_timeout"
    message = (
        "The attachment of volume {volume} was not refreshed within {seconds} seconds. A conductor continues; the"
        " instance's list of actions shows the result."
    )


class RefreshVolume(msgspec.Struct, frozen=True, omit_defaults=True):
    """Parameters of the workflow `refresh_volume`. connector: the host's connector, in Cinder's format."""

    volume: str
    connector: dict[str, Any]


def get_device(database: Database, server: str, volume: str) -> BlockDevice:
    """Return the block device of a server's volume. Raises NoSuchAttachment."""
    for device in block_devices.list_for_server(database, server):
        if device.volume_id == volume:
            return device
    raise NoSuchAttachment(server=server, volume=volume)


def refresh(api: ApiContext, ctx: Context, found: FoundServer, volume: str, connector: dict[str, Any]) -> str:
    """Claim the server and journal the workflow. Returns the workflow's id.

    Raises, in Nova's order: NoSuchAttachment, the errors of `actions.check`, and ConnectorOfOtherHost.
    """
    server, cell = require_cell(found)
    database = api.cells.database(cell)
    get_device(database, server.uuid, volume)
    actions.check(api, _ACTION, server, ctx)
    if connector["host"] != server.host:
        raise ConnectorOfOtherHost(connector=connector["host"], server=server.uuid, host=server.host)
    with database.write() as connection:
        return accept_action(connection, api, ctx, cell, server, _ACTION, RefreshVolume(volume, connector)).id


def refresh_and_wait(api: ApiContext, ctx: Context, found: FoundServer, volume: str, connector: dict[str, Any]) -> None:
    """Call `refresh`, and wait for the workflow's end. Raises its errors, RefreshFailed and RefreshTimeout."""
    workflow = refresh(api, ctx, found, volume, connector)
    (database, tables), timeout = api.database(require_cell(found)[1]), api.settings.long_rpc_timeout
    end = host_waits.poll(lambda: workflow_progress.get_end(database, tables, workflow), timeout)
    if end is None:
        raise RefreshTimeout(volume=volume, seconds=timeout)
    if not end.succeeded:
        raise RefreshFailed(volume=volume, reason=end.error_text)
