"""Placement's policy rules, with the names and defaults of OpenStack's Placement.

Each API operation names its rule. By default, the roles admin and service may call the operation. If
`[oslo_policy]enforce_new_defaults` is off, any caller who passes the rule `admin_api` may call all operations.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from kilonova.http.operation import AnyOp
from kilonova.http.policy import Policy, Rule

USAGES = "placement:usages"
RESHAPE = "placement:reshaper:reshape"
ADMINISTRATORS = "admin_api"

_DEFAULT = "rule:admin_or_service_api"
_EXCEPTIONS = {USAGES: "rule:admin_or_project_reader_or_service_api", RESHAPE: "rule:service_api"}
_PROJECT = ("project",)
_DEPRECATED = (f"rule:{ADMINISTRATORS}", "role:admin", "5.0.0")

_COMMON_RULES = (
    Rule(ADMINISTRATORS, "role:admin", _PROJECT),
    Rule("service_api", "role:service", _PROJECT, deprecated=_DEPRECATED),
    Rule("admin_or_service_api", "role:admin or role:service", _PROJECT, deprecated=_DEPRECATED),
    Rule("project_reader_api", "role:reader and project_id:%(project_id)s", deprecated=_DEPRECATED),
    Rule(
        "admin_or_project_reader_or_service_api", "role:admin or rule:project_reader_api or role:service", _PROJECT,
        deprecated=_DEPRECATED,
    ),
)  # fmt: skip


def build_rules(ops: Iterable[AnyOp]) -> tuple[Rule, ...]:
    """Return the rules of the operations, and the common rules to which they refer."""
    named: dict[str, list[str]] = {}
    for op in ops:
        if op.policy:
            named.setdefault(op.policy, []).append(f"{op.method} {op.path}")
    return _COMMON_RULES + tuple(
        Rule(name, _EXCEPTIONS.get(name, _DEFAULT), _PROJECT, tuple(dict.fromkeys(operations)))
        for name, operations in sorted(named.items())
    )


def make_policy(ops: Iterable[AnyOp], conf: Any) -> Policy:
    """Create the policy for the operations. conf: the configuration of the application `placement`."""
    return Policy(build_rules(ops), conf, administrators=ADMINISTRATORS)
