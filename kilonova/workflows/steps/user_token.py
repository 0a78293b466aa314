"""Access to the requesting user's token, so that a workflow step can call other services as that user.

The API stores the token, encrypted, in the workflow's parameters, and it is erased when the workflow ends. A service
token keeps it usable after it expires, but not after it is revoked. So it is sent only with calls that other services
must attribute to the user, never for undo or cleanup.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from contextlib import contextmanager

from kilonova.clients.rest import RemoteUnauthorized
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.password_encryption import PasswordUnreadable
from kilonova.core.context import Context
from kilonova.core.errors import Forbidden
from kilonova.workflows.engine.step import AnyRun

LOG = logging.getLogger(__name__)


class UserTokenRefused(Forbidden):
    """Another service rejected the user's token. Retrying would not help."""

    code = "user_token_refused"
    message = (
        "The {service} service no longer accepts the token of the request. It was revoked, its user was removed, or the"
        " service does not accept Compute's service token."
    )


def get(api: ApiContext, run: AnyRun) -> str | None:
    """Return the user's decrypted token, or None if the workflow has no token that this conductor can decrypt."""
    if run.order.sealed_token is None:
        return None
    try:
        return api.passwords.open(run.order.sealed_token)
    except PasswordUnreadable:
        LOG.warning("%s %s cannot act as its user: [DEFAULT] password_keys lacks the key of the API", run.name, run.id)
        return None


@contextmanager
def as_user(api: ApiContext, run: AnyRun) -> Iterator[Context]:
    """Yield the request's context with the user's token, if available. A 401 in the block raises UserTokenRefused."""
    user = run.ctx.with_token(get(api, run))
    try:
        yield user
    except RemoteUnauthorized as error:
        if user.auth_token is None:
            raise
        raise UserTokenRefused(service=error.details["service"]) from error
