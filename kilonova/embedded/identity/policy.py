"""Policy rules of the identity service.

Administrators may change everything, system readers may read everything, and users may read their own resources.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from kilonova.core.context import Context
from kilonova.core.errors import Forbidden
from kilonova.embedded.identity.model import Request, Token

ENVIRON_TOKEN = "kilonova.identity.token"


class NotAuthorized(Forbidden):
    code = "not_authorized"
    message = "You are not authorized to perform the requested action. It is for {who}."


def _is_admin(ctx: Context, target: dict[str, Any]) -> bool:
    return "admin" in ctx.roles


def _can_read_all(ctx: Context, target: dict[str, Any]) -> bool:
    return _is_admin(ctx, target) or ("reader" in ctx.roles and ctx.system_scope == "all")


def _is_owner(ctx: Context, target: dict[str, Any]) -> bool:
    return bool(ctx.user_id == target["user_id"])


def _is_service_or_reader(ctx: Context, target: dict[str, Any]) -> bool:
    return _can_read_all(ctx, target) or "service" in ctx.roles


_READERS = "the role admin, or reader of the system"
RULES: dict[str, tuple[Callable[[Context, dict[str, Any]], bool], str]] = {
    "admin_required": (_is_admin, "the role admin"),
    "read": (_can_read_all, _READERS),
    "service_or_read": (_is_service_or_reader, f"{_READERS}, or service"),
    "owner": (_is_owner, "the user itself"),
    "admin_or_owner": (
        lambda ctx, target: _is_admin(ctx, target) or _is_owner(ctx, target),
        "the user itself or the role admin",
    ),
    "read_or_owner": (
        lambda ctx, target: _can_read_all(ctx, target) or _is_owner(ctx, target),
        f"the user itself, {_READERS}",
    ),
}
"""The check function of each rule, and a description of the permitted callers for error messages."""


class Policy:
    """The policy enforcer for `RULES`, with the interface that `http.app` expects."""

    def allowed(self, rule: str, ctx: Context, target: dict[str, Any]) -> bool:
        return RULES[rule][0](ctx, target)

    def authorize(self, rule: str, ctx: Context, target: dict[str, Any]) -> None:
        if not self.allowed(rule, ctx, target):
            raise NotAuthorized(who=RULES[rule][1])


def get_caller_token(req: Request) -> Token:
    """Return the token that authenticated the request."""
    token: Token = req.environ[ENVIRON_TOKEN]
    return token


def get_user_target(req: Request) -> dict[str, Any]:
    """Return the policy target of a request under `/v3/users/{user_id}/…`, for the owner rules."""
    return {"user_id": req.path["user_id"]}
