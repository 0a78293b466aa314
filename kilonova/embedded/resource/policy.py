"""A role-only policy: a caller passes a rule with any one of its roles, in any project."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Forbidden


@dataclass(frozen=True)
class RolePolicy:
    """A policy enforcer for `http.app` that maps each rule to its permitted roles.

    refusal: the error class to raise, which receives the rule's name as `action`.
    """

    rules: Mapping[str, frozenset[str]]
    refusal: type[Forbidden]

    def allowed(self, rule: str, ctx: Context, target: dict[str, Any]) -> bool:
        """Return whether the caller has one of the rule's roles."""
        return not self.rules[rule].isdisjoint(str(role).lower() for role in ctx.roles or ())

    def authorize(self, rule: str, ctx: Context, target: dict[str, Any]) -> None:
        """Raise the `refusal` error unless the caller has one of the rule's roles."""
        if not self.allowed(rule, ctx, target):
            raise self.refusal(action=rule)
