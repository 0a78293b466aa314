"""Access rules of services whose policy asks for roles alone: one of the rule's roles is enough, in any project."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from kilonova.core.context import Context
from kilonova.core.errors import Forbidden


@dataclass(frozen=True)
class RolePolicy:
    """The rules with their roles, as `http.app` asks for them. refusal: its message names the rule as `action`."""

    rules: Mapping[str, frozenset[str]]
    refusal: type[Forbidden]

    def allowed(self, rule: str, ctx: Context, target: dict[str, Any]) -> bool:
        """Return whether the caller has one of the rule's roles."""
        return not self.rules[rule].isdisjoint(str(role).lower() for role in ctx.roles or ())

    def authorize(self, rule: str, ctx: Context, target: dict[str, Any]) -> None:
        """Raises the refusal when the caller has none of them."""
        if not self.allowed(rule, ctx, target):
            raise self.refusal(action=rule)
