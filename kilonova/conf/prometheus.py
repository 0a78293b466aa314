"""`[prometheus]`: the metrics endpoint. Not in Nova, whose `[metrics]` configures a weigher."""

from __future__ import annotations

from oslo_config import cfg

OPTS = (
    cfg.BoolOpt(
        "enabled",
        default=True,
        help="Whether processes that support Prometheus metrics serve them at /metrics, without authentication.",
    ),
    cfg.PortOpt(
        "conductor_port",
        min=1,
        help="Port on which a conductor serves /metrics; unset disables it. Further instances use the next ports.",
    ),
    cfg.HostAddressOpt("conductor_host", default="127.0.0.1", help="Address on which a conductor serves /metrics."),
)
