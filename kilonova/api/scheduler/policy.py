"""Policy rules of the scheduler API: one per operation, most of them admin-only by default.

Their names begin with `scheduler:`, so an operator can override them in the Compute policy file.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from kilonova.compute.servers.resize import CROSS_CELL_RULE
from kilonova.http.operation import AnyOp
from kilonova.http.policy import Policy, Rule, load_compute_rules

LIST: Final = "scheduler:decisions:index"
SHOW: Final = "scheduler:decisions:show"
SIMULATE: Final = "scheduler:simulate"
CAPACITY: Final = "scheduler:capacity"
SURVIVAL: Final = "scheduler:survival"
SUMMARY: Final = "scheduler:decisions:summary"
ELIGIBILITY: Final = "scheduler:board"
FILTERS: Final = "scheduler:filters"
RECORD: Final = "scheduler:recording"
REQUESTS: Final = "scheduler:requests:index"
RECONCILERS: Final = "scheduler:reconcilers:index"
RECONCILE: Final = "scheduler:reconcilers:run"
TIMELINE: Final = "scheduler:servers:story"
TIMELINE_INTERNALS: Final = "scheduler:servers:story:internals"
SERVER_ACTIONS: Final = "scheduler:servers:actions"

READER_RULES: Final = frozenset({SUMMARY, TIMELINE, SERVER_ACTIONS, REQUESTS})
"""The rules that by default also allow users with the reader role in the project."""

_ADMIN: Final = "rule:context_is_admin"
_READER: Final = f"{_ADMIN} or (role:reader and project_id:%(project_id)s)"
_SHARED: Final = (Rule("context_is_admin", "role:admin"),)


def build_rules(ops: Iterable[AnyOp]) -> tuple[Rule, ...]:
    """Return the default policy rules of the given operations, plus `context_is_admin`."""
    operations: dict[str, list[str]] = {}
    for op in ops:
        for name in filter(None, (op.policy, *op.also)):
            operations.setdefault(name, []).append(f"{op.method} {op.path}")
    return _SHARED + tuple(
        Rule(name, _READER if name in READER_RULES else _ADMIN, ("project",), tuple(paths))
        for name, paths in operations.items()
    )


def make_policy(ops: Iterable[AnyOp], conf: Any) -> Policy:
    """Create the policy engine for the given operations.

    It also has the Compute API's rule for moves across cells, and the base rules to which that may refer.
    """
    rules = {rule.name: rule for rule in load_compute_rules() if rule.name == CROSS_CELL_RULE or not rule.operations}
    return Policy((rules | {rule.name: rule for rule in build_rules(ops)}).values(), conf)
