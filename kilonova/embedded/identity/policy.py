"""Policy rules of the identity service.

Administrators may change everything, system readers may read everything, and users may read their own resources. A
token for a domain serves only for projects, users, groups and their roles; the rules `global_*` refuse it.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from kilonova.core.context import Context
from kilonova.core.errors import Forbidden
from kilonova.embedded.identity.model import Request, Token

Check = Callable[[Context, dict[str, Any]], bool]
ENVIRON_TOKEN = "kilonova.identity.token"


class NotAuthorized(Forbidden):
    code = "not_authorized"
    message = "You are not authorized to perform the requested action. It is for {who}."


def _is_admin(ctx: Context, target: dict[str, Any]) -> bool:
    return "admin" in ctx.roles


def _can_read_all(ctx: Context, target: dict[str, Any]) -> bool:
    return _is_admin(ctx, target) or _is_on_system(ctx, "reader")


def _is_owner(ctx: Context, target: dict[str, Any]) -> bool:
    return bool(ctx.user_id == target["user_id"])


def _is_service_or_reader(ctx: Context, target: dict[str, Any]) -> bool:
    return _can_read_all(ctx, target) or "service" in ctx.roles


def _is_on_system(ctx: Context, role: str) -> bool:
    return role in ctx.roles and ctx.system_scope == "all"


def _refuse_domains(check: Check, who: str) -> tuple[Check, str]:
    return lambda ctx, target: not ctx.domain_id and check(ctx, target), f"{who}, without a token for a domain"


def _or_owner(check: Check) -> Check:
    return lambda ctx, target: _is_owner(ctx, target) or check(ctx, target)


_READERS = "the role admin, or reader of the system"
RULES: dict[str, tuple[Check, str]] = {
    "admin_required": (_is_admin, "the role admin"),
    "read": (_can_read_all, _READERS),
    "service_or_read": (_is_service_or_reader, f"{_READERS}, or service"),
    "read_or_owner": (_or_owner(_can_read_all), f"the user itself, {_READERS}"),
    "global_admin": _refuse_domains(_is_admin, "the role admin"),
    "global_read": _refuse_domains(_can_read_all, _READERS),
    "global_admin_or_owner": _refuse_domains(_or_owner(_is_admin), "the user itself or the role admin"),
    "global_read_or_owner": _refuse_domains(_or_owner(_can_read_all), f"the user itself, {_READERS}"),
    "owner": _refuse_domains(_is_owner, "the user itself"),
    "system_admin_or_owner": _refuse_domains(
        _or_owner(lambda ctx, target: _is_on_system(ctx, "admin")), "the user itself or admin of the system"
    ),
    "system_read_or_owner": _refuse_domains(
        _or_owner(lambda ctx, target: _is_on_system(ctx, "reader")), "the user itself or reader of the system"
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


def authorize_in_domain(req: Request, rule: str, role: str, *domain_ids: str | None) -> None:
    """Raise NotAuthorized unless `rule` allows the request, or the token has `role` on each of the domains."""
    if not (req.ctx.domain_id and role in req.ctx.roles and set(domain_ids) == {req.ctx.domain_id}):
        req.authorize(rule)


def refuse_trust_token(req: Request) -> None:
    """Raise NotAuthorized for a token of a trust, which could otherwise obtain access that outlives the trust."""
    if get_caller_token(req).trust is not None:
        raise NotAuthorized(who="tokens that are not from a trust")


def get_user_target(req: Request) -> dict[str, Any]:
    """Return the policy target of a request under `/v3/users/{user_id}/…`, for the owner rules."""
    return {"user_id": req.path["user_id"]}
