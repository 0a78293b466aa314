"""`[prometheus]`: the endpoints for metrics and health. Not in Nova, whose `[metrics]` configures a weigher."""

from __future__ import annotations

from typing import Final

from oslo_config import cfg

_PORTS: Final = {
    "api": "Monitoring port of the Compute API, which then serves no metrics on its API port.",
    "placement": "Monitoring port of Placement, which then serves no metrics on its API port.",
    "metadata": "Monitoring port of the metadata service, which never serves metrics on the port for guests.",
    "consoleproxy": "Monitoring port of a console proxy, which then serves no metrics on the port for consoles.",
    "embedded": "Monitoring port of the embedded services, which then serve no metrics on their API port.",
    "conductor": "Monitoring port of a conductor. Further instances use the next ports.",
    "scheduler": "Monitoring port of a scheduler. Further instances use the next ports.",
    "agent": "Monitoring port of an agent.",
}
"""The help of the option `<process>_port`, by process."""

OPTS = (
    cfg.BoolOpt(
        "enabled",
        default=True,
        help="Whether processes serve Prometheus metrics at /metrics, without authentication.",
    ),
    cfg.IntOpt(
        "refresh_interval",
        default=15,
        min=1,
        help="Seconds between updates of the metrics for readiness, hosts, services and workflows.",
    ),
    cfg.HostAddressOpt("listen", default="127.0.0.1", help="Address of the monitoring ports."),
    cfg.HostAddressOpt("conductor_host", default="$listen", help="Address of a conductor's monitoring port."),
    *(
        cfg.PortOpt(f"{process}_port", min=1, help=f"{text} It serves /livez, /readyz and /metrics; unset disables it.")
        for process, text in _PORTS.items()
    ),
)
