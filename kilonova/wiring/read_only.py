"""Makes an API read-only while its databases are a copy of Nova's, unless it has a front that sends changes to Nova."""

from __future__ import annotations

from typing import Final, Protocol

from kilonova.compute.api_context import ApiContext
from kilonova.core import clock
from kilonova.db.queries import takeover
from kilonova.http.read_only import WsgiApp, refuse_writes
from kilonova.sql.engine import Database

_CHECK_SECONDS: Final = 1.0
_NO_FRONT: Final = "The cloud is shared with Nova, and this process accepts no changes without [takeover] nova_api_url."


class Front(Protocol):
    """The layer of `kilonova.takeover` in front of an API."""

    def wrap(self, app: WsgiApp, api: ApiContext) -> WsgiApp: ...

    def stop(self) -> None: ...


def while_copy(app: WsgiApp, api: Database, *, has_front: bool = False) -> WsgiApp:
    """Wrap an application that starts before or during an import. It follows the phase within a second.

    Raises GivenBack.
    """
    reasons = {takeover.COPYING: takeover.OnlyCopy().text} | ({} if has_front else {takeover.SHARED: _NO_FRONT})
    is_unused, phase, check_at = takeover.is_unused(api), takeover.get_usable_phase(api), 0.0
    if not (is_unused or phase in reasons):
        return app

    def get_reason() -> str | None:
        nonlocal is_unused, phase, check_at
        if (is_unused or phase in reasons) and clock.monotonic() >= check_at:
            is_unused, phase = takeover.is_unused(api), takeover.get_phase(api)
            check_at = clock.monotonic() + _CHECK_SECONDS
        return reasons.get(phase or "")

    return refuse_writes(app, get_reason)
