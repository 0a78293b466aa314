"""WSGI middleware that makes requests to a cloud started with --seed give repeatable results.

Each request gets its own random number source (`core.seeded_random`). The choice of hosts and IP addresses also depends
on how far earlier server builds have progressed. A write request therefore first waits for the running workflows.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Final

from kilonova.compute.api_context import ApiContext
from kilonova.core import clock, lazy_imports, seeded_random
from kilonova.core.concurrency import run_token
from kilonova.http.middleware import WsgiApp
from kilonova.http.session_path import strip_session_prefix

with lazy_imports.postpone():
    from kilonova.db.queries.workflows import workflow_progress

_STALL_TIMEOUT: Final = 1.0  # seconds without a step after which workflows count as delayed on purpose
_MAX_WAIT: Final = 10.0  # seconds
_POLL_INTERVAL: Final = 0.005  # seconds
_NEVER_WAIT: Final = ("/identity/", "/lab/", "/scheduler/")


class SeededRequestMiddleware:
    """WSGI middleware that seeds each client request, and makes writes wait for running workflows."""

    def __init__(self, app: WsgiApp, seed: seeded_random.Seed, api: ApiContext) -> None:
        self._app, self._seed, self._api = app, seed, api
        self._stalled: set[tuple[str, int]] = set()

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        method, path = environ["REQUEST_METHOD"], strip_session_prefix(environ.get("PATH_INFO", ""))
        reads = method in ("GET", "HEAD")
        source = self._seed.derive_source("read" if reads else "write", f"{method} {path}")
        if not reads and not path.startswith(_NEVER_WAIT):
            with run_token.release():
                self._wait_for_workflows()
        with seeded_random.use(source):
            return self._app(environ, start_response)

    def _wait_for_workflows(self) -> None:
        began = moved = clock.monotonic()
        before: set[tuple[str, int]] = set()
        while (steps := self._get_current_steps()) - self._stalled:
            now = clock.monotonic()
            if steps != before:
                before, moved = steps, now
            if now - moved > _STALL_TIMEOUT or now - began > _MAX_WAIT:
                self._stalled = steps
                return
            clock.sleep(_POLL_INTERVAL)

    def _get_current_steps(self) -> set[tuple[str, int]]:
        api = self._api
        return {step for name in api.databases() for step in workflow_progress.get_current_steps(*api.database(name))}
