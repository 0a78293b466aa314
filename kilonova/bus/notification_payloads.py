"""The flavor payload that several kinds of notifications share."""

from __future__ import annotations

from typing import Any

import msgspec

from kilonova.bus.notifications import wrap_versioned
from kilonova.core.scheduling.request_spec import FlavorSpec


def get_flavor_fields(flavor: FlavorSpec) -> dict[str, Any]:
    """Return a flavor's fields for a notification.

    The flavor copies stored with servers and requests have no vcpu_weight and projects, so these are empty.
    """
    fields = msgspec.structs.asdict(flavor)
    del fields["id"]
    return fields | {"vcpu_weight": 0, "projects": []}


def build_flavor_payload(flavor: FlavorSpec) -> dict[str, Any]:
    """Return a flavor as the versioned notification object `FlavorPayload`."""
    return wrap_versioned("FlavorPayload", "1.4", get_flavor_fields(flavor))
