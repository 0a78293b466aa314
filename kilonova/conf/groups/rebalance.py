"""`[rebalance]`: the schedule and defaults of rebalancing; `[move_batches]`: limits of moves. Not in Nova."""

from __future__ import annotations

from typing import Final

from oslo_config import cfg

MAX_MOVES: Final = 10_000
MAX_PARALLEL: Final = 100

OPTS = (
    cfg.StrOpt(
        "goal",
        default="off",
        choices=("off", "spread", "pack"),
        help="The goal of the scheduled rebalancing: spread evens the loads of hosts, pack empties hosts, and off"
        " leaves rebalancing to `kilonova rebalance`. Conductors read it.",
    ),
    cfg.IntOpt(
        "interval",
        default=3600,
        min=60,
        help="Seconds from the start of one rebalancing to the next scheduled one. Conductors read it.",
    ),
    cfg.StrOpt("aggregate", help="Name of the host aggregate to which the scheduled rebalancing is limited."),
    cfg.StrOpt("availability_zone", help="The availability zone to which the scheduled rebalancing is limited."),
    cfg.IntOpt(
        "max_moves",
        default=100,
        min=1,
        max=MAX_MOVES,
        help="Maximum number of moves of a rebalancing, unless its request names one. Conductors and the API read it.",
    ),
    cfg.IntOpt(
        "parallel",
        default=2,
        min=1,
        max=MAX_PARALLEL,
        help="Maximum number of concurrent moves of a rebalancing in each cell, unless its request names one."
        " Conductors and the API read it.",
    ),
    cfg.IntOpt(
        "spread_threshold",
        default=0,
        min=0,
        max=100,
        help="Difference between the loads of two hosts, in percentage points, up to which spreading moves no server"
        " from one to the other, unless its request names one. Conductors and the API read it.",
    ),
)

MOVE_BATCHES = (
    cfg.IntOpt(
        "max_concurrent",
        default=0,
        min=0,
        help="Maximum number of concurrent moves of all drains, restores and rebalancing in the cloud; 0 is unlimited."
        " Conductors and the API read it.",
    ),
    cfg.IntOpt(
        "max_concurrent_per_host",
        default=0,
        min=0,
        help="Maximum number of concurrent moves of all drains, restores and rebalancing that have one host as their"
        " source or destination; 0 is unlimited. Conductors and the API read it.",
    ),
)
