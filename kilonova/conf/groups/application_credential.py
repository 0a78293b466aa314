"""`[application_credential]`: limits of application credentials in the embedded identity service."""

from __future__ import annotations

from oslo_config import cfg

OPTS = (
    cfg.IntOpt(
        "user_limit", default=100, min=-1, help="Maximum number of application credentials per user; -1 is unlimited."
    ),
)
