"""Database URLs from the configuration, and functions that open these databases.

A group without `connection` uses an SQLite file under `state_path`.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from kilonova.conf.errors import ConfigError
from kilonova.conf.url_templates import expand_database_url
from kilonova.core.errors import Invalid

if TYPE_CHECKING:
    from kilonova.sql.engine import Database

FILES: Final = {"api_database": "api", "database": "cell1", "placement_database": "placement"}
"""The name of each configuration group's SQLite file. An embedded service's file is named after the service."""
CELL0_FILE: Final = "cell0"


class StatePathUnusable(Invalid):
    code = "state_path_unusable"
    message = (
        "The directory {path} cannot be used for SQLite files: {reason}."
        " Set state_path in [DEFAULT], or connection in [{group}]."
    )


def is_configured(conf: Any, group: str) -> bool:
    """Return whether the configuration group sets a database URL."""
    return bool(conf[group].connection)


def get_url(conf: Any, group: str) -> str:
    """Return the database URL of a configuration group."""
    options = conf[group]
    return str(options.connection or _build_sqlite_url(conf, FILES[group]))


def get_cell0_url(conf: Any) -> str:
    """Return cell0's database URL: the URL in `[database]` with `_cell0` appended to the database name."""
    if not is_configured(conf, "database"):
        return _build_sqlite_url(conf, CELL0_FILE)
    from kilonova.sql.urls import derive_url

    return derive_url(conf.database.connection, "_cell0")


def get_embedded_url(conf: Any, service: str) -> str:
    """Return the database URL of an embedded service: identity, images, network or volumes. Raises ConfigError."""
    url = conf.embedded.connection
    try:
        return str(url.format(service=service)) if url else _build_sqlite_url(conf, service)
    except (LookupError, ValueError, AttributeError, TypeError):
        raise ConfigError("[embedded] connection cannot be used: only {service} may be in braces.") from None


def open_database(conf: Any, group: str) -> Database:
    """Open the database of a configuration group. Raises AddressUnusable or StatePathUnusable."""
    if not is_configured(conf, group):
        _make_directory(conf, group)
    return build_opener(conf, group)(get_url(conf, group))


def build_opener(conf: Any, group: str = "database") -> Callable[[str], Database]:
    """Return a function that opens a database URL with a group's pool options.

    It is used for cells, whose URLs come from the cell registry and may be templates.
    """
    from kilonova.sql.engine import Database

    options = conf[group]
    pool = {"pool_size": options.max_pool_size, "max_overflow": options.max_overflow}
    synchronous = get_synchronous(conf, group)
    if options.pool_timeout is not None:
        pool["pool_timeout"] = max(0, options.pool_timeout)
    return lambda url: Database(expand_database_url(url, options.connection), synchronous=synchronous, **pool)


def get_synchronous(conf: Any, group: str) -> str:
    """Return SQLite's PRAGMA `synchronous` for a group's databases. The group's option counts only if it is set."""
    if conf.get_location("sqlite_synchronous", group).location.is_user_controlled:
        return "full" if conf[group].sqlite_synchronous else "normal"
    return str(conf.sqlite_synchronous)


def relax_durability_if_simulated(conf: Any) -> None:
    """Let SQLite skip the flush after each commit by default, if the process's own guests are simulated."""
    if (conf.compute_driver or "simulated") == "simulated":
        conf.set_default("sqlite_synchronous", "normal")


def _build_sqlite_url(conf: Any, name: str) -> str:
    return f"sqlite:///{(Path(conf.state_path) / name).absolute()}.db"


def _make_directory(conf: Any, group: str) -> None:
    try:
        Path(conf.state_path).mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError as error:
        reason = (error.strerror or str(error)).lower()
        raise StatePathUnusable(path=conf.state_path, reason=reason, group=group) from error
