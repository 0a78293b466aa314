"""The hosts of a server group's members, as a set of (member, host) pairs that can also be read as a mapping.

This is the type of `GroupState.placed`. Plug-ins written for release 66f92a6 expect a mapping from member to host;
later plug-ins expect a set of pairs. Both must work.
"""

from __future__ import annotations

from collections.abc import ItemsView, Iterator, KeysView, Mapping, ValuesView
from functools import cached_property


class PlacedMember(tuple[str, str]):
    """A (member, host) pair that also compares equal to the member alone, so it can act as a mapping key."""

    __slots__ = ()
    __hash__ = tuple.__hash__

    def __eq__(self, other: object) -> bool:
        return self[0] == other if isinstance(other, str) else super().__eq__(other)

    def __ne__(self, other: object) -> bool:
        return not self == other


class PlacedMembers(frozenset[tuple[str, str]]):
    """The hosts of a server group's members: a set of (member, host) pairs that also works as a mapping.

    A member has two hosts during a migration. The mapping then returns the first in alphabetical order.
    """

    __hash__ = frozenset.__hash__

    @cached_property
    def _host_by_member(self) -> dict[str, str]:
        return dict(sorted(super().__iter__(), reverse=True))

    def __eq__(self, other: object) -> bool:
        return self._host_by_member == other if isinstance(other, Mapping) else super().__eq__(other)

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __iter__(self) -> Iterator[tuple[str, str]]:
        return map(PlacedMember, super().__iter__())

    def __contains__(self, item: object) -> bool:
        return item in self._host_by_member if isinstance(item, str) else super().__contains__(item)

    def __getitem__(self, member: str | PlacedMember) -> str:
        return member[1] if isinstance(member, PlacedMember) else self._host_by_member[member]

    def get(self, member: str | PlacedMember, default: str | None = None) -> str | None:
        """Return the host of a member, or `default` if it has none."""
        return member[1] if isinstance(member, PlacedMember) else self._host_by_member.get(member, default)

    def keys(self) -> KeysView[str]:
        """Return the members that have a host."""
        return self._host_by_member.keys()

    def values(self) -> ValuesView[str]:
        """Return one host for each member."""
        return self._host_by_member.values()

    def items(self) -> ItemsView[str, str]:
        """Return (member, host) pairs with one host for each member."""
        return self._host_by_member.items()
