"""Finds the cell that a configuration belongs to, by comparing database URLs."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from kilonova.conf.url_templates import expand_database_url
from kilonova.sql import urls

_DEFAULT_PORTS: Final = {"postgresql": 5432, "mysql": 3306, "mariadb": 3306}
_ADDRESS_PARAMETERS: Final = ("host", "port", "unix_socket", "options")


def find_configured_cell(cells: Iterable[Any], configured: str | None) -> Any | None:
    """Return the row of the cell whose database `[database] connection` names, or None. It may be cell0.

    Credentials, drivers and most parameters may differ. Raises DatabaseUrlInvalid and ConfigError.
    """
    if not configured:
        return None
    rows, wanted = list(cells), _parse_location(configured)
    exact = (row for row in rows if row.database_connection == configured)
    same = (row for row in rows if _parse_location(expand_database_url(row.database_connection, configured)) == wanted)
    return next(exact, None) or next(same, None)


def _parse_location(text: str) -> tuple[object, ...]:
    url = urls.parse(text)
    port = url.port or _DEFAULT_PORTS.get(url.get_backend_name())
    return (url.host or "").lower(), port, url.database, *(url.query.get(name) for name in _ADDRESS_PARAMETERS)
