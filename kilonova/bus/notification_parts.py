"""Parts that the payloads of several kinds of notifications have."""

from __future__ import annotations

from typing import Any

import msgspec

from kilonova.bus.notifications import versioned
from kilonova.core.scheduling.request_spec import FlavorSpec


def flavor_fields(flavor: FlavorSpec) -> dict[str, Any]:
    """Return the flavor's fields.

    Its copies in servers and requests have no vcpu_weight and projects, so these are empty.
    """
    fields = msgspec.structs.asdict(flavor)
    del fields["id"]
    return fields | {"vcpu_weight": 0, "projects": []}


def flavor_payload(flavor: FlavorSpec) -> dict[str, Any]:
    """Return the flavor in versioned payloads."""
    return versioned("FlavorPayload", "1.4", flavor_fields(flavor))
