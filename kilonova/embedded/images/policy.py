"""Policy rules of the image service, with Glance's rule names and defaults.

`records.find` decides which images a caller can see; requests for other images return 404 regardless of the rule.
"""

from __future__ import annotations

from typing import Any

from kilonova.core.context import Context
from kilonova.core.errors import Forbidden

_ANY, _OWNER, _MEMBER = "", " in the project that owns the image", " in the project that the image is shared with"

# rule: (role, in which project the caller must have it)
RULES: dict[str, tuple[str, str]] = {
    "get_images": ("reader", _ANY),
    "get_image": ("reader", _ANY),
    "download_image": ("member", _ANY),
    "add_image": ("member", _ANY),
    "modify_image": ("member", _OWNER),
    "upload_image": ("member", _OWNER),
    "delete_image": ("member", _OWNER),
    "deactivate": ("member", _OWNER),
    "reactivate": ("member", _OWNER),
    "publicize_image": ("admin", _OWNER),
    "get_members": ("reader", _ANY),
    "get_member": ("reader", _ANY),
    "add_member": ("member", _OWNER),
    "modify_member": ("member", _MEMBER),
    "delete_member": ("member", _OWNER),
    "get_metadef_namespaces": ("reader", _ANY),
    "get_metadef_namespace": ("reader", _ANY),
    "tasks_api_access": ("admin", _ANY),
    "list_metadef_resource_types": ("reader", _ANY),
}


class NotAllowed(Forbidden):
    code = "not_allowed"
    message = "You are not allowed to do this: {rule} needs the role {role}{where}."


def is_admin(ctx: Context) -> bool:
    """Return whether the caller has the admin role, and so may see and change all images."""
    return has_role(ctx, "admin")


def has_role(ctx: Context, role: str) -> bool:
    """Return whether the caller has the role, ignoring case like the other services."""
    return role in (str(name).lower() for name in ctx.roles or ())


def is_allowed(rule: str, ctx: Context, project_id: str | None = None) -> bool:
    """Return whether the policy rule allows the caller.

    project_id: the project in which owner and member rules require the role.
    """
    role, where = RULES[rule]
    in_project = where == _ANY or (project_id is not None and project_id == ctx.project_id)
    return is_admin(ctx) or (in_project and has_role(ctx, role))


class Policy:
    """The policy enforcer for `RULES`, with the interface that `http.app` expects."""

    def allowed(self, rule: str, ctx: Context, target: dict[str, Any]) -> bool:
        return is_allowed(rule, ctx, target["project_id"])

    def authorize(self, rule: str, ctx: Context, target: dict[str, Any]) -> None:
        if not self.allowed(rule, ctx, target):
            role, where = RULES[rule]
            raise NotAllowed(rule=rule, role=role, where=where)
