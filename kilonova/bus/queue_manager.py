"""Setup of oslo.messaging's queue manager (`use_queue_manager`), which gives reply queues the same names at each start.

Two processes with the same `hostname` and `processname` would share a reply queue, and receive each other's replies.
"""

from __future__ import annotations

import errno
import hashlib
import itertools
import logging
import os
import socket
import tempfile
from functools import cache
from pathlib import Path
from typing import Any, Final

from oslo_concurrency import lockutils
from oslo_config import cfg

from kilonova.conf.errors import ConfigError
from kilonova.core import log

LOG = logging.getLogger(__name__)
_RABBIT: Final = "oslo_messaging_rabbit"


def configure(options: Any, state_path: str) -> None:
    """Give the queue manager a lock directory, and a name that no other process on the host has.

    options: the options of one bus. Raises ConfigError if the lock directory is not writable.
    """
    if not options[_RABBIT].use_queue_manager:
        return
    if (service := log.get_process_service()) is None:
        # An operator's command may run as root. A service could then not write to the queue manager's files.
        options.set_override("use_queue_manager", False, _RABBIT)
        return
    locks = _get_lock_path(options, state_path)
    try:
        locks.mkdir(parents=True, exist_ok=True)
        tempfile.TemporaryFile(dir=locks).close()
    except OSError as error:
        raise ConfigError(
            f"[oslo_concurrency] lock_path cannot be used: use_queue_manager cannot write to {locks}: {error.strerror}."
        ) from None
    cfg.CONF.set_override("lock_path", str(locks), "oslo_concurrency")  # the library reads only the global object
    options.set_default("processname", service, _RABBIT)
    name, _ = _reserve_name(options[_RABBIT].hostname, options[_RABBIT].processname)
    options.set_override("processname", name, _RABBIT)


def check_lock_path(options: Any, state_path: str) -> None:
    """Warn if this user, who need not be the service's, could not write the queue manager's locks. Creates nothing."""
    locks = _get_lock_path(options, state_path).absolute()
    existing = next(path for path in (locks, *locks.parents) if os.path.exists(path))
    if options[_RABBIT].use_queue_manager and not (existing.is_dir() and os.access(existing, os.W_OK | os.X_OK)):
        LOG.warning("[oslo_concurrency] lock_path: use_queue_manager needs %s, to which this user cannot write.", locks)


def _get_lock_path(options: Any, state_path: str) -> Path:
    return Path(lockutils.get_lock_path(options) or Path(state_path, "locks"))


@cache
def _reserve_name(hostname: str, wanted: str) -> tuple[str, socket.socket]:
    """Return the first unused name of `wanted`, `wanted.2` and so on, and the socket that reserves it.

    The socket is abstract, so the kernel releases the name when the process ends.
    """
    holder, numbers, name = socket.socket(socket.AF_UNIX), itertools.count(2), wanted
    while True:
        try:
            holder.bind(f"\0kilonova-queues-{hashlib.sha256(f'{hostname}:{name}'.encode()).hexdigest()}")
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
            name = f"{wanted}.{next(numbers)}"
        else:
            return name, holder
