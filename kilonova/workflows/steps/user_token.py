"""Lets a step act as the user who has ordered its workflow.

The request seals the user's token in the workflow's order, which the journal erases at the end. A service token keeps
it valid after its expiry, but not after its revocation. So only calls that other services must attribute to the user
send it; undo and clean-up never do.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from contextlib import contextmanager

from kilonova.clients.rest import RemoteUnauthorized
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.password_seal import PasswordUnreadable
from kilonova.core.context import Context
from kilonova.core.errors import Forbidden
from kilonova.workflows.engine.step import AnyRun

LOG = logging.getLogger(__name__)


class UserTokenRefused(Forbidden):
    """Repeating the call would not help."""

    code = "user_token_refused"
    message = (
        "The {service} service no longer accepts the token of the request. It was revoked, its user was removed, or the"
        " service does not accept Compute's service token."
    )


def of(api: ApiContext, run: AnyRun) -> str | None:
    """Return the user's token; None if the workflow has none that this conductor can read."""
    if run.order.sealed_token is None:
        return None
    try:
        return api.passwords.open(run.order.sealed_token)
    except PasswordUnreadable:
        LOG.warning("%s %s cannot act as its user: [DEFAULT] password_keys lacks the key of the API", run.name, run.id)
        return None


@contextmanager
def as_user(api: ApiContext, run: AnyRun) -> Iterator[Context]:
    """The context of the request with the user's token, if there is one. A 401 in the block raises UserTokenRefused."""
    user = run.ctx.with_token(of(api, run))
    try:
        yield user
    except RemoteUnauthorized as error:
        if user.auth_token is None:
            raise
        raise UserTokenRefused(service=error.details["service"]) from error
