"""Workflow `follow_caching`, in the API database: sends the notifications of an aggregate's image pre-caching."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from functools import partial
from typing import Final

from kilonova.bus.calls import CacheImages, caching_progress
from kilonova.bus.notifications import wrap_versioned
from kilonova.compute.api_context import ApiContext
from kilonova.compute.cached_images import FollowCaching, group_by_agent
from kilonova.compute.notifications import resources
from kilonova.core.errors import KilonovaError
from kilonova.workflows.engine.step import NOTHING, NoState, Parked, Run, Step, Workflow, declare

LOG = logging.getLogger(__name__)

CachingRun = Run[FollowCaching, NoState]

_FINISHED: Final = "finished"  # note: the hosts whose progress was sent
_TIMEOUT_S: Final = 24 * 3600


@declare
def follow_caching() -> Workflow[FollowCaching, NoState]:
    """Send a notification when each host has cached the images, and one at the end. Only runs with notifications."""
    step = Step("follow", follow, NOTHING, why="A host that is down counts as having failed for all images.")
    return Workflow("follow_caching", FollowCaching, NoState, (step,))


def follow(api: ApiContext, run: CachingRun) -> Parked | None:
    """Ask the agents for their progress until every host has finished."""
    aggregate, finished = run.params.aggregate, list(run.notes.get(_FINISHED, ()))
    pending = sorted(set(aggregate.hosts) - set(finished))
    results = _ask_agents(api, run, pending)
    for host in pending:
        if host in results:
            finished.append(host)
            _send_progress(api, run, host, results[host], len(finished))
    if len(finished) == len(aggregate.hosts):
        resources.send_aggregate(api, "cache_images.end", aggregate)
        return None
    if len(finished) > len(aggregate.hosts) - len(pending):
        run.note(_FINISHED, finished)
    return Parked((), min(10.0, 0.05 + run.age / 10))


def _ask_agents(api: ApiContext, run: CachingRun, hosts: Sequence[str]) -> dict[str, tuple[str, ...]]:
    """Return the images that have failed, for each of the hosts that has finished or is down."""
    images = run.params.images
    results = dict.fromkeys(hosts, images)
    for agent, own in group_by_agent(api, hosts if run.age < _TIMEOUT_S else ()).items():
        for host in own:
            del results[host]
        try:
            results |= api.bus.call(caching_progress, CacheImages(tuple(own), images, run.id), to=agent).failed
        except KilonovaError as error:
            LOG.info("Agent %s did not report its progress in caching images: %s", agent, error.text)
    return results


def _send_progress(api: ApiContext, run: CachingRun, host: str, failed: Sequence[str], index: int) -> None:
    aggregate = run.params.aggregate
    fields = {
        "id": aggregate.id,
        "uuid": aggregate.uuid,
        "name": aggregate.name,
        "host": host,
        "images_cached": [image for image in run.params.images if image not in failed],
        "images_failed": list(failed),
        "index": index,
        "total": len(aggregate.hosts),
    }
    payload = partial(wrap_versioned, "AggregateCachePayload", "1.0", fields)
    publisher = f"nova-conductor:{api.settings.host}"
    api.notifications.send("aggregate.cache_images.progress", payload, publisher, versioned=True, ctx=run.ctx)
