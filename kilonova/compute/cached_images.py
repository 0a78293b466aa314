"""Image pre-caching on the hosts of an aggregate."""

from __future__ import annotations

import logging
from collections.abc import Sequence

from kilonova.bus import calls
from kilonova.bus.calls import CacheImages
from kilonova.compute.aggregates import Aggregate
from kilonova.compute.api_context import ApiContext
from kilonova.compute.images import fetch_existing
from kilonova.core.context import Context
from kilonova.core.errors import Invalid, Unavailable

LOG = logging.getLogger(__name__)


class ImagesRepeated(Invalid):
    """The request names an image more than once."""

    code, message = "images_repeated", "Duplicate images in the request: {images}."


def cache(api: ApiContext, ctx: Context, aggregate: Aggregate, images: Sequence[str]) -> None:
    """Ask the hosts of an aggregate to pre-cache images, skipping hosts whose agent is unreachable.

    Raises ImagesRepeated, and ImageUnusable for an unknown image.
    """
    repeated = sorted({image for image in images if images.count(image) > 1})
    if repeated:
        raise ImagesRepeated(images=", ".join(repeated))
    for image in images:
        fetch_existing(api, ctx, image)
    by_agent: dict[str, list[str]] = {}
    for host in aggregate.hosts:
        host_agent = api.agent_of(host)
        if host_agent is not None and host_agent.up:
            by_agent.setdefault(host_agent.agent, []).append(host)
    for agent, hosts in by_agent.items():
        try:
            api.bus.cast(calls.cache_images, CacheImages(tuple(hosts), tuple(images)), to=agent, ctx=ctx)
        except Unavailable as error:
            LOG.warning("Failed to request image caching on %s hosts: %s", len(hosts), error.text)
