"""Every operation has a policy rule and every rule is used; exceptions are listed with their reasons."""

from __future__ import annotations

from kilonova.api.compute.operations import OPS
from kilonova.api.compute.removed_operations import OPS as REMOVED
from kilonova.http.operation import AnyOp
from kilonova.http.policy import load_compute_rules

OPEN = {
    "/": "tells versions, and needs no token",
    "/versions/{id}": "tells versions",
    "/flavors": "flavors are for everybody who may see them",
    "/images": "the image service decides",
    "/images/detail": "the image service decides",
    "/images/{id}": "the image service decides",
    "/images/{image_id}/metadata": "the image service decides",
    "/images/{image_id}/metadata/{id}": "the image service decides",
}
"""Paths that have no rule in Nova either, with the reason."""
REFUSED = {"/os-baremetal-nodes", "/os-baremetal-nodes/{id}", "/os-baremetal-nodes/{id}/action"}
"""Paths whose changes the API refuses to everybody."""


def rules_of(op: AnyOp) -> set[str]:
    """The rules that a row names."""
    return {rule for rule in (op.policy, *op.also) if rule}


def test_every_row_has_a_policy_or_is_open_for_a_reason() -> None:
    without = {op.path for op in OPS if op not in REMOVED and not rules_of(op)}
    assert without == OPEN.keys() | REFUSED


def test_every_rule_is_named_by_a_row() -> None:
    used = {rule for op in OPS for rule in rules_of(op)}
    base = {rule.name for rule in load_compute_rules() if not rule.operations}
    assert {rule.name for rule in load_compute_rules()} == used | base
    assert not used & base, "base rules are for other rules, and not for operations"
