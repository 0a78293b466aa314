"""Asks whether the host of a server accepts another image for it. Nothing is claimed, because the size stays."""

from __future__ import annotations

import msgspec

from kilonova.bus.calls import SelectDestinations, select_destinations
from kilonova.compute.api_context import ApiContext
from kilonova.core.errors import KilonovaError
from kilonova.core.scheduling.errors import NoValidHost
from kilonova.core.scheduling.request_spec import FlavorSpec, ImageSpec, RequestSpec
from kilonova.core.server import Server
from kilonova.db.queries import requests
from kilonova.workflows.engine.step import AnyRun

_TRAIT = "trait:"


class ImageRefused(KilonovaError):
    """The server's host must not run the image."""

    status, code, message = 500, "image_refused", "The host of the server does not accept the image: {reason}"


def check_host(api: ApiContext, run: AnyRun, server: Server, image: ImageSpec) -> None:
    """Raise ImageRefused if the server's host must not run this image. The scheduler records its decision as usual."""
    _check_traits(api, server, image)
    stored = requests.specs(api.cells.api, [server.uuid]).get(server.uuid)
    spec = stored or RequestSpec(server.project_id, server.user_id, msgspec.convert(server.flavor, FlavorSpec))
    asked = msgspec.structs.replace(
        spec,
        image=image,
        num_instances=1,
        group=None,
        requested_destination=None,
        force_hosts=(server.host or "",),
        force_nodes=(server.node or "",),
    )
    request = SelectDestinations(asked, (server.uuid,), alternates=False, operation="rebuild")
    try:
        api.bus.call(select_destinations, request, ctx=run.ctx)
    except NoValidHost as error:
        raise ImageRefused(reason=error.text) from error


def _check_traits(api: ApiContext, server: Server, image: ImageSpec) -> None:
    """The image's required traits: the providers that the server uses must have them, and the flavor allow them."""
    wanted = {
        name.removeprefix(_TRAIT)
        for name, value in image.properties.items()
        if name.startswith(_TRAIT) and value == "required"
    }
    if not wanted:
        return
    specs = server.flavor.get("extra_specs") or {}
    forbidden = sorted(trait for trait in wanted if specs.get(_TRAIT + trait) == "forbidden")
    if forbidden:
        raise ImageRefused(reason=f"The image requires traits that the flavor forbids: {', '.join(forbidden)}")
    there: set[str] = set()
    for provider in api.placement.allocations(server.uuid).get("allocations", {}):
        there |= set(api.placement.traits(provider)[0])
    if not wanted <= there:
        missing = ", ".join(sorted(wanted - there))
        raise ImageRefused(reason=f"The image requires traits that the server's host does not have: {missing}")
