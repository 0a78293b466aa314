"""Handling of transient errors (unavailable database, exhausted system resource): 503 with Retry-After."""

from __future__ import annotations

import logging
from typing import Final

from kilonova.core.errors import TryAgain
from kilonova.sql.error_kinds import format_error
from kilonova.sql.transient_errors import to_try_again

LOG = logging.getLogger(__name__)

RETRY_AFTER_SECONDS: Final = "3"
"""Seconds after which a client should retry its request."""
RETRY_AFTER: Final = (("Retry-After", RETRY_AFTER_SECONDS),)


def to_retry_error(error: Exception, operation: str) -> TryAgain | None:
    """Log a transient error and return the TryAgain to send with RETRY_AFTER; return None for other errors."""
    retry_error = to_try_again(error)
    if retry_error is not None:
        LOG.error("%s failed for now: %s", operation, format_error(error))
    return retry_error
