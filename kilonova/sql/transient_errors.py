"""Detection of transient errors: exhausted disk, memory, threads or descriptors, or an unavailable database.

The database may be locked or unreachable. The operation itself is valid and should be retried: the API responds with
503 and Retry-After, and workflows wait and continue.
"""

from __future__ import annotations

import errno
import logging
import re
import sqlite3
from typing import Final

from kilonova.core.errors import KilonovaError, TryAgain, Unavailable
from kilonova.sql.error_kinds import get_driver_error, is_lock_conflict, is_sqlalchemy_error, is_unreachable

_DISK: Final = "The disk that keeps the cloud's data is full"
_MEMORY: Final = "There is no memory left for this request"
_DESCRIPTORS: Final = "There is no file descriptor left for this request"
_NO_LOCK: Final = re.compile(r"(can't|cannot) allocate (read )?lock")  # how CPython reports no memory for a lock
_BY_ERRNO: Final = {
    errno.ENOSPC: _DISK, errno.EDQUOT: _DISK, errno.ENOMEM: _MEMORY, errno.EMFILE: _DESCRIPTORS,
    errno.ENFILE: _DESCRIPTORS, errno.EIO: "The disk that keeps the cloud's data does not answer",
    errno.EROFS: "The disk that keeps the cloud's data cannot be written",
}  # fmt: skip


class TransientFailure(TryAgain):
    """A transient failure. API users see only its category; details such as a database's address are logged."""

    code, message = "shortage", "{what}; try again in a moment."


def to_try_again(error: BaseException) -> TryAgain | None:
    """Convert an error with a transient cause to a TryAgain exception. Returns None for any other error."""
    if isinstance(error, TryAgain):
        return error
    what = _describe(error)
    return None if what is None else TransientFailure(what=what)


def is_local(error: BaseException) -> bool:
    """Return whether the error is a transient failure of this host, not of a remote server."""
    if is_sqlalchemy_error(error):
        return isinstance(get_driver_error(error), sqlite3.Error) and is_unreachable(error)
    return not isinstance(error, TryAgain) and to_try_again(error) is not None


def log_failure(log: logging.Logger, error: Exception, text: str, *args: object) -> bool:
    """Log a background thread's failure, in one line if it is transient. Returns whether it is unexpected."""
    if to_try_again(error) is None and not (isinstance(error, Unavailable) and error.is_outage):
        log.error(text, *args, exc_info=error)
        return not isinstance(error, KilonovaError)
    log.warning(f"{text} for now: %s", *args, error)
    return False


def _describe(error: BaseException) -> str | None:
    if isinstance(error, MemoryError):
        return _MEMORY
    if isinstance(error, OSError):
        return _BY_ERRNO.get(error.errno or 0)
    if isinstance(error, ImportError):  # the loader of extension modules gives no errno
        return _MEMORY if "failed to map segment" in str(error) else None
    if isinstance(error, RuntimeError):
        if _NO_LOCK.fullmatch(str(error)):
            return _MEMORY
        return "There is no thread left for this request" if "start new thread" in str(error) else None
    if isinstance(error, sqlite3.OperationalError):
        return _describe_sqlite(error)
    if is_unreachable(error):
        return _describe_sqlite(getattr(error, "orig", None))
    return "Other requests were changing the same data" if is_lock_conflict(error) else None


def _describe_sqlite(error: BaseException | None) -> str | None:
    code = getattr(error, "sqlite_errorcode", None)
    if code == sqlite3.SQLITE_ERROR:
        return None
    return _DISK if code == sqlite3.SQLITE_FULL else "The database does not answer, or has no room for this request"
