"""The scheduling request that filters and weighers get: request spec, settings, hosts and server group.

Its values are read or computed once per request, never per host.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import field, replace
from operator import itemgetter
from typing import Any

from kilonova.core import aliases, image_properties
from kilonova.core.data_classes import dataclass
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.scheduler.group_members import PlacedMembers
from kilonova.scheduler.host_state import HostSnapshot
from kilonova.scheduler.settings import ALL_CANDIDATES, SchedulerSettings


@dataclass(frozen=True, slots=True)
class GroupState:
    """The policy of the request's server group and the hosts of its members.

    placed: (member, host) pairs. A member that is being moved has two hosts; `placed.get(member)` returns one of them.

    count: the number of members on each host that has any.
    hosts: the hosts that have a member.
    """

    uuid: str
    policy: str
    max_server_per_host: int
    placed: frozenset[tuple[str, str]]
    count: Mapping[str, int]
    hosts: frozenset[str] = field(init=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "hosts", frozenset(self.count))
        object.__setattr__(self, "placed", PlacedMembers(self.placed))

    def hosts_of(self, member: str) -> set[str]:
        """Return the hosts of a server group member: none before it is scheduled, and two while it is migrating."""
        return {host for server, host in frozenset.__iter__(self.placed) if server == member}  # plain pairs are faster

    def members_on(self, host: str) -> int:
        """Return the number of members on a host."""
        return self.count.get(host, 0)


@dataclass(frozen=True, slots=True)
class SchedulingContext:
    """Data from other services and tables that some scheduler plug-ins need; unneeded fields stay empty.

    project_tags: the tags of the caller's project.
    compute_zones: the availability zones to which that project is restricted; empty for no restriction.

    interfaces: for each requested network interface, the aggregates whose hosts reach its segment.
    bad_segment: the id of a network segment that has no aggregate.

    lowest_compute: the lowest version of all compute services.

    alike: for each host, the number of servers with each image property (name, value).
    """

    project_tags: frozenset[str] = frozenset()
    compute_zones: frozenset[str] = frozenset()
    interfaces: tuple[tuple[str, ...], ...] = ()
    bad_segment: str = ""
    lowest_compute: int | None = None
    alike: Mapping[str, Mapping[tuple[str, str], int]] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Request:
    """A scheduling request, as filters and weighers see it.

    server: uuid of the server that is being placed; a request may have several identical servers.
    hosts_of: the host of each server named in scheduler hints.
    around: data from other services, such as project tags and network segments.
    """

    spec: RequestSpec
    settings: SchedulerSettings
    snapshot: HostSnapshot
    server: str = ""
    group: GroupState | None = None
    hosts_of: Mapping[str, str] = field(default_factory=dict)
    around: SchedulingContext = SchedulingContext()

    @property
    def candidate_limit(self) -> int:
        """The limit for Placement's candidates. There is none while a cell is down: its hosts could fill the limit."""
        return ALL_CANDIDATES if self.snapshot.lacks_cell else self.settings.max_placement_results

    def image_property(self, name: str) -> Any:
        """Return an image property, also if the image sets it under its legacy name; None when it is not set.

        A name from an enumeration has its canonical spelling. Numbers and truth values are as the image has them.
        """
        properties = self.spec.image.properties
        value = image_properties.get_value(properties, name)
        return value if isinstance(value, str) else properties.get(name, value)

    def placing(self, server: str) -> Request:
        """Return a copy of the request for placing the given server."""
        return replace(self, server=server)

    def placed(self, server: str, host: str) -> Request:
        """Return a copy of the request in which the server counts as a group member on the given host."""
        if self.group is None:
            return self
        return replace(self, group=group_of(self.spec, self.group.placed | {(server, host)}))


def group_of(spec: RequestSpec, placed: Iterable[tuple[str, str]] | Mapping[str, str]) -> GroupState | None:
    """Return the state of the spec's server group, or None if it has no group.

    placed: (member, host) pairs, or a mapping from member to host.
    """
    if spec.group is None:
        return None
    pairs = frozenset(placed.items() if isinstance(placed, Mapping) else placed)
    if failed := spec.group.failed_hosts:
        pairs = frozenset(pair for pair in pairs if pair[1] not in failed)
    return GroupState(
        uuid=spec.group.uuid,
        policy=spec.group.policy,
        max_server_per_host=int(spec.group.rules.get("max_server_per_host", 1)),
        placed=pairs,
        count=Counter(map(itemgetter(1), pairs)),
    )


aliases.install(globals())
