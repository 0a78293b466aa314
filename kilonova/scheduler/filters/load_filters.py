"""IoOpsFilter, NumInstancesFilter, and their variants AggregateIoOpsFilter and AggregateNumInstancesFilter.

A host passes while its count of I/O operations or servers is below the limit. For the aggregate variants, metadata with
the option's name overrides the limit; if there are several values, the smallest applies.
"""

from __future__ import annotations

from collections.abc import Callable

from kilonova.scheduler.aggregate_values import aggregate_override
from kilonova.scheduler.host_state import HostState
from kilonova.scheduler.plugins import Check, Filter
from kilonova.scheduler.request import Request
from kilonova.scheduler.verdict import PASS, Verdict, fail


def _build_limit_filter(
    option: str, count: Callable[[HostState], int], unit: str, *, by_aggregate: bool
) -> Callable[[Request], Check]:
    """Return a filter function that passes hosts whose count is below the value of the option.

    unit: the name of the counted things, for the verdict's text.
    """

    def prepare(request: Request) -> Check:
        configured = int(getattr(request.settings, option))
        overridden = by_aggregate and option in request.snapshot.aggregates.keys

        def check(state: HostState) -> Verdict:
            limit = aggregate_override(state, option, configured, int) if overridden else configured
            current = count(state)
            return PASS if current < limit else fail(f"it has {{}} {unit}, the limit is {{}}", current, limit)

        return check

    return prepare


def _count_io_ops(state: HostState) -> int:
    return state.num_io_ops


def _count_servers(state: HostState) -> int:
    return state.num_instances


_IO, _COUNT = "max_io_ops_per_host", "max_instances_per_host"

IO_OPS = Filter(
    "IoOpsFilter", _build_limit_filter(_IO, _count_io_ops, "servers at work", by_aggregate=False), once=False
)
NUM_INSTANCES = Filter(
    "NumInstancesFilter", _build_limit_filter(_COUNT, _count_servers, "servers", by_aggregate=False), once=False
)
AGGREGATE_IO_OPS = Filter(
    "AggregateIoOpsFilter", _build_limit_filter(_IO, _count_io_ops, "servers at work", by_aggregate=True), once=False
)
AGGREGATE_NUM_INSTANCES = Filter(
    "AggregateNumInstancesFilter", _build_limit_filter(_COUNT, _count_servers, "servers", by_aggregate=True), once=False
)
