"""The check that a server's host can run the new image of a rebuild. Nothing is claimed, as the size is unchanged."""

from __future__ import annotations

import msgspec

from kilonova.bus.calls import SelectDestinations, select_destinations
from kilonova.compute.api_context import ApiContext
from kilonova.core.errors import KilonovaError
from kilonova.core.scheduling.errors import NoValidHost
from kilonova.core.scheduling.request_spec import FlavorSpec, ImageSpec, RequestSpec
from kilonova.core.server import Server
from kilonova.db.queries import build_requests
from kilonova.workflows.engine.step import AnyRun

_TRAIT = "trait:"


class ImageRefused(KilonovaError):
    """The server's host must not run the image."""

    status, code, message = 500, "image_refused", "The host of the server does not accept the image: {reason}"


def check_host(api: ApiContext, run: AnyRun, server: Server, image: ImageSpec) -> None:
    """Raise ImageRefused if the server's host must not run this image.

    The scheduler makes the check, and stores it like any other scheduling decision.
    """
    _check_traits(api, server, image)
    stored = build_requests.get_specs(api.cells.api, [server.uuid]).get(server.uuid)
    spec = stored or RequestSpec(server.project_id, server.user_id, msgspec.convert(server.flavor, FlavorSpec))
    pinned_spec = msgspec.structs.replace(
        spec,
        image=image,
        num_instances=1,
        group=None,
        requested_destination=None,
        force_hosts=(server.host or "",),
        force_nodes=(server.node or "",),
    )
    request = SelectDestinations(pinned_spec, (server.uuid,), alternates=False, operation="rebuild")
    try:
        api.bus.call(select_destinations, request, ctx=run.ctx)
    except NoValidHost as error:
        raise ImageRefused(reason=error.text) from error


def _check_traits(api: ApiContext, server: Server, image: ImageSpec) -> None:
    """Raise ImageRefused unless the server's providers have the image's required traits and the flavor allows them."""
    required = {
        name.removeprefix(_TRAIT)
        for name, value in image.properties.items()
        if name.startswith(_TRAIT) and value == "required"
    }
    if not required:
        return
    specs = server.flavor.get("extra_specs") or {}
    forbidden = sorted(trait for trait in required if specs.get(_TRAIT + trait) == "forbidden")
    if forbidden:
        raise ImageRefused(reason=f"The image requires traits that the flavor forbids: {', '.join(forbidden)}")
    available: set[str] = set()
    for provider in api.placement.get_allocations(server.uuid).get("allocations", {}):
        available |= set(api.placement.get_traits(provider)[0])
    if not required <= available:
        missing = ", ".join(sorted(required - available))
        raise ImageRefused(reason=f"The image requires traits that the server's host does not have: {missing}")
