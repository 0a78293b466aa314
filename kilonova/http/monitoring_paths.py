"""The URL paths at which every process reports its health and its metrics, without authentication."""

from __future__ import annotations

from typing import Final

STARTED: Final = "/healthz"
LIVENESS: Final = "/livez"
READINESS: Final = "/readyz"
METRICS: Final = "/metrics"
ALL: Final = frozenset((STARTED, LIVENESS, READINESS, METRICS))
