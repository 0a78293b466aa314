"""Keystone's resource options: `immutable` for projects, domains and roles, and the login options of users."""

from __future__ import annotations

from kilonova.core.errors import Forbidden
from kilonova.embedded.database_access import Row
from kilonova.embedded.resource.definition import Attribute
from kilonova.http.fields import Arr, Bool, Field, Obj, Str

_FLAG = Bool(strict=True, null=True)
_USER_FLAGS = (
    "ignore_change_password_upon_first_use", "ignore_lockout_failure_attempts", "ignore_password_expiry",
    "ignore_user_inactivity", "lock_password", "multi_factor_auth_enabled",
)  # fmt: skip
_RULES = Arr(Arr(Str(1, 64), min=1, max=16, unique=True), max=64, unique=True, null=True)


class Immutable(Forbidden):
    code = "immutable"
    message = "{name} is immutable. Set its option immutable to false first, in a request that changes nothing else."


def get_options(row: Row) -> Row:
    """Return the options that are set on a resource. Null unsets an option."""
    return {name: value for name, value in (row["options"] or {}).items() if value is not None}


def _declare(*fields: Field) -> Attribute:
    return Attribute("options", Obj(*fields), get=lambda row, req: get_options(row))


OPTIONS = _declare(Field("immutable", _FLAG))
USER_OPTIONS = _declare(*(Field(name, _FLAG) for name in _USER_FLAGS), Field("multi_factor_auth_rules", _RULES))


def check_mutable(row: Row) -> None:
    """Raise Immutable if the resource has the option `immutable`."""
    if get_options(row).get("immutable"):
        raise Immutable(name=row["name"])


def merge_options(row: Row, changes: Row) -> None:
    """Add the options that an update omits to its changes.

    Raises Immutable if the resource is immutable, unless the update only unsets that option.
    """
    if "options" in changes:
        changes["options"] = get_options(row) | changes["options"]
    changes_more = changes.keys() - {"options", "extra"} or changes["extra"] != row["extra"]
    if changes_more or get_options(row | changes).get("immutable"):
        check_mutable(row)
