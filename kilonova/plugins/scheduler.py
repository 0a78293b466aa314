"""The types and functions with which filters, weighers and request filters are written."""

from kilonova.core.scheduling.errors import (
    EligibilityBusy,
    NoValidHost,
    PluginBroken,
    RequestFilterFailed,
    UnknownAggregate,
    UnknownPlugin,
    UnsupportedPolicy,
)
from kilonova.core.scheduling.request_spec import (
    Destination,
    FlavorSpec,
    GroupSpec,
    ImageSpec,
    RequestSpec,
    ResourceGroup,
    Selection,
)
from kilonova.db.queries.host_states import AggregateRow, HostRow
from kilonova.scheduler.aggregate_values import aggregate_override, cached_by_aggregates
from kilonova.scheduler.host_state import Aggregates, HostActivity, HostSnapshot, HostState, UnreportedClaims
from kilonova.scheduler.plugins import Additions, Apply, Check, Filter, Prepare, RequestFilter, Weigh, Weigher
from kilonova.scheduler.request import GroupState, Request, SchedulingContext, group_of
from kilonova.scheduler.settings import SchedulerSettings
from kilonova.scheduler.verdict import PASS, Verdict, fail

__all__ = [
    "PASS", "Additions", "AggregateRow", "Aggregates", "Apply", "Check", "Destination", "EligibilityBusy", "Filter",
    "FlavorSpec", "GroupSpec", "GroupState", "HostActivity", "HostRow", "HostSnapshot", "HostState", "ImageSpec",
    "NoValidHost", "PluginBroken", "Prepare", "Request", "RequestFilter", "RequestFilterFailed", "RequestSpec",
    "ResourceGroup", "SchedulerSettings", "SchedulingContext", "Selection", "UnknownAggregate", "UnknownPlugin",
    "UnreportedClaims", "UnsupportedPolicy", "Verdict", "Weigh", "Weigher", "aggregate_override",
    "cached_by_aggregates", "fail", "group_of",
]  # fmt: skip
