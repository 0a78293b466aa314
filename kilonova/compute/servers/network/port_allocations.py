"""Placement allocations, such as guaranteed bandwidth, for ports attached or detached after server creation.

The server's row is the source of truth: each vif's `resources` key lists the resources of its port. `sync_allocations`
makes the allocations in Placement match the row, so it is idempotent and concurrent changes to several ports add up.
"""

from __future__ import annotations

from typing import Any, Final
from urllib.parse import urlencode

import msgspec

from kilonova.clients.placement import ConsumerConflict
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.network.port_binding import Vif, change_vifs, with_resources
from kilonova.core.errors import Invalid
from kilonova.core.scheduling.port_resources import Resources, add, get_request_groups, with_allocation
from kilonova.core.server import Server
from kilonova.db.queries import servers
from kilonova.sql.engine import Database

_MAX_ATTEMPTS: Final = 4  # on concurrent changes of the server's allocations


class HostLacksResources(Invalid):
    """The server's host does not have the resources that the port requests."""

    code = "host_lacks_resources"
    message = "The host of instance {server} cannot give port {port} what its QoS policy guarantees: {wanted}."


def select_providers(api: ApiContext, server: Server, entry: dict[str, Any]) -> dict[str, Any]:
    """Choose resource providers on the server's host for a port's resource request, such as bandwidth.

    Returns the requested interface (`entry`) with the providers under `allocation`. Raises HostLacksResources.
    """
    candidates = api.placement.get_allocation_candidates(_build_candidates_query(server, entry))
    if candidates is None or not candidates.allocation_requests:
        raise build_shortage_error(server, entry)
    return with_allocation(entry, msgspec.json.decode(candidates.allocation_requests[0])["mappings"])


def build_shortage_error(server: Server, entry: dict[str, Any]) -> HostLacksResources:
    """Build the error for an interface whose resources the server's host does not have."""
    amounts = [f"{amount} {name}" for group in get_request_groups(entry) for name, amount in group.resources.items()]
    return HostLacksResources(server=server.uuid, port=entry["port"], wanted=", ".join(amounts))


def _build_candidates_query(server: Server, entry: dict[str, Any]) -> str:
    """Return the query for allocation candidates of the interface on the server's host."""
    pairs = [("group_policy", "none"), ("limit", "1")]
    for group in get_request_groups(entry):
        amounts = ",".join(f"{name}:{amount}" for name, amount in sorted(group.resources.items()))
        pairs += [(f"resources{group.requester}", amounts), (f"in_tree{group.requester}", str(server.compute_id))]
        if group.required:
            pairs.append((f"required{group.requester}", ",".join(sorted(group.required))))
    if subtree := entry["resource_request"].get("same_subtree"):
        pairs.append(("same_subtree", ",".join(subtree)))
    return urlencode(pairs)


def release(api: ApiContext, database: Database, server: str, vif: Vif) -> None:
    """Release the Placement resources of a vif's port. Raises the errors of `sync_allocations`."""
    held = with_resources(api, vif)["resources"]
    if not held:
        return
    with database.write() as connection:
        change_vifs(
            connection,
            server,
            lambda vifs: [other | {"resources": {}} if other["id"] == vif["id"] else other for other in vifs],
        )
    sync_allocations(api, database, server, held)


def sync_allocations(api: ApiContext, database: Database, server: str, changed: Resources) -> None:
    """Update a server's Placement allocations to match its ports, for the providers and classes in `changed`.

    Raises AllocationRefused if a provider lacks capacity, and ConsumerConflict after repeated concurrent changes. Does
    nothing for a server without allocations, which is being deleted.
    """
    for retries_left in reversed(range(_MAX_ATTEMPTS)):
        consumer = api.placement.get_allocations(server)
        before = {provider: dict(row["resources"]) for provider, row in consumer["allocations"].items()}
        after = _apply_port_resources(before, changed, _sum_port_resources(api, database, server))
        if not before or after == before:
            return
        body = {provider: {"resources": amounts} for provider, amounts in after.items()}
        try:
            api.placement.put_allocations(
                server, body, consumer["project_id"], consumer["user_id"], generation=consumer["consumer_generation"]
            )
            return
        except ConsumerConflict:
            if not retries_left:
                raise


def _apply_port_resources(before: Resources, changed: Resources, held: Resources) -> Resources:
    after = {provider: dict(amounts) for provider, amounts in before.items()}
    for provider, classes in changed.items():
        amounts = after.setdefault(provider, {})
        for name in classes:
            amounts[name] = held.get(provider, {}).get(name, 0)
        after[provider] = {name: amount for name, amount in amounts.items() if amount}
    return {provider: amounts for provider, amounts in after.items() if amounts}


def _sum_port_resources(api: ApiContext, database: Database, server: str) -> Resources:
    """Return the total resources held by all ports of a server."""
    row, total = servers.get(database, server), Resources()
    for vif in row.network_info if row is not None else ():
        for provider, amounts in with_resources(api, vif)["resources"].items():
            total[provider] = add(total.get(provider, {}), amounts)
    return total
