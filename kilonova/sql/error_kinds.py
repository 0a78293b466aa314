"""Classification of database errors. It does not import SQLAlchemy, which agents have no other use for."""

from __future__ import annotations

import sqlite3
import sys
from typing import Any

from kilonova.sql.server_sessions import PROBLEMS

_MARIADB_CLIENT_ERRORS = range(2000, 3000)  # raised by the client library: no connection, or a broken one
_MARIADB_NODE_UNUSABLE = frozenset((
    1047,  # a Galera node outside the primary component
    1290, 1792, 1836,  # read-only
    1053, 1152, 1184, 1927, 4031,  # the server shuts down, or has ended the session
    1158, 1159, 1160, 1161,  # the server's network errors
    1180, 3100,  # replication failed during COMMIT
    9001, 9002,  # ProxySQL has no backend
))  # fmt: skip
_MARIADB_REFUSED = frozenset((
    1044, 1045, 1049, 1129, 1130, 1698,  # unknown user or database, host blocked
    1021, 1037, 1038, 1040, 1041, 1114, 1135, 1203, 1226,  # no disk space, memory, thread or connection
))  # fmt: skip
_SQLSTATE_NODE_UNUSABLE = ("08", "25006", "25P03", "25P04", "57P")
"""Beginnings of SQLSTATEs: connection (also PgBouncer's errors), read-only, transaction timeouts, shutdown or start."""
_SQLSTATE_REFUSED = ("28", "3D", "53", "58")  # authorization, unknown database, insufficient resources, I/O error
_LOCK_CONFLICTS = (1205, 1213, 1317, "40001", "40P01", "55P03")
"""Lock timeouts, deadlocks and serialization failures. Galera also interrupts the statement that loses a conflict."""
_REFUSALS = ("FATAL:", "fe_sendauth:", "Access denied", "Unknown database")  # psycopg has no code for a failed login


def is_sqlalchemy_error(error: BaseException, kind: str = "SQLAlchemyError") -> bool:
    """Return whether an error is an instance of the class of this name in `sqlalchemy.exc`."""
    return isinstance(error, getattr(sys.modules.get("sqlalchemy.exc"), kind, ()))


def get_driver_error(error: BaseException) -> Any:
    """Return the driver's error that an error of SQLAlchemy wraps, or None."""
    return getattr(error, "orig", None) if is_sqlalchemy_error(error, "DBAPIError") else None


def _get_code(cause: Any) -> int | str | None:
    """Return MariaDB's error number or PostgreSQL's SQLSTATE of a driver's error."""
    number = next(iter(cause.args), None)
    return number if isinstance(number, int) else getattr(cause, "sqlstate", None)


def is_node_unusable(cause: BaseException) -> bool:
    """Return whether a driver's error calls for a new connection, which a load balancer may give to another node."""
    code = _get_code(cause)
    if isinstance(code, str):
        return code.startswith(_SQLSTATE_NODE_UNUSABLE)
    if code is None:  # the driver has lost its place in the protocol, as after a proxy's last message
        return type(cause).__name__ == "InternalError" and not isinstance(cause, sqlite3.Error)
    return code in _MARIADB_CLIENT_ERRORS or code in _MARIADB_NODE_UNUSABLE


def has_server_refused(cause: BaseException) -> bool:
    """Return whether a driver's error comes from a running server, such as one that has too many connections."""
    code = _get_code(cause)
    if isinstance(code, int):
        return code not in _MARIADB_CLIENT_ERRORS
    return code is not None or format_error(cause).startswith(_REFUSALS)


def is_unreachable(error: BaseException) -> bool:
    """Return whether an error means that the database is unavailable, not that the statement is faulty.

    That covers timeouts, refused or dropped connections, and read-only servers. The class does not tell: PyMySQL raises
    OperationalError for a missing column value, SQLite for a missing table, and psycopg InternalError on a standby.
    """
    if is_sqlalchemy_error(error, "InterfaceError") or is_sqlalchemy_error(error, "TimeoutError"):
        return True
    if (cause := get_driver_error(error)) is None:
        return False
    if getattr(error, "connection_invalidated", False) or is_node_unusable(cause):
        return True
    if (code := _get_code(cause)) is not None:
        return code.startswith(_SQLSTATE_REFUSED) if isinstance(code, str) else code in _MARIADB_REFUSED
    is_faulty = getattr(cause, "sqlite_errorcode", None) == sqlite3.SQLITE_ERROR
    return is_sqlalchemy_error(error, "OperationalError") and not is_faulty


def is_lock_conflict(error: BaseException) -> bool:
    """Return whether a statement failed because of another transaction, so that a later attempt may succeed."""
    cause = get_driver_error(error)
    return cause is not None and _get_code(cause) in _LOCK_CONFLICTS


def describe_unreachable(reason: str) -> str:
    """Return what an unreachable database does, given the driver's message."""
    if reason in PROBLEMS:
        return f"is unavailable: {reason}"
    return f"{'refuses the connection' if reason.startswith(_REFUSALS) else 'does not answer'}: {reason}"


def is_value_refused(error: BaseException) -> bool:
    """Return whether the database refused a value, for example as too long for its column."""
    return is_sqlalchemy_error(error, "DataError")


def format_error(error: BaseException) -> str:
    """Return the driver's message as one line, without the address that psycopg puts before it."""
    cause = getattr(error, "orig", None) or error
    message = cause.args[-1] if cause.args and isinstance(cause.args[-1], str) else str(cause)
    lines = [line.strip() for line in message.splitlines() if line.strip()] or [type(cause).__name__]
    line = next((line for line in lines if "failed: " in line), lines[0])
    return line.rpartition("failed: ")[2].rstrip(".")


def is_database_error(error: BaseException) -> bool:
    """Return whether SQLAlchemy or the SQLite driver raised the error."""
    return is_sqlalchemy_error(error) or isinstance(error, sqlite3.Error)
