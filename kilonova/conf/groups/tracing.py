"""`[tracing]`: traces of requests with OpenTelemetry. Not in Nova."""

from __future__ import annotations

from oslo_config import cfg

OPTS = (
    cfg.BoolOpt(
        "enabled",
        default=False,
        help="Whether the process sends traces to an OpenTelemetry collector. It needs the extra `tracing`. The "
        "standard OTEL_* environment variables set the collector's address and the sampling.",
    ),
)
