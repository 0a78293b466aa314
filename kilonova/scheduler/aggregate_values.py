"""Helpers for filters and weighers that read aggregate metadata: verdict caching and option overrides."""

from __future__ import annotations

import logging
from collections.abc import Callable

from kilonova.core import aliases
from kilonova.db.queries.host_states import AggregateRow
from kilonova.scheduler.host_state import HostState
from kilonova.scheduler.plugins import Check
from kilonova.scheduler.verdict import Verdict

LOG = logging.getLogger(__name__)


def cached_by_aggregates(check: Check) -> Check:
    """Decorate a filter's host check that depends only on the host's aggregates, to cache its results.

    The cache key is the `id()` of the host's tuple of aggregates, which hosts in the same aggregates share. The cache
    keeps a reference to the tuple, so that its id is not reused.
    """
    cache: dict[int, tuple[tuple[AggregateRow, ...], Verdict]] = {}

    def cached(state: HostState) -> Verdict:
        entry = cache.get(id(state.aggregates))
        if entry is None:
            entry = cache[id(state.aggregates)] = state.aggregates, check(state)
        return entry[1]

    return cached


def aggregate_override(state: HostState, key: str, default: float, parse: Callable[[str], float] = float) -> float:
    """Return the smallest number that the host's aggregates set under a metadata key.

    Returns `default` if the key is not set or one of its values is invalid.
    """
    values = state.metadata(key)
    if not values:
        return default
    if len(values) > 1:
        LOG.info("%s has %d values of %s in its aggregates; the smallest is used", state.host, len(values), key)
    try:
        return min(parse(value) for value in values)
    except ValueError:
        LOG.warning("Could not read %s of the aggregates of %s: %s", key, state.host, sorted(values))
        return default


aliases.install(globals())
