"""`[ha]`: the fencing of failed hosts and the recovery of their servers. Not in Nova."""

from __future__ import annotations

from oslo_config import cfg, types

OPTS = (
    cfg.StrOpt(
        "fencing_file",
        help="Path of the YAML file with the hosts' fence devices, which conductors read. A host without a device is "
        "recovered only after an operator has confirmed that it is off.",
    ),
    cfg.ListOpt(
        "check_ports", item_type=types.Port(min=1), default=[16514, 16509, 22],
        help="TCP ports to which a conductor connects when a host has stopped reporting. If the host accepts or "
        "refuses a connection, it is neither fenced nor, unless it is forced down, evacuated.",
    ),
    cfg.FloatOpt("check_timeout", default=3.0, min=0.1, help="Seconds for which that check waits for a response."),
    cfg.FloatOpt("fence_timeout", default=60.0, min=0.1, help="Seconds after which a fence agent is killed."),
    cfg.FloatOpt(
        "retry_interval", default=20.0, min=0.1,
        help="Seconds until a silent host is checked or fenced again, and until a failed evacuation is repeated.",
    ),
    cfg.FloatOpt("startup_delay", default=120.0, min=0.0, help="Seconds for which a new conductor fences no host."),
    cfg.IntOpt(
        "max_silent_percent", default=30, min=0, max=100,
        help="No host is fenced if more than this percentage of its cell's hosts fell silent with it. A single host "
        "never exceeds the limit.",
    ),
    cfg.StrOpt(
        "default_recovery", default="restart", choices=("off", "restart", "rebuild"),
        help="The value of kilonova:ha for servers whose metadata and flavor have none.",
    ),
    cfg.IntOpt("max_evacuations_per_host", default=10, min=1, help="Concurrent evacuations from one failed host."),
    cfg.IntOpt("max_evacuations", default=40, min=1, help="Concurrent evacuations from a cell's failed hosts."),
)  # fmt: skip
