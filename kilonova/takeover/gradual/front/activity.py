"""Tells a front whether the cloud is shared."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from typing import Any, Final

from kilonova.core import clock
from kilonova.db.queries import takeover
from kilonova.sql.engine import Database
from kilonova.sql.transient_errors import to_try_again
from kilonova.takeover.gradual import state
from kilonova.takeover.gradual.nova_api import FORWARDED, PROBE, NovaUnavailable
from kilonova.wiring.process_components import send_error

LOG = logging.getLogger(__name__)

_CACHE_SECONDS: Final = 1.0
_FORWARDED_KEY, _PROBE_KEY = ("HTTP_" + name.upper().replace("-", "_") for name in (FORWARDED, PROBE))


class Activity:
    """The phase as of a second ago. After the takeover it is never read again. version: Nova's newest microversion."""

    def __init__(self, api: Database) -> None:
        self._api, self._expires_at, self._phase = api, 0.0, takeover.get_phase(api)
        self.version: str | None = None

    def is_shared(self, *, now: bool = False) -> bool:
        """Return whether the cloud is shared. now: read the phase again unless it is."""
        is_stale = clock.monotonic() >= self._expires_at or (now and self._phase != takeover.SHARED)
        if is_stale and self._phase in (None, takeover.COPYING, takeover.SHARED):
            try:
                self._read()
            except Exception as error:  # the API reports the outage in its own format
                if not to_try_again(error):
                    raise
                return True
        return self._phase == takeover.SHARED

    def _read(self) -> None:
        if (phase := takeover.get_phase(self._api)) == takeover.SHARED:
            self.version = state.get_lease(self._api, state.FOLLOWER).saved.get("version")
        self._phase, self._expires_at = phase, clock.monotonic() + _CACHE_SECONDS


def respond_to_own(environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes] | None:
    """Respond to a probe, and with 503 to a request that a front has sent."""
    if _PROBE_KEY in environ:
        start_response("204 No Content", [])
        return (b"",)
    if _FORWARDED_KEY not in environ:
        return None
    LOG.error("A request for Nova has come back: a URL in [takeover] leads to Kilonova")
    return send_error(start_response, NovaUnavailable())
