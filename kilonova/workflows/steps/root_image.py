"""Idempotent helpers for steps that upload a server's root disk as an image.

The image's id is chosen in advance, as a parameter of the workflow. The image service never reuses an id, so a stalled
conductor can neither create a second image nor recreate a deleted image.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

from kilonova.bus.guest_commands import CommandId, UploadSnapshot, guest_snapshot
from kilonova.clients.images import ImageConflict
from kilonova.clients.rest import RemoteUnauthorized, RemoteUnavailable
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.lookup import ServerNotFound
from kilonova.compute.servers.snapshot_properties import build_image_record
from kilonova.db.queries import servers
from kilonova.workflows.engine.step import AnyRun, CommandFailed, Outcome, StepFunction
from kilonova.workflows.steps import agent_commands, user_token

_UPLOAD_SECONDS: Final = 6 * 3600  # a terabyte at 50 MB/s


def create(api: ApiContext, run: AnyRun, image: str, name: str) -> None:
    """Create the image record, without data, in the server's project. Raises QuotaExceeded or Unavailable."""
    server = servers.get(api.cells.database(run.database), run.subject)
    if server is None:
        raise ServerNotFound(server=run.subject)
    with suppress(ImageConflict), user_token.as_user(api, run) as user:
        images = api.images.as_user(user) if user.project_id == server.project_id else api.images
        images.create(build_image_record(api, run.ctx, server, image, name))


def upload(image: Callable[[AnyRun], str | None], owner: Callable[[ApiContext, AnyRun], str]) -> StepFunction[Any, Any]:
    """Return a step function that has the server's agent upload the root disk into `image(run)`, unless that is None.

    owner: returns the image's project. The agent gets the user's token if it is scoped to that project, whose limits
    then apply.

    The step fails with the code of ImageNotFound if the image was deleted. It raises Unavailable, and so is retried,
    while the image service is unreachable or has not yet noticed that an earlier upload was interrupted.
    """

    def build(api: ApiContext, run: AnyRun, ticket: CommandId) -> UploadSnapshot:
        token = user_token.get(api, run) if run.ctx.project_id == owner(api, run) else None
        return UploadSnapshot(ticket, str(image(run)), token)

    send = agent_commands.build_command_step(
        guest_snapshot,
        build=build,
        host=lambda run: run.order.host if image(run) else None,
        on_agent_down=agent_commands.fail,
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
    """Delete the image, unless `image` is None.

    Raises Unavailable, ImageConflict, or RemoteForbidden if the image is protected.
    """
    if image:
        api.images.delete(image)
