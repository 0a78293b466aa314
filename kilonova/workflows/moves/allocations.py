"""Placement allocations during a migration, resize or evacuation.

The migration record is the consumer of the source host's allocations. The server is the consumer of the destination's.
"""

from __future__ import annotations

from collections.abc import Mapping

from kilonova.clients.placement import ConsumerConflict
from kilonova.clients.rest import Doc
from kilonova.compute.api_context import ApiContext
from kilonova.core.scheduling.port_resources import Resources
from kilonova.core.server import Server
from kilonova.workflows.create.boot import DuplicateClaim


def get_amounts(document: Doc) -> Resources:
    """Return the resource amounts by provider from an allocation request or a consumer's allocations."""
    return {provider: dict(row["resources"]) for provider, row in document["allocations"].items()}


def assign(api: ApiContext, server: Server, desired: Mapping[str, Resources]) -> None:
    """Replace the allocations of several consumers atomically, so that no other server can take the capacity.

    Raises AllocationRefused if a provider lacks capacity, and DuplicateClaim after a concurrent change.
    """
    body = {}
    for consumer, resources in desired.items():
        current = api.placement.get_allocations(consumer)
        if get_amounts(current) != resources:
            body[consumer] = {
                "allocations": {provider: {"resources": row} for provider, row in resources.items()},
                "project_id": server.project_id,
                "user_id": server.user_id,
                "consumer_generation": current.get("consumer_generation"),
            }
    try:
        if body:
            api.placement.post_allocations(body)
    except ConsumerConflict as error:
        raise DuplicateClaim(reason=error.text) from error
