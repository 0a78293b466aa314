"""Limits of the console proxy, and the pages that may use it."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, slots=True)
class ProxySettings:
    """connections: open at the same time, in all, of one project's servers, and with one token.

    origins: hosts whose pages may open consoles. ends_with_token: whether a connection ends when its token expires.
    """

    connections: int = 200
    connections_per_project: int = 50
    connections_per_token: int = 10
    origins: tuple[str, ...] = ()
    ends_with_token: bool = False


def from_conf(conf: Any) -> ProxySettings:
    """Return the settings of a loaded configuration."""
    return ProxySettings(
        connections=conf.console.max_connections,
        connections_per_project=conf.console.max_connections_per_project,
        connections_per_token=conf.console.max_connections_per_token,
        origins=tuple(conf.console.allowed_origins),
        ends_with_token=conf.consoleauth.enforce_session_timeout,
    )
