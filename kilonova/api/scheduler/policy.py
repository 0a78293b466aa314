"""Policy rules of the scheduler's API: one for each operation, by default for administrators.

An operator's policy file for Compute can hold them too: their names begin with `scheduler:`.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from kilonova.http.op import AnyOp
from kilonova.http.policy import Policy, Rule

LIST: Final = "scheduler:decisions:index"
SHOW: Final = "scheduler:decisions:show"
SIMULATE: Final = "scheduler:simulate"
CAPACITY: Final = "scheduler:capacity"
SUMMARY: Final = "scheduler:decisions:summary"
BOARD: Final = "scheduler:board"
FILTERS: Final = "scheduler:filters"
RECORD: Final = "scheduler:recording"
REQUESTS: Final = "scheduler:requests:index"
RECONCILERS: Final = "scheduler:reconcilers:index"
RECONCILE: Final = "scheduler:reconcilers:run"
STORY: Final = "scheduler:servers:story"
STORY_INTERNALS: Final = "scheduler:servers:story:internals"
SERVER_ACTIONS: Final = "scheduler:servers:actions"

FOR_READERS: Final = frozenset({SUMMARY, STORY, SERVER_ACTIONS, REQUESTS})
"""The rules that also admit the readers of a project."""

_ADMIN: Final = "rule:context_is_admin"
_READER: Final = f"{_ADMIN} or (role:reader and project_id:%(project_id)s)"
_SHARED: Final = (Rule("context_is_admin", "role:admin"),)


def rules(ops: Iterable[AnyOp]) -> tuple[Rule, ...]:
    """Return the rules of these operations, and the rule that defines administrators."""
    return _SHARED + tuple(
        Rule(name, _READER if name in FOR_READERS else _ADMIN, ("project",), (f"{op.method} {op.path}",))
        for op in ops
        for name in (op.policy, *op.also)
        if name
    )


def make_policy(ops: Iterable[AnyOp], conf: Any) -> Policy:
    """Return the policy engine for these operations."""
    return Policy(rules(ops), conf)
