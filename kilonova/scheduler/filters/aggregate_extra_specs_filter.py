"""AggregateInstanceExtraSpecsFilter: the metadata of the host's aggregates satisfies the flavor's extra specs.

It reads extra specs without a scope and those named `aggregate_instance_extra_specs:<key>`. Each must be satisfied by
one of the aggregates' values for that key (`scheduler.operators`). Flavors without such extra specs pass on every host.
"""

from __future__ import annotations

from kilonova.scheduler.aggregate_values import cached_by_aggregates
from kilonova.scheduler.host_state import HostState
from kilonova.scheduler.operators import Test, compile_requirement
from kilonova.scheduler.plugins import Check, Filter
from kilonova.scheduler.request import Request
from kilonova.scheduler.verdict import PASS, Verdict, fail

_SCOPE = "aggregate_instance_extra_specs"


def _prepare(request: Request) -> Check | None:
    requirements: list[tuple[str, Test, str]] = []
    for key, text in request.spec.flavor.extra_specs.items():
        scope, colon, rest = key.partition(":")
        if not colon or scope == _SCOPE:
            requirements.append((rest if colon else key, compile_requirement(text), text))
    if not requirements:
        return None

    @cached_by_aggregates
    def check(state: HostState) -> Verdict:
        for key, test, text in requirements:
            values = state.merged_metadata(key)
            if not any(test(value) for value in values):
                return fail("its aggregates have {} = {}, wanted {}", key, ", ".join(sorted(values)) or "nothing", text)
        return PASS

    return check


FILTER = Filter("AggregateInstanceExtraSpecsFilter", _prepare)
