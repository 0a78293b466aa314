"""Database URLs: validation, and the default driver of each dialect.

`postgresql://` uses psycopg, `mysql://` and `mariadb://` use PyMySQL, unless the URL names another driver.
"""

from __future__ import annotations

import configparser
import re
import ssl
from collections.abc import Callable
from functools import partial
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy.engine import URL, make_url

from kilonova.core.errors import Invalid
from kilonova.core.url_masking import mask_database_url

_DRIVERS: Final = {
    "sqlite": "sqlite", "postgresql": "postgresql+psycopg", "mysql": "mysql+pymysql", "mariadb": "mariadb+pymysql",
}  # fmt: skip
_PACKAGES: Final = {"postgresql": "psycopg[binary]", "mysql": "PyMySQL", "mariadb": "PyMySQL"}
"""The packages of the default drivers."""
_PREPARE: Final = "prepare_threshold"
_UNENCODABLE: Final = re.compile("[\0\ud800-\udfff]")
_OPTION_ERRORS: Final = (
    ValueError, TypeError, AttributeError, OverflowError, RuntimeError, configparser.Error, ssl.SSLError,
    FileNotFoundError, IsADirectoryError, PermissionError,
)  # fmt: skip
"""What SQLAlchemy and the drivers raise for a host name or an option of a URL, or for a file that an option names."""


class DatabaseUrlInvalid(Invalid):
    code, message = "database_address_unusable", "The database address {address} cannot be used: {reason}."


def parse(text: str) -> URL:
    """Parse a database URL and add the default driver if it names none. Raises DatabaseUrlInvalid."""
    try:
        url = make_url(text)
    except (sa.exc.ArgumentError, ValueError) as error:
        reason = "it has not the form DIALECT://USER:PASSWORD@HOST/DATABASE"
        raise DatabaseUrlInvalid(address=mask_database_url(text), reason=reason) from error
    kind = url.get_backend_name()
    if kind not in _DRIVERS:
        known = ", ".join(_DRIVERS)
        raise DatabaseUrlInvalid(address=mask_database_url(text), reason=f"{kind} is none of {known}")
    if mistake := _find_mistake(text, url):
        raise DatabaseUrlInvalid(address=mask_database_url(text), reason=mistake)
    return url if "+" in url.drivername else url.set(drivername=_DRIVERS[kind])


def _find_mistake(text: str, url: URL) -> str | None:
    if _UNENCODABLE.search(text) or "%00" in text:
        return "it has a null character, or is not UTF-8"
    if url.drivername.count("+") > 1:
        return "it names more than one driver"
    if "@" in (url.host or ""):  # the driver's errors would show the rest of the password as the host's name
        return "an @ in its password must be written as %40"
    if not 0 <= (url.port or 0) <= 65535:
        return "its port is not between 0 and 65535"
    return "it names no database" if not url.database and url.get_backend_name() != "sqlite" else None


def create_engine(url: URL, **options: Any) -> sa.Engine:
    """Create a SQLAlchemy engine. Raises DatabaseUrlInvalid if the driver is missing or rejects a URL option."""
    if _PREPARE in url.query and url.get_driver_name() == "psycopg":
        options["connect_args"] = {**options.get("connect_args", {}), _PREPARE: _parse_prepare_threshold(url)}
    try:
        engine = sa.create_engine(url, **options)
    except ModuleNotFoundError as error:
        kind = url.get_backend_name()
        remedy = f"; `pip install '{_PACKAGES[kind]}'` installs the default one" if kind in _PACKAGES else ""
        reason = f"the driver {error.name} is not installed{remedy}"
        raise DatabaseUrlInvalid(address=mask_password(url), reason=reason) from error
    except (sa.exc.ArgumentError, ValueError, TypeError) as error:
        reason = _format_reason(error)
        reason = reason if isinstance(error, sa.exc.ArgumentError) else f"one of its options is invalid: {reason}"
        raise DatabaseUrlInvalid(address=mask_password(url), reason=reason) from error
    dialect: Any = engine.dialect
    dialect.connect = partial(_connect, dialect.connect, dialect.loaded_dbapi)
    if url.get_driver_name() == "psycopg":
        sa.event.listen(engine, "connect", partial(_require_encoding, url), insert=True)
    return engine


def _connect(connect: Callable[..., Any], dbapi: Any, /, *arguments: Any, **options: Any) -> Any:
    """Open a connection. Raises the driver's InterfaceError if the driver cannot use the URL.

    Drivers read most options only now. The database then counts as unreachable, as it does with a wrong password.
    """
    try:
        return connect(*arguments, **options)
    except (*_OPTION_ERRORS, dbapi.ProgrammingError) as error:
        raise dbapi.InterfaceError(f"the driver cannot use the address: {_format_reason(error)}") from None


def _format_reason(error: Exception) -> str:
    """Return a library's error as one line. Some errors quote a part of the password, and get another text."""
    if isinstance(error, UnicodeEncodeError):
        return f"it has a character that {error.encoding} lacks"
    if isinstance(error, configparser.Error):
        return "its read_default_file is malformed"
    if isinstance(error, AttributeError) and error.name == "encoding":  # PyMySQL does not check the name
        return "its charset is unknown"
    return " ".join(str(error).split()).rstrip(".")


def _require_encoding(url: URL, connection: Any, _record: Any) -> None:
    """Reject a PostgreSQL database with SQL_ASCII encoding, for which psycopg returns all text as bytes.

    That encoding is the default of a cluster created without a UTF-8 locale.
    """
    if connection.info.parameter_status("client_encoding") == "SQL_ASCII":
        connection.close()
        reason = "its encoding is SQL_ASCII; create the database with `createdb -E UTF8 -T template0`"
        raise DatabaseUrlInvalid(address=mask_password(url), reason=reason)


def _parse_prepare_threshold(url: URL) -> int | None:
    """Convert the URL's `prepare_threshold` to a number, or to None for no prepared statements.

    SQLAlchemy would pass it to psycopg as text.
    """
    text = str(url.query[_PREPARE])
    if text.lower() == "none":
        return None
    if not re.fullmatch("[0-9]{1,18}", text):
        raise DatabaseUrlInvalid(address=mask_password(url), reason=f"{_PREPARE} is neither a number nor none")
    return int(text)


def mask_password(url: URL) -> str:
    """Return the URL as text without its password, for messages and logs."""
    return mask_database_url(url.render_as_string(hide_password=False))


def derive_url(text: str, ending: str) -> str:
    """Return the URL with `ending` appended to the database name, as used to derive the URL of cell0.

    For SQLite the ending goes before the file's suffix: `nova.sqlite` becomes `nova_cell0.sqlite`.
    """
    url = parse(text)
    name = url.database or ""
    stem, dot, suffix = name.rpartition(".") if url.get_backend_name() == "sqlite" else (name, "", "")
    if not stem or "/" in suffix:
        stem, dot, suffix = name, "", ""
    return url.set(database=f"{stem}{ending}{dot}{suffix}").render_as_string(hide_password=False)
