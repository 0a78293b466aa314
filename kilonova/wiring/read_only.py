"""Makes an API read-only while its databases are a copy of Nova's."""

from __future__ import annotations

from typing import Final

from kilonova.core import clock
from kilonova.db.queries import takeover
from kilonova.http.read_only import WsgiApp, refuse_writes
from kilonova.sql.engine import Database

_CHECK_SECONDS: Final = 1.0


def while_copy(app: WsgiApp, api: Database) -> WsgiApp:
    """Wrap an application that starts before or during an import. It follows the phase within a second.

    Raises GivenBack.
    """
    is_unused, is_copy, check_at = takeover.is_unused(api), takeover.is_copy(api), 0.0
    if not (is_unused or is_copy):
        return app

    def get_reason() -> str | None:
        nonlocal is_unused, is_copy, check_at
        if (is_unused or is_copy) and clock.monotonic() >= check_at:
            is_unused, is_copy = takeover.is_unused(api), takeover.get_phase(api) == takeover.COPYING
            check_at = clock.monotonic() + _CHECK_SECONDS
        return takeover.OnlyCopy().text if is_copy else None

    return refuse_writes(app, get_reason)
