"""`[reconcilers]`: safeguards of the automatic repairs of conductors and the clean-ups of agents. Not in Nova."""

from __future__ import annotations

from oslo_config import cfg

OPTS = (
    cfg.BoolOpt(
        "report_only",
        default=False,
        help="Whether reconcilers and the clean-ups of agents only report what they would do. Conductors and agents"
        " read it.",
    ),
    cfg.IntOpt(
        "max_affected_servers",
        default=10,
        min=-1,
        help="Maximum number of running servers from which one reconciler run may remove something. Above it, the run"
        " removes nothing from them and only reports; -1 is unlimited. Conductors read it.",
    ),
)
