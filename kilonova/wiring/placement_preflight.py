"""Checks Placement when a scheduler starts, so that problems are logged before the first request fails."""

from __future__ import annotations

import logging
from typing import Final, Protocol

from kilonova.clients.auth import CredentialsUnusable, is_credentials_rejected
from kilonova.clients.rest import Doc, RemoteForbidden, RemoteUnavailable
from kilonova.core.errors import KilonovaError

LOG = logging.getLogger(__name__)

_UNKNOWN_PROVIDER: Final = "00000000-0000-0000-0000-000000000000"


class Placement(Protocol):
    """The part of the Placement client that the start-up check uses."""

    def list_providers(self, *, uuid: str) -> list[Doc]: ...


def check_placement(placement: Placement) -> None:
    """Check that Placement accepts the scheduler's credentials. Raises CredentialsUnusable if not.

    An unreachable Placement is only logged as a warning, because it may start later.
    """
    try:
        placement.list_providers(uuid=_UNKNOWN_PROVIDER)
    except RemoteForbidden as error:
        raise CredentialsUnusable(reason=error.text.rstrip(".")) from error
    except RemoteUnavailable as error:
        if is_credentials_rejected(error):
            raise CredentialsUnusable(reason=error.text.rstrip(".")) from error
        _warn(error)
    except KilonovaError as error:
        _warn(error)


def _warn(error: KilonovaError) -> None:
    LOG.warning("No server gets a host until Placement can be asked. %s", error.text)
