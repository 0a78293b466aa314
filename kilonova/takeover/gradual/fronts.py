"""Creates the fronts for the API processes. A process without `[takeover] nova_api_url` imports nothing more."""

from __future__ import annotations

from typing import Any

from kilonova.wiring.read_only import Front


def create_compute_front(conf: Any) -> Front | None:
    """Return the front of the Compute API, if the configuration has one."""
    if not conf.takeover.nova_api_url:
        return None
    from kilonova.takeover.gradual.front.compute_front import ComputeFront

    return ComputeFront(conf)


def create_metadata_front(conf: Any) -> Front | None:
    """Return the front of the metadata service, if the configuration has one."""
    if not conf.takeover.nova_api_url:
        return None
    from kilonova.takeover.gradual.front.metadata_front import MetadataFront

    return MetadataFront(conf)
