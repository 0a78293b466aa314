"""`[database]` (of the cell), `[api_database]` and `[placement_database]`: URLs and connection pools.

The options have the names that oslo.db gives them.
"""

from __future__ import annotations

from oslo_config import cfg

OPTS = (
    cfg.StrOpt(
        "connection", secret=True, help="SQLAlchemy URL of the database; unset means an SQLite file under state_path."
    ),
    cfg.IntOpt(
        "max_pool_size", default=5, min=1, help="Number of connections that a process keeps open to each database."
    ),
    cfg.IntOpt(
        "max_overflow",
        default=50,
        min=0,
        help="Number of temporary database connections that a process may open beyond max_pool_size.",
    ),
    cfg.IntOpt(
        "pool_timeout",
        help="Seconds that a request waits for a free database connection before failing with 503; unset means 30.",
    ),
    cfg.BoolOpt(
        "sqlite_synchronous",
        default=True,
        help="Sync each commit of this SQLite database to disk. If set, it overrides [DEFAULT] sqlite_synchronous:"
        " true means `full`, and false `normal`.",
    ),
)
