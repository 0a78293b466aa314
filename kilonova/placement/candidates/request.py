"""The input and output of a candidate search. Traits and resource classes are ids; microversions are resolved."""

from __future__ import annotations

from dataclasses import field

from kilonova.core.data_classes import dataclass


@dataclass(frozen=True, slots=True)
class RequestGroup:
    """A request group: the resources, required, member_of and in_tree parameters that have the same suffix.

    suffix: "" for the unsuffixed group.
    resources: (class id, amount) pairs, empty for a group without resources (microversion 1.36).
    required: sets of trait ids; the provider needs at least one trait of each set.
    member_of: sets of aggregate UUIDs, with the same meaning.
    in_tree: the UUID of a provider; only providers of its tree may serve the group.
    """

    suffix: str = ""
    resources: tuple[tuple[int, int], ...] = ()
    required: tuple[frozenset[int], ...] = ()
    forbidden: frozenset[int] = frozenset()
    member_of: tuple[frozenset[str], ...] = ()
    not_member_of: frozenset[str] = frozenset()
    in_tree: str | None = None


@dataclass(frozen=True, slots=True)
class Query:
    """A request for allocation candidates.

    isolate: each suffixed request group needs a provider of its own.
    limit: the maximum number of candidates; None for all.
    nested: if False, a candidate uses at most one provider of each tree (microversions below 1.29).
    breadth: with a limit, take one candidate from each provider tree in turn, instead of exhausting one tree first.
    steps: the maximum number of search steps, after which the candidates found so far are returned.
    """

    groups: tuple[RequestGroup, ...]
    isolate: bool = False
    same_subtree: tuple[frozenset[str], ...] = ()
    root_required: frozenset[int] = frozenset()
    root_forbidden: frozenset[int] = frozenset()
    limit: int | None = None
    nested: bool = True
    breadth: bool = True
    steps: int = 200_000


@dataclass(frozen=True, slots=True)
class Slot:
    """A part of the request that a single provider must serve: a suffixed group, or one class of the unsuffixed group.

    group: the group's index in the query.
    needs: (class id, amount) pairs.
    """

    group: int
    suffix: str
    needs: tuple[tuple[int, int], ...]


@dataclass(frozen=True, slots=True)
class Candidates:
    """The result of a search for allocation candidates.

    rows: for each candidate, the provider (as its index in the snapshot) that serves each part of the request.
    truncated: the search stopped at its maximum effort or result size, so there may be more candidates.
    """

    slots: tuple[Slot, ...]
    rows: list[tuple[int, ...]] = field(default_factory=list)
    truncated: bool = False


def make_slots(query: Query) -> tuple[Slot, ...]:
    """Split an allocation candidates query into slots, the parts that a single provider must each serve.

    The slots are in the order of the request groups.
    """
    slots: list[Slot] = []
    for n, group in enumerate(query.groups):
        if group.suffix:
            slots.append(Slot(n, group.suffix, group.resources))
        else:
            slots.extend(Slot(n, "", (need,)) for need in group.resources)
    return tuple(slots)
