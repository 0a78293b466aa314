"""Settings of the console proxy: connection limits, allowed origins and session timeout."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from kilonova.conf.settings import option, read_settings


@dataclass(frozen=True, slots=True)
class ProxySettings:
    """The console proxy's connection limits, allowed origins and session timeout.

    connections, connections_per_project, connections_per_token: maximum numbers of concurrent connections.
    origins: hosts whose pages may open consoles.
    ends_with_token: whether a connection is closed when its token expires.
    """

    connections: int = option("console.max_connections")
    connections_per_project: int = option("console.max_connections_per_project")
    connections_per_token: int = option("console.max_connections_per_token")
    origins: tuple[str, ...] = option("console.allowed_origins")
    ends_with_token: bool = option("consoleauth.enforce_session_timeout")


def from_conf(conf: Any) -> ProxySettings:
    """Read the console proxy's settings from a loaded configuration."""
    return read_settings(ProxySettings, conf)
