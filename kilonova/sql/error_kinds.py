"""Classification of database errors. It does not import SQLAlchemy, which agents have no other use for."""

from __future__ import annotations

import sqlite3
import sys
from typing import Any, Final

NODE_UNUSABLE: Final = frozenset((1047, 1290))
"""Error codes of a MariaDB node that is out of sync with its Galera cluster, or read-only after a failover."""
_MARIADB_CLIENT_ERRORS = range(2000, 3000)  # raised by the client library: no connection, or a broken one
_MARIADB_CONNECTION_REFUSED = (
    frozenset((1040, 1044, 1045, 1049, 1053, 1129, 1130, 1203, 1226, 1698, 1927)) | NODE_UNUSABLE
)
"""Server errors: too many connections, unknown user or database, host blocked, shutdown, connection killed."""
_SQLSTATE_UNREACHABLE = ("08", "28", "3D", "53", "57")
"""SQLSTATE classes: connection, authorization, unknown database, insufficient resources, operator intervention."""
_QUERY_CANCELED = "57014"  # a statement time-out or a cancel request


def is_sqlalchemy_error(error: BaseException, kind: str = "SQLAlchemyError") -> bool:
    """Return whether an error is an instance of the class of this name in `sqlalchemy.exc`."""
    return isinstance(error, getattr(sys.modules.get("sqlalchemy.exc"), kind, ()))


def get_driver_error(error: BaseException) -> Any:
    """Return the driver's error that an error of SQLAlchemy wraps, or None."""
    return getattr(error, "orig", None) if is_sqlalchemy_error(error, "DBAPIError") else None


def is_unreachable(error: BaseException) -> bool:
    """Return whether an error means that the database is unreachable, not that the statement is faulty.

    That covers timeouts and refused or dropped connections. OperationalError alone is not enough: PyMySQL raises it for
    a missing column value, psycopg for a deadlock, SQLite for a missing table.
    """
    if not is_sqlalchemy_error(error, "OperationalError"):
        return is_sqlalchemy_error(error, "InterfaceError") or is_sqlalchemy_error(error, "TimeoutError")
    cause = get_driver_error(error)
    number, state = next(iter(cause.args), None), getattr(cause, "sqlstate", None)
    if getattr(error, "connection_invalidated", False):
        return True
    if isinstance(number, int):
        return number in _MARIADB_CLIENT_ERRORS or number in _MARIADB_CONNECTION_REFUSED
    if state is not None:
        return state != _QUERY_CANCELED and state[:2] in _SQLSTATE_UNREACHABLE
    return getattr(cause, "sqlite_errorcode", None) != sqlite3.SQLITE_ERROR


def describe_unreachable(reason: str) -> str:
    """Return what an unreachable database does, given the driver's message. psycopg has no code for a failed login."""
    has_answered = reason.startswith(("FATAL:", "fe_sendauth:", "Access denied", "Unknown database"))
    return f"{'refuses the connection' if has_answered else 'does not answer'}: {reason}"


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
