"""Converts an unexpected exception in a plug-in into a NoValidHost error that names the plug-in."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from contextlib import contextmanager

from kilonova.core.errors import KilonovaError
from kilonova.core.scheduling.errors import NoValidHost

LOG = logging.getLogger(__name__)


@contextmanager
def as_no_valid_host(kind: str, name: str) -> Iterator[None]:
    """Log an unexpected exception in the block, and raise NoValidHost with the plug-in's kind and name instead.

    A KilonovaError is re-raised unchanged.
    """
    try:
        yield
    except KilonovaError:
        raise
    except Exception as error:
        LOG.exception("%s %s failed", kind, name)
        raise NoValidHost(reason=f"{kind} {name} failed ({type(error).__name__}).") from error
