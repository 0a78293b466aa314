"""AggregateImagePropertiesIsolation: the image's properties agree with the metadata of the host's aggregates.

A metadata key counts only if it is the name of a known image property. If a namespace is configured, the key must also
have that prefix. An image that does not set the property passes. Values are compared in their canonical spelling.
"""

from __future__ import annotations

import logging
from typing import Any

from kilonova.core.image_properties import PRESENT_NAMES, get_value
from kilonova.scheduler.aggregate_values import cached_by_aggregates
from kilonova.scheduler.host_state import HostState
from kilonova.scheduler.plugins import Check, Filter
from kilonova.scheduler.request import Request
from kilonova.scheduler.verdict import PASS, Verdict, fail

LOG = logging.getLogger(__name__)


def _prepare(request: Request) -> Check | None:
    settings = request.settings
    namespace = settings.aggregate_image_properties_isolation_namespace
    prefix = f"{namespace}{settings.aggregate_image_properties_isolation_separator}" if namespace else ""
    if namespace:
        LOG.warning("aggregate_image_properties_isolation_namespace is deprecated and will be removed")
    image_values: dict[str, Any] = {}
    for key in request.snapshot.aggregates.keys:
        name = key.removeprefix(prefix)
        if not key.startswith(prefix):
            continue
        if name not in PRESENT_NAMES:
            if prefix:
                LOG.warning("Aggregate metadata key %s is not a known image property; it isolates nothing", key)
            continue
        value = get_value(request.spec.image.properties, name)
        if value is not None:
            image_values[key] = value
    if not image_values:
        return None

    @cached_by_aggregates
    def check(state: HostState) -> Verdict:
        for key, value in image_values.items():
            allowed, name = state.merged_metadata(key), key.removeprefix(prefix)
            if allowed and all(get_value({name: text}, name) != value for text in allowed):
                return fail("its aggregates take {} = {}, the image has {}", key, " or ".join(sorted(allowed)), value)
        return PASS

    return check


FILTER = Filter("AggregateImagePropertiesIsolation", _prepare, on_rebuild=True)
