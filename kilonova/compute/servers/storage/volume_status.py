"""The check that a server's volumes are `in-use`, so that they can be reconnected in a rebuild or rescue."""

from __future__ import annotations

from collections.abc import Iterable

from kilonova.compute.api_context import ApiContext
from kilonova.core.context import Context
from kilonova.core.errors import Conflict
from kilonova.core.server import BlockDevice, Server


class VolumeBusy(Conflict):
    """A volume of the server is not `in-use`, because another operation on it is in progress."""

    code, message = "volume_busy", "Instance {server} cannot be {done}: volume {volume} is {status}, not in-use"


def check_in_use(api: ApiContext, ctx: Context, server: Server, devices: Iterable[BlockDevice], done: str) -> None:
    """Raise VolumeBusy unless all volumes are `in-use`. done: the action for the message, such as "rebuilt"."""
    for device in devices:
        if device.volume_id:
            status = api.volumes.show(ctx, device.volume_id)["status"]
            if status != "in-use":
                raise VolumeBusy(server=server.uuid, done=done, volume=device.volume_id, status=status)
