"""The URLs of the cell registry as one process sees them, and the cell that its configuration belongs to."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from typing import Any, Final

from kilonova.bus.transport_url import parse_location
from kilonova.cells.cell_databases import CELL0
from kilonova.conf.errors import ConfigError
from kilonova.conf.url_templates import expand_database_url, expand_transport_url
from kilonova.core.data_classes import dataclass
from kilonova.sql import urls

_DEFAULT_PORTS: Final = {"postgresql": 5432, "mysql": 3306, "mariadb": 3306}
_ADDRESS_PARAMETERS: Final = ("host", "port", "unix_socket", "options")


@dataclass(frozen=True, slots=True)
class ConfiguredUrls:
    """The values of `[database] connection` and `[DEFAULT] transport_url`, which fill in templates."""

    database: str | None = None
    transport: str | None = None

    def show_database_url(self, url: str) -> str:
        """Fill in a database URL. A template that this configuration cannot fill in is returned as it is."""
        with suppress(ConfigError):
            return expand_database_url(url, self.database)
        return url

    def show_transport_url(self, url: str) -> str:
        """Fill in a transport URL. A template that this configuration cannot fill in is returned as it is."""
        with suppress(ConfigError):
            return expand_transport_url(url, self.transport)
        return url


NOT_CONFIGURED: Final = ConfiguredUrls()


def find_configured_cell(cells: Iterable[Any], configured: str | None) -> Any | None:
    """Return the row of the cell whose database `[database] connection` names, or None. It may be cell0.

    Credentials, drivers and most parameters may differ. Raises DatabaseUrlInvalid and ConfigError.
    """
    if not configured:
        return None
    rows, wanted = list(cells), _parse_database_location(configured)
    exact = (row for row in rows if row.database_connection == configured)
    expanded = ((row, expand_database_url(row.database_connection, configured)) for row in rows)
    same = (row for row, url in expanded if _parse_database_location(url) == wanted)
    return next(exact, None) or next(same, None)


def find_cell_of_broker(cells: Iterable[Any], configured: str | None) -> Any | None:
    """Return the row of the cell that has the brokers and the virtual host of `transport_url`, or None."""
    wanted, show = parse_location(configured or ""), ConfiguredUrls(transport=configured).show_transport_url
    return next((row for row in cells if row.uuid != CELL0 and parse_location(show(row.transport_url)) == wanted), None)


def _parse_database_location(text: str) -> tuple[object, ...]:
    url = urls.parse(text)
    port = url.port or _DEFAULT_PORTS.get(url.get_backend_name())
    return (url.host or "").lower(), port, url.database, *(url.query.get(name) for name in _ADDRESS_PARAMETERS)
