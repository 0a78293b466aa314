"""Simulated scheduling: builds a request as for a new server and asks the scheduler, without writing anything."""

from __future__ import annotations

import re
from dataclasses import field
from typing import Any

import msgspec

from kilonova.bus.calls import MeasureCapacity, Simulate, measure_capacity, simulate_request
from kilonova.clients.images import ImageNotFound
from kilonova.compute import accelerators, flavors, images
from kilonova.compute.api_context import ApiContext
from kilonova.compute.flavors import FlavorFilter, FlavorUnusable
from kilonova.compute.images import ImageUnusable
from kilonova.compute.servers import flavor_image_validation, requested_destination
from kilonova.compute.servers.group_membership import resolve_group_hint
from kilonova.core import ids
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Forbidden, Invalid
from kilonova.core.scheduling.capacity import Capacity
from kilonova.core.scheduling.decision import Decision
from kilonova.core.scheduling.request_spec import FlavorSpec, ImageSpec, RequestSpec
from kilonova.db.queries import build_requests


class DryRunRequestEmpty(Invalid):
    """The dry run names no flavor, request spec or server."""

    code = "nothing_asked"
    message = "There is nothing to schedule: name a flavor, a request spec or an existing server."


class RequestSpecInvalid(Invalid):
    """The given request spec is malformed."""

    code, message = "spec_unreadable", "The request spec cannot be read: {reason}."


class RequestSpecNotFound(Invalid):
    """The server has no stored request spec."""

    code, message = "request_not_kept", "The request of server {server} was not found: there is no such server."


@dataclass(frozen=True, slots=True, kw_only=True)
class DryRunRequest:
    """The description of a hypothetical server for a scheduling dry run.

    flavor, image: id or name.
    spec: a full request spec.
    server: a server whose stored request spec is used. The other fields override values of that spec.
    project_id: None for the caller's project.
    filters: scheduler filters to enable or disable for this request.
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
    """Return where the scheduler would now place `count` servers of this description, and why, as a dry run."""
    spec = msgspec.structs.replace(build_spec(api, ctx, request), num_instances=count)
    return api.bus.call(simulate_request, Simulate(spec, count, request.filters), ctx=ctx).decision


def get_capacity(api: ApiContext, ctx: Context, request: DryRunRequest) -> Capacity:
    """Return how many more servers of this description fit on the hosts."""
    return api.bus.call(measure_capacity, MeasureCapacity(build_spec(api, ctx, request), request.filters), ctx=ctx)


def build_spec(api: ApiContext, ctx: Context, request: DryRunRequest) -> RequestSpec:
    """Build the request spec for a dry-run request."""
    spec = _load_base_spec(api, ctx, request)
    changes: dict[str, Any] = {}
    if request.flavor is not None:
        changes["flavor"] = find_flavor(api, ctx, request.flavor)
    if request.image is not None:
        changes["image"] = find_image(api, ctx, request.image)
    is_new_server = request.spec is None and request.server is None
    if is_new_server or request.availability_zone is not None:
        target = requested_destination.resolve(api, request.availability_zone, None, None, may_force=True)
        changes |= {
            "availability_zone": target.zone,
            "force_hosts": target.force_hosts,
            "force_nodes": target.force_nodes,
            "requested_destination": target.destination,
        }
    if request.hints:
        changes |= {"scheduler_hints": request.hints, "group": resolve_group_hint(api, ctx, request.hints.get("group"))}
    if request.project_id is not None:
        changes["project_id"] = request.project_id
    spec = msgspec.structs.replace(spec, **changes)
    return spec if request.flavor is None and request.image is None else add_device_requests(api, ctx, spec)


def add_device_requests(api: ApiContext, ctx: Context, spec: RequestSpec) -> RequestSpec:
    """Return the spec with the accelerators and PCI devices of its flavor.

    Raises Invalid if flavor and image conflict.
    """
    groups = (
        *accelerators.exclude_profile_groups(spec.requested_resources),
        *accelerators.fetch_resource_groups(api, ctx, spec.flavor),
    )
    devices = flavor_image_validation.check(spec.flavor, spec.image, api.settings.pci_aliases, strict=True)
    return msgspec.structs.replace(spec, requested_resources=groups, pci_requests=devices)


def _load_base_spec(api: ApiContext, ctx: Context, request: DryRunRequest) -> RequestSpec:
    if request.spec is not None:
        try:
            return msgspec.convert(request.spec, RequestSpec)
        except msgspec.ValidationError as error:
            raise RequestSpecInvalid(reason=str(error).replace("`", "")) from None
    if request.server is not None:
        server = ids.canonical_uuid(request.server)
        specs = build_requests.get_specs(api.cells.api, [server])
        if server not in specs:
            raise RequestSpecNotFound(server=server)
        return specs[server]
    if request.flavor is None:
        raise DryRunRequestEmpty
    placeholder = FlavorSpec(id=0, flavorid="", name="", memory_mb=0, vcpus=0, root_gb=0)  # set by `build_spec`
    return RequestSpec(project_id=ctx.project_id, user_id=ctx.user_id, flavor=placeholder)


def find_flavor(api: ApiContext, ctx: Context, reference: str) -> FlavorSpec:
    """Find a flavor by id, then by name. Raises FlavorUnusable."""
    try:
        return flavors.get_for_boot(api, ctx, reference)
    except FlavorUnusable:
        name_filter = FlavorFilter(public=None, name=f"^{re.escape(reference)}$")
        matches = [row for row in flavors.list_page(api, ctx, name_filter, 2, None) if row.name == reference]
        if not matches:
            raise
        return flavors.get_for_boot(api, ctx, matches[0].flavorid)


def find_image(api: ApiContext, ctx: Context, reference: str) -> ImageSpec:
    """Find an image by id, then by name, which must be unique. Raises ImageUnusable."""
    try:
        record = api.images.as_user(ctx).show(reference) if ids.is_uuid_like(reference) else None
    except (ImageNotFound, Forbidden):
        record = None
    if record is not None:
        return images.to_spec(record)
    matches = api.images.as_user(ctx).list_images(name=reference)
    if len(matches) != 1:
        why = f"is the name of {len(matches)} images" if matches else "could not be found"
        raise ImageUnusable(image=reference, why=why)
    return images.to_spec(matches[0])
