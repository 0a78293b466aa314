"""Allocations during a move. The migration holds those of the source, and the server those of the destination."""

from __future__ import annotations

from collections.abc import Mapping

from kilonova.clients.placement import ConsumerConflict
from kilonova.clients.rest import Doc
from kilonova.compute.api_context import ApiContext
from kilonova.core.scheduling.port_resources import Resources
from kilonova.core.server import Server
from kilonova.workflows.create.boot import ClaimedTwice


def amounts(document: Doc) -> Resources:
    """Return the amounts in an allocation request, or in Placement's answer about a consumer."""
    return {provider: dict(row["resources"]) for provider, row in document["allocations"].items()}


def assign(api: ApiContext, server: Server, wanted: Mapping[str, Resources]) -> None:
    """Give consumers exactly these allocations, all or none, so that no other server can take them in between.

    Raises AllocationRefused if a provider has no room, and ClaimedTwice after a change by somebody else.
    """
    body = {}
    for consumer, resources in wanted.items():
        held = api.placement.allocations(consumer)
        if amounts(held) != resources:
            body[consumer] = {
                "allocations": {provider: {"resources": row} for provider, row in resources.items()},
                "project_id": server.project_id,
                "user_id": server.user_id,
                "consumer_generation": held.get("consumer_generation"),
            }
    try:
        if body:
            api.placement.post_allocations(body)
    except ConsumerConflict as error:
        raise ClaimedTwice(reason=error.text) from error
