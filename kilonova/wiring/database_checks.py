"""The readiness checks of databases."""

from __future__ import annotations

import logging
from functools import partial

from kilonova.core.readiness import OK, UNREACHABLE, Check
from kilonova.sql import connectivity
from kilonova.sql.engine import Database
from kilonova.sql.server_sessions import PROBLEMS
from kilonova.sql.urls import mask_password

LOG = logging.getLogger(__name__)


def build_database_check(name: str, database: Database, *, redundant: bool = False) -> Check:
    """Return the check that a database responds to a query and accepts writes."""
    return Check(f"database {name}", partial(_probe, database), redundant)


def _probe(database: Database) -> str:
    reason = connectivity.probe(database)
    if reason is None:
        return OK
    LOG.warning("The database %s is unavailable: %s", mask_password(database.url), reason)
    return reason if reason in PROBLEMS else UNREACHABLE
