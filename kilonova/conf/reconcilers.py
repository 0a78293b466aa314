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
        help="A run of a reconciler that would remove something from more running servers than this removes nothing"
        " from them, and reports it; -1 is no limit. Conductors read it.",
    ),
)
