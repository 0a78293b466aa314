"""Workflows that complete an API request's calls to other OpenStack services. They change no server.

Normally the API process makes such a call itself. A conductor retries the call if the API process died or the called
service was unreachable (see `compute.crash_safe_call`). The exception is `delete_volumes`, which always runs on a
conductor.
"""

from __future__ import annotations

import logging

from kilonova.clients.placement import ProviderNotFound
from kilonova.clients.volumes import VolumeUnusable
from kilonova.compute import hosts
from kilonova.compute.api_context import ApiContext
from kilonova.compute.hosts import ForgetHost, MirrorAggregates
from kilonova.compute.servers.storage import block_device_volumes
from kilonova.compute.servers.storage.boot_volumes import DeleteVolumes
from kilonova.workflows.engine.step import NOTHING, Failure, NoState, Parked, Run, Step, Workflow, declare

LOG = logging.getLogger(__name__)

_VOLUME_CREATION_TIMEOUT_S = 6 * 3600


@declare
def delete_volumes() -> Workflow[DeleteVolumes, NoState]:
    """Release the volumes of a server that was never built. If it was deleted, delete_on_termination applies."""
    return Workflow(
        "delete_volumes",
        DeleteVolumes,
        NoState,
        (Step("delete", _delete_volumes, NOTHING, why="Volumes that are already deleted are skipped.", tries=10),),
        on_failed=_release_volumes_after_failure,
    )


@declare
def mirror_aggregates() -> Workflow[MirrorAggregates, NoState]:
    """Copy the aggregates of a host to its resource provider in Placement."""
    return Workflow(
        "mirror_aggregates",
        MirrorAggregates,
        NoState,
        (Step("mirror", _mirror, NOTHING, why="The scheduler asks Placement for hosts by aggregate.", tries=10),),
    )


@declare
def forget_host() -> Workflow[ForgetHost, NoState]:
    """Remove a deleted host from Placement and from the API database."""
    return Workflow(
        "forget_host",
        ForgetHost,
        NoState,
        (Step("forget", _forget, NOTHING, why="Placement must not offer a deleted host.", tries=10),),
    )


def _delete_volumes(api: ApiContext, run: Run[DeleteVolumes, NoState]) -> Parked | None:
    if not block_device_volumes.release_volumes(api, run.ctx, run.subject, run.params.devices):
        if run.elapsed < _VOLUME_CREATION_TIMEOUT_S:
            return Parked((), min(120.0, 0.05 + run.elapsed / 2))
        LOG.warning("A volume for server %s is still being created, and stays", run.subject)
    for volume in run.params.volumes:
        try:
            api.volumes.delete(run.ctx, volume)
        except VolumeUnusable as error:
            LOG.warning("Volume %s of server %s was to be deleted with it, but stays: %s", volume, run.subject, error)
    return None


def _release_volumes_after_failure(api: ApiContext, run: Run[DeleteVolumes, NoState], _failure: Failure) -> None:
    block_device_volumes.release_volumes(api, run.ctx, run.subject, run.params.devices)


def _mirror(api: ApiContext, run: Run[MirrorAggregates, NoState]) -> None:
    try:
        hosts.mirror_aggregates(api, run.subject, run.params.host)
    except ProviderNotFound:
        LOG.warning("Host %s has no resource provider, whose aggregates could be set", run.params.host)


def _forget(api: ApiContext, run: Run[ForgetHost, NoState]) -> None:
    hosts.purge_deleted_host(api, run.database, run.params.host, run.params.providers)
