"""The data of a server notification, read in the transaction whose change it reports."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from datetime import datetime
from typing import Any

from kilonova.bus.notification_payloads import Fault
from kilonova.bus.notifications import Notifications
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.server import BlockDevice, Server, ServerExtra, ServerShare
from kilonova.db.queries import block_devices, servers, shares
from kilonova.sql.connection import Connection


@dataclass(frozen=True, slots=True)
class NotificationContext:
    """The data from which a server notification is built. Its functions are called in the sending thread.

    phase: start, end or error; empty for notifications without phases.
    params: the workflow's parameters.
    devices, shares: None unless the configuration asks for them.
    guest: the server's name on the hypervisor.
    period: start and end of the audit period.
    host, source: the publisher's host and service, if they are not the server's host and the usual service.
    before: the server before the change that `instance.update` reports.
    get_images_url: returns the URL of the image service.
    """

    server: Server
    ctx: Context
    phase: str = ""
    failure: Fault | None = None
    params: Any = None
    extra: Callable[[], ServerExtra] = ServerExtra
    tags: Sequence[str] = ()
    devices: Sequence[BlockDevice] | None = None
    shares: Sequence[ServerShare] | None = None
    guest: str = ""
    period: tuple[datetime, datetime] | None = None
    host: str | None = None
    source: str = ""
    before: Server | None = None
    get_images_url: Callable[[], str] | None = None


def read_context(
    notifications: Notifications, connection: Connection, server: Server, ctx: Context, **fields: Any
) -> NotificationContext:
    """Return the data of a notification, with the server's tags, block devices and shares. fields: its other data."""
    options = notifications.options
    return NotificationContext(
        server,
        ctx,
        tags=servers.read_tags(connection, server.uuid),
        devices=block_devices.read(connection, server.uuid) if options.block_devices else None,
        shares=shares.read(connection, server.uuid) if options.shares else None,
        **fields,
    )
