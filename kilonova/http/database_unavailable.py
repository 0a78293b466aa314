"""Responses while the database is unavailable or the machine lacks a resource: 503 with Retry-After."""

from __future__ import annotations

import logging
from typing import Final

from kilonova.core.errors import TryAgain
from kilonova.sql.connectivity import format_error
from kilonova.sql.deadlocks import is_deadlock
from kilonova.sql.transient_errors import TransientFailure, to_try_again

LOG = logging.getLogger(__name__)

AGAIN_AFTER: Final = "3"
"""Seconds after which a client shall repeat its request."""
RETRY_AFTER: Final = (("Retry-After", AGAIN_AFTER),)


def come_again(error: Exception, what: str) -> TryAgain | None:
    """Log an error that will pass, and return the error to answer with RETRY_AFTER instead; None for other errors."""
    found = (
        TransientFailure(what="Other requests were changing the same data")
        if is_deadlock(error)
        else to_try_again(error)
    )
    if found is not None:
        LOG.error("%s failed for now: %s", what, format_error(error))
    return found
