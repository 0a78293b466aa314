"""`[api]` and `[placement]` of the Placement service. Compute has other options in groups of the same names."""

from __future__ import annotations

from oslo_config import cfg

_NIL_UUID = "00000000-0000-0000-0000-000000000000"

API = (
    cfg.StrOpt(
        "auth_strategy",
        default="keystone",
        choices=["keystone", "noauth2"],
        help="How clients are authenticated: by the identity service, or, only for tests on this machine, not at all.",
    ),
)

OPTS = (
    cfg.IntOpt(
        "allocation_conflict_retry_count",
        default=10,
        min=0,
        help="Number of retries when writing allocations conflicts with a concurrent write.",
    ),
    cfg.IntOpt(
        "max_allocation_candidates",
        default=-1,
        help="Number of allocation candidates after which the search ends; -1 applies only the built-in limit.",
    ),
    cfg.BoolOpt(
        "randomize_allocation_candidates",
        default=False,
        help="Return a random sample of allocation candidates when there are more than requested.",
    ),
    cfg.StrOpt(
        "allocation_candidates_generation_strategy",
        default="depth-first",
        choices=["depth-first", "breadth-first"],
        help="Order of allocation candidates under a limit: one provider tree after another, or round-robin.",
    ),
    cfg.StrOpt(
        "incomplete_consumer_project_id",
        default=_NIL_UUID,
        help="Project id recorded for consumers created with microversions before 1.8.",
    ),
    cfg.StrOpt(
        "incomplete_consumer_user_id",
        default=_NIL_UUID,
        help="User id recorded for consumers created with microversions before 1.8.",
    ),
)
