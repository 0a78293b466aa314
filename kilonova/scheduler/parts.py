"""The parts that all scheduling decisions share: the enabled plug-ins, the Placement client and the host cache."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

from kilonova.scheduler import registry
from kilonova.scheduler.claim import PlacementClient
from kilonova.scheduler.host_lists import HostLists
from kilonova.scheduler.host_state import Snapshot
from kilonova.scheduler.plugins import Filter, RequestFilter, Weigher
from kilonova.scheduler.settings import SchedulerSettings

TakeGroupHosts = Callable[[str, Mapping[str, str]], None]


def ignore_group_hosts(_group: str, _hosts: Mapping[str, str]) -> None:
    """A `take_group_hosts` that records nothing, for simulated decisions."""


@dataclass(frozen=True, slots=True)
class Pipeline:
    """See the module's docstring.

    find_hosts: reads hosts again when Placement names providers that the snapshot does not have; returns the new
    snapshot. take_group_hosts: records the hosts of a server group's members (server to host); raises HostRefused when
    the group's policy forbids one. lists: shared by equal requests; None if each decision looks at all hosts itself.
    """

    request_filters: tuple[RequestFilter, ...]
    filters: tuple[Filter, ...]
    weighers: tuple[Weigher, ...]
    client: PlacementClient
    find_hosts: Callable[[Snapshot, Iterable[str]], Snapshot]
    take_group_hosts: TakeGroupHosts
    lists: HostLists | None = None


def build(
    settings: SchedulerSettings,
    client: PlacementClient,
    find_hosts: Callable[[Snapshot, Iterable[str]], Snapshot],
    take_group_hosts: TakeGroupHosts = ignore_group_hosts,
    lists: HostLists | None = None,
) -> Pipeline:
    """Return the pipeline with the plug-ins that the settings enable.

    Raises UnknownPlugin for a name that does not exist.
    """
    return Pipeline(
        registry.enabled_request_filters(settings),
        registry.enabled_filters(settings),
        registry.enabled_weighers(settings),
        client,
        find_hosts,
        take_group_hosts,
        lists,
    )


def plugin_names(pipeline: Pipeline) -> frozenset[str]:
    """Return the names of the enabled filters and weighers."""
    return frozenset(row.name for row in pipeline.filters) | frozenset(row.name for row in pipeline.weighers)
