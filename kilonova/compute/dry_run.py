"""Simulated scheduling: builds a request as for a new server and asks the scheduler, without writing anything."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from typing import Any

import msgspec

from kilonova.bus.calls import MeasureCapacity, Simulate, measure_capacity, simulate_request
from kilonova.clients.images import ImageNotFound
from kilonova.compute import accelerators, flavors, images
from kilonova.compute.api_context import ApiContext
from kilonova.compute.flavors import FlavorFilter, FlavorUnusable
from kilonova.compute.images import ImageUnusable
from kilonova.compute.servers import destination, guest_rules
from kilonova.compute.servers.group_membership import group_of_hint
from kilonova.core import ids
from kilonova.core.capacity import Capacity
from kilonova.core.context import Context
from kilonova.core.decision import Decision
from kilonova.core.errors import Forbidden, Invalid
from kilonova.core.request_spec import FlavorSpec, ImageSpec, RequestSpec
from kilonova.db.queries import requests


class NothingAsked(Invalid):
    """There is neither a flavor nor a request spec to schedule."""

    code = "nothing_asked"
    message = "There is nothing to schedule: name a flavor, a request spec or an existing server."


class SpecUnreadable(Invalid):
    """The given request spec is malformed."""

    code, message = "spec_unreadable", "The request spec cannot be read: {reason}."


class RequestNotKept(Invalid):
    """There is no stored request spec of this server."""

    code, message = "request_not_kept", "The request of server {server} was not found: there is no such server."


@dataclass(frozen=True, slots=True, kw_only=True)
class DryRunRequest:
    """The server to schedule. flavor, image: id or name. spec: a full request spec. server: a server whose stored
    request spec is used. Other fields replace values of that spec. project_id: the caller's own if None. filters:
    switched on or off for this request.
    """

    flavor: str | None = None
    image: str | None = None
    availability_zone: str | None = None
    hints: dict[str, list[str]] = field(default_factory=dict)
    project_id: str | None = None
    spec: dict[str, Any] | None = None
    server: str | None = None
    filters: dict[str, bool] = field(default_factory=dict)


def simulate(api: ApiContext, ctx: Context, request: DryRunRequest, count: int) -> Decision:
    """Return the decision that the scheduler would make now for `count` of these servers."""
    spec = msgspec.structs.replace(spec_of(api, ctx, request), num_instances=count)
    return api.bus.call(simulate_request, Simulate(spec, count, request.filters), ctx=ctx).decision


def capacity(api: ApiContext, ctx: Context, request: DryRunRequest) -> Capacity:
    """How many more of these servers fit on the hosts."""
    return api.bus.call(measure_capacity, MeasureCapacity(spec_of(api, ctx, request), request.filters), ctx=ctx)


def spec_of(api: ApiContext, ctx: Context, request: DryRunRequest) -> RequestSpec:
    """Return the request spec that such a server would have."""
    spec = _base_spec(api, ctx, request)
    changes: dict[str, Any] = {}
    if request.flavor is not None:
        changes["flavor"] = find_flavor(api, ctx, request.flavor)
    if request.image is not None:
        changes["image"] = find_image(api, ctx, request.image)
    fresh = request.spec is None and request.server is None
    if fresh or request.availability_zone is not None:
        placed = destination.resolve(api, request.availability_zone, None, None, may_force=True)
        changes |= {
            "availability_zone": placed.zone,
            "force_hosts": placed.force_hosts,
            "force_nodes": placed.force_nodes,
            "requested_destination": placed.destination,
        }
    if request.hints:
        changes |= {"scheduler_hints": request.hints, "group": group_of_hint(api, ctx, request.hints.get("group"))}
    if request.project_id is not None:
        changes["project_id"] = request.project_id
    spec = msgspec.structs.replace(spec, **changes)
    return spec if request.flavor is None and request.image is None else with_devices(api, ctx, spec)


def with_devices(api: ApiContext, ctx: Context, spec: RequestSpec) -> RequestSpec:
    """Return the spec with the accelerators and PCI devices of its flavor.

    Raises Invalid if flavor and image conflict.
    """
    groups = (*accelerators.without_profile(spec.requested_resources), *accelerators.groups_of(api, ctx, spec.flavor))
    devices = guest_rules.check(spec.flavor, spec.image, api.settings.pci_aliases)
    return msgspec.structs.replace(spec, requested_resources=groups, pci_requests=devices)


def _base_spec(api: ApiContext, ctx: Context, request: DryRunRequest) -> RequestSpec:
    if request.spec is not None:
        try:
            return msgspec.convert(request.spec, RequestSpec)
        except msgspec.ValidationError as error:
            raise SpecUnreadable(reason=str(error).replace("`", "")) from None
    if request.server is not None:
        server = ids.canonical_uuid(request.server)
        found = requests.specs(api.cells.api, [server])
        if server not in found:
            raise RequestNotKept(server=server)
        return found[server]
    if request.flavor is None:
        raise NothingAsked
    placeholder = FlavorSpec(id=0, flavorid="", name="", memory_mb=0, vcpus=0, root_gb=0)  # `spec_of` replaces it
    return RequestSpec(project_id=ctx.project_id, user_id=ctx.user_id, flavor=placeholder)


def find_flavor(api: ApiContext, ctx: Context, reference: str) -> FlavorSpec:
    """Find a flavor by id, then by name. Raises FlavorUnusable."""
    try:
        return flavors.for_boot(api, ctx, reference)
    except FlavorUnusable:
        named = FlavorFilter(public=None, name=f"^{re.escape(reference)}$")
        found = [row for row in flavors.page(api, ctx, named, 2, None) if row.name == reference]
        if not found:
            raise
        return flavors.for_boot(api, ctx, found[0].flavorid)


def find_image(api: ApiContext, ctx: Context, reference: str) -> ImageSpec:
    """Find an image by id, then by name, which must be unique. Raises ImageUnusable."""
    try:
        record = api.images.as_user(ctx).show(reference) if ids.is_uuid_like(reference) else None
    except (ImageNotFound, Forbidden):
        record = None
    if record is not None:
        return images.to_spec(record)
    found = api.images.as_user(ctx).list_images(name=reference)
    if len(found) != 1:
        why = f"is the name of {len(found)} images" if found else "could not be found"
        raise ImageUnusable(image=reference, why=why)
    return images.to_spec(found[0])
