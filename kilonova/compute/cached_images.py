"""Image pre-caching on the hosts of an aggregate."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Sequence

import msgspec

from kilonova.bus import calls
from kilonova.bus.calls import CacheImages
from kilonova.cells.cell_databases import API
from kilonova.compute.aggregates import Aggregate
from kilonova.compute.api_context import ApiContext
from kilonova.compute.conductor_wakeup import wake
from kilonova.compute.images import fetch_existing
from kilonova.compute.notifications import resources
from kilonova.core import ids
from kilonova.core.context import Context
from kilonova.core.errors import Invalid, Unavailable
from kilonova.db.queries.workflows import journal
from kilonova.db.queries.workflows.new_workflow import NewWorkflow

LOG = logging.getLogger(__name__)


class ImagesRepeated(Invalid):
    """The request names an image more than once."""

    code, message = "images_repeated", "Duplicate images in the request: {images}."


class FollowCaching(msgspec.Struct, frozen=True):
    """Parameters of workflow `follow_caching`. aggregate: as it was at the request."""

    aggregate: Aggregate
    images: tuple[str, ...]


def cache(api: ApiContext, ctx: Context, aggregate: Aggregate, images: Sequence[str]) -> None:
    """Ask the hosts of an aggregate to pre-cache images, skipping hosts whose agent is unreachable.

    Raises ImagesRepeated, and ImageUnusable for an unknown image.
    """
    repeated = sorted({image for image in images if images.count(image) > 1})
    if repeated:
        raise ImagesRepeated(images=", ".join(repeated))
    for image in images:
        fetch_existing(api, ctx, image)
    request_id = _follow_progress(api, ctx, aggregate, images) if api.notifications.is_enabled(versioned=True) else ""
    for agent, hosts in group_by_agent(api, aggregate.hosts).items():
        try:
            api.bus.cast(calls.cache_images, CacheImages(tuple(hosts), tuple(images), request_id), to=agent, ctx=ctx)
        except Unavailable as error:
            LOG.warning("Failed to request image caching on %s hosts: %s", len(hosts), error.text)


def group_by_agent(api: ApiContext, hosts: Iterable[str]) -> dict[str, list[str]]:
    """Return the hosts by their agent, without those whose agent is down."""
    by_agent: dict[str, list[str]] = {}
    for host in hosts:
        host_agent = api.agent_of(host)
        if host_agent is not None and host_agent.up:
            by_agent.setdefault(host_agent.agent, []).append(host)
    return by_agent


def _follow_progress(api: ApiContext, ctx: Context, aggregate: Aggregate, images: Sequence[str]) -> str:
    """Send the start notification, start the workflow that sends the others, and return its id."""
    params, uuid = FollowCaching(aggregate, tuple(images)), ids.new_uuid()
    database, tables = api.database(API)
    with database.write() as connection:
        journal.insert(connection, tables, NewWorkflow(uuid, "follow_caching", uuid, params, ctx.to_message()))
    resources.send_aggregate(api, "cache_images.start", aggregate)
    wake(api, API, uuid, ctx)
    return uuid
