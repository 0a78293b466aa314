"""Parts of the steps that copy a server's root disk into an image. Each can be repeated.

The image's id is chosen before, as a parameter of the workflow. The image service never gives an id out twice, so a
conductor that wakes up late cannot make a second image, nor one that was deleted.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

from kilonova.bus.guest_commands import Snapshot, Ticket, guest_snapshot
from kilonova.clients.images import ImageConflict
from kilonova.clients.rest import RemoteUnauthorized, RemoteUnavailable
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.image_record import record_of
from kilonova.compute.servers.lookup import ServerNotFound
from kilonova.db.queries import servers
from kilonova.workflows.engine.step import AnyRun, CommandFailed, Outcome, StepFunction
from kilonova.workflows.steps import guests, user_token

_UPLOAD_SECONDS: Final = 6 * 3600  # a terabyte at 50 MB/s


def create(api: ApiContext, run: AnyRun, image: str, name: str) -> None:
    """Create the record, without data, in the server's project. Raises QuotaExceeded and Unavailable."""
    server = servers.get(api.cells.database(run.database), run.subject)
    if server is None:
        raise ServerNotFound(server=run.subject)
    with suppress(ImageConflict), user_token.as_user(api, run) as user:
        images = api.images.as_user(user) if user.project_id == server.project_id else api.images
        images.create(record_of(api, server, image, name))


def upload(image: Callable[[AnyRun], str | None], owner: Callable[[ApiContext, AnyRun], str]) -> StepFunction[Any, Any]:
    """A step function: the agent of the order's host uploads the root disk into `image(run)`, unless that is None.

    owner: the image's project. The agent gets the user's token if it is of that project, whose limits then apply.

    It fails with the code of ImageNotFound if somebody has deleted the record, and is Unavailable, for the step's
    `tries`, while the image service is away or has not noticed yet that an earlier upload broke off.
    """

    def build(api: ApiContext, run: AnyRun, ticket: Ticket) -> Snapshot:
        token = user_token.of(api, run) if run.ctx.project_id == owner(api, run) else None
        return Snapshot(ticket, str(image(run)), token)

    send = guests.host_command(
        guest_snapshot,
        build=build,
        host=lambda run: run.order.host if image(run) else None,
        on_agent_down=guests.fail,
        seconds=_UPLOAD_SECONDS,
    )

    def do(api: ApiContext, run: AnyRun) -> Outcome[Any]:
        try:
            return send(api, run)
        except CommandFailed as error:
            if error.error_code in (RemoteUnavailable.code, ImageConflict.code):
                raise RemoteUnavailable(error.text) from error
            if error.error_code == RemoteUnauthorized.code and run.order.sealed_token:
                raise user_token.UserTokenRefused(service="image") from error
            raise

    return do


def delete(api: ApiContext, image: str | None) -> None:
    """Delete the image, if there is one. Raises Unavailable, RemoteForbidden if it is protected, and ImageConflict."""
    if image:
        api.images.delete(image)
