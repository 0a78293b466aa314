"""Database URLs: validation, and the default driver of each dialect.

`postgresql://` uses psycopg, `mysql://` and `mariadb://` use PyMySQL, unless the URL names another driver.
"""

from __future__ import annotations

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
    if not url.database and kind != "sqlite":
        raise DatabaseUrlInvalid(address=mask_database_url(text), reason="it names no database")
    return url if "+" in url.drivername else url.set(drivername=_DRIVERS[kind])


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
    except sa.exc.ArgumentError as error:
        raise DatabaseUrlInvalid(address=mask_password(url), reason=" ".join(str(error).split()).rstrip(".")) from error
    if url.get_driver_name() == "psycopg":
        sa.event.listen(engine, "connect", partial(_require_encoding, url), insert=True)
    return engine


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
    if not (text.isascii() and text.isdigit()):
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
