"""Translates libvirt, subprocess and OS errors into the errors of the driver protocols."""

from __future__ import annotations

import logging
import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

from kilonova.core.errors import KilonovaError
from kilonova.virt.driver import GuestFailed, GuestNotFound, HypervisorUnreachable
from kilonova.virt.libvirt.host.python_binding import libvirt

LOG = logging.getLogger(__name__)

_PATH_OR_ADDRESS: Final = re.compile(
    r"""(?<=')/[^']*(?=') | (?<=")/[^"]*(?=")   # a quoted path, which may have spaces
    | (?<![\w+])[\w+]+://[^\s'"]+               # a URI; searching within words would take quadratic time
    | (?<![\w/])/[^\s'":,]+                     # a path
    | \b\d{1,3}(\.\d{1,3}){3}\b""",
    re.VERBOSE,
)
_MAX_REASON_LENGTH: Final = 300


@contextmanager
def translate(server: str, failure: type[KilonovaError] = GuestFailed) -> Iterator[None]:
    """Translate libvirt, subprocess and OS errors that the block raises into driver errors.

    Raises HypervisorUnreachable for a lost connection, GuestNotFound for a missing domain, and `failure` otherwise.
    """
    try:
        yield
    except (libvirt.libvirtError, OSError, subprocess.SubprocessError) as error:
        if is_connection_lost(error):
            raise HypervisorUnreachable from error
        if isinstance(error, libvirt.libvirtError) and error.get_error_code() == libvirt.VIR_ERR_NO_DOMAIN:
            raise GuestNotFound(server=server) from error
        LOG.warning("The hypervisor failed for %s: %s %s", server, error, getattr(error, "stderr", None) or "")
        raise failure(reason=format_reason(error)) from error


@contextmanager
def ignore(*codes: int) -> Iterator[None]:
    """Suppress the errors of libvirt that have one of these codes."""
    try:
        yield
    except libvirt.libvirtError as error:
        if error.get_error_code() not in codes:
            raise


@contextmanager
def log_cleanup_failure(what: str) -> Iterator[None]:
    """Log a failure of the block instead of raising it, so that it does not replace the error that caused a cleanup.

    A lost connection to libvirt is raised, because the agent then repeats the whole command.
    """
    try:
        yield
    except (libvirt.libvirtError, OSError, subprocess.SubprocessError, KilonovaError) as error:
        if is_connection_lost(error):
            raise
        LOG.error("%s could not be cleaned up: %s %s", what, error, getattr(error, "stderr", None) or "")


def is_connection_lost(error: Any) -> bool:
    """Return whether the error means that libvirtd died or hung. The call may still have taken effect."""
    if not isinstance(error, libvirt.libvirtError):
        return isinstance(error, HypervisorUnreachable)
    from_transport = error.get_error_domain() in (libvirt.VIR_FROM_RPC, libvirt.VIR_FROM_REMOTE)
    broken = (libvirt.VIR_ERR_SYSTEM_ERROR, libvirt.VIR_ERR_INTERNAL_ERROR, libvirt.VIR_ERR_RPC)
    return from_transport and error.get_error_code() in broken


def format_reason(error: BaseException) -> str:
    """Return the error's text for the server's owner, with host paths and addresses removed."""
    text = getattr(error, "stderr", None) or getattr(error, "strerror", None) or error
    return _PATH_OR_ADDRESS.sub("…", " ".join(str(text).split()))[:_MAX_REASON_LENGTH]
