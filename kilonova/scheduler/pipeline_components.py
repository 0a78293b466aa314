"""The components that all scheduling decisions share: enabled plug-ins, Placement client and host cache."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping

from kilonova.core.data_classes import dataclass
from kilonova.scheduler import registry
from kilonova.scheduler.claim import PlacementClient
from kilonova.scheduler.host_state import HostSnapshot
from kilonova.scheduler.plugins import Filter, RequestFilter, Weigher
from kilonova.scheduler.ranked_hosts_cache import HostListCache
from kilonova.scheduler.settings import SchedulerSettings

TakeGroupHosts = Callable[[str, Mapping[str, str], tuple[str, ...]], None]


def ignore_group_hosts(_group: str, _hosts: Mapping[str, str], _failed_hosts: tuple[str, ...]) -> None:
    """Do nothing: in dry runs, this replaces the callback that stores the hosts of server group members."""


@dataclass(frozen=True, slots=True)
class Pipeline:
    """The enabled plug-ins, Placement client and callbacks with which the scheduler selects hosts.

    find_hosts: a callback that reloads the cached hosts when Placement names unknown providers, and returns the new
    snapshot.

    take_group_hosts: a callback that stores the host of each server group member; raises HostRefused if the group's
    policy forbids a host.

    lists: the cache of filtered and weighed hosts for identical requests; None disables caching.
    """

    request_filters: tuple[RequestFilter, ...]
    filters: tuple[Filter, ...]
    weighers: tuple[Weigher, ...]
    client: PlacementClient
    find_hosts: Callable[[HostSnapshot, Iterable[str]], HostSnapshot]
    take_group_hosts: TakeGroupHosts
    lists: HostListCache | None = None


def build(
    settings: SchedulerSettings,
    client: PlacementClient,
    find_hosts: Callable[[HostSnapshot, Iterable[str]], HostSnapshot],
    take_group_hosts: TakeGroupHosts = ignore_group_hosts,
    lists: HostListCache | None = None,
) -> Pipeline:
    """Return the pipeline with the plug-ins that the settings enable.

    Raises UnknownPlugin for a name that does not exist.
    """
    return Pipeline(
        registry.load_enabled_request_filters(settings),
        registry.load_enabled_filters(settings),
        registry.load_enabled_weighers(settings),
        client,
        find_hosts,
        take_group_hosts,
        lists,
    )


def get_plugin_names(pipeline: Pipeline) -> frozenset[str]:
    """Return the names of the enabled filters and weighers."""
    return frozenset(row.name for row in pipeline.filters) | frozenset(row.name for row in pipeline.weighers)
