"""Notifies a conductor that a workflow has been stored in the database and is ready to run."""

from __future__ import annotations

import logging

from kilonova.bus.calls import WakeWorkflow, wake_workflow
from kilonova.compute.api_context import ApiContext
from kilonova.core.context import Context
from kilonova.core.errors import Unavailable

LOG = logging.getLogger(__name__)


def wake(api: ApiContext, database: str, workflow: str, ctx: Context) -> None:
    """Notify a conductor to run a workflow now. Call this after committing the transaction that stored it.

    An unreachable conductor does not fail the API request. Conductors poll the database every two seconds for workflows
    that have not been started.
    """
    try:
        api.bus.cast(wake_workflow, WakeWorkflow(database, workflow), ctx=ctx)
    except Unavailable as error:
        LOG.warning(
            "No conductor was notified of workflow %s; it will be picked up from the journal: %s", workflow, error.text
        )
