"""Hypothesis strategies for small provider trees and queries, tuned so that many queries have candidates."""

from __future__ import annotations

from datetime import datetime
from typing import TypeVar

from hypothesis import strategies as st

from kilonova.placement.candidates.request import Query, RequestGroup
from kilonova.placement.candidates.snapshot import ProviderRecord

T = TypeVar("T")

SHARES = 9
CLASSES = (1, 2, 3)
TRAITS = (1, 2, 3)
AGGREGATES = ("a", "b", "c")
NOW = datetime(2026, 1, 1)

numbers = st.tuples(
    st.integers(2, 9),
    st.integers(0, 2),
    st.sampled_from((1, 1, 1, 2)),
    st.sampled_from((99, 99, 3)),
    st.sampled_from((1, 1, 1, 1, 2)),
)


@st.composite
def worlds(draw: st.DrawFn, *, flat: bool = False, size: int = 7, sharing: bool = True) -> list[ProviderRecord]:
    """Providers with ids from 1 on. Two worlds may have different providers under one id: u1 here, v1 there."""
    count = draw(st.integers(1, size))
    found: list[ProviderRecord] = []
    for id_ in range(1, count + 1):
        parent = None if flat else draw(st.sampled_from([None, *[one.id for one in found][-3:]]))
        root = id_ if parent is None else next(one.root_id for one in found if one.id == parent)
        traits = draw(st.sets(st.sampled_from(TRAITS)))
        if sharing and draw(st.integers(0, 4)) == 0:
            traits.add(SHARES)
        found.append(
            ProviderRecord(
                id_,
                f"{draw(st.sampled_from('uuv'))}{id_}",
                f"n{id_}",
                draw(st.integers(0, 5)),
                parent,
                root,
                NOW,
                draw(st.dictionaries(st.sampled_from(CLASSES), numbers, min_size=draw(st.integers(0, 2)))),
                tuple(sorted(traits)),
                tuple(sorted(draw(st.sets(st.sampled_from(AGGREGATES), max_size=2)))),
            )
        )
    return found


def _rare(draw: st.DrawFn, strategy: st.SearchStrategy[T], nothing: T, odds: int = 3) -> T:
    return draw(strategy) if draw(st.integers(0, odds)) == odds else nothing


@st.composite
def groups(draw: st.DrawFn, suffix: str, *, empty: bool = False) -> RequestGroup:
    any_of = st.frozensets(st.sampled_from(TRAITS), min_size=1, max_size=2)
    aggregates = st.frozensets(st.sampled_from((*AGGREGATES, "nowhere")), min_size=1, max_size=2)
    needs = (
        ()
        if empty
        else tuple(
            sorted(
                draw(
                    st.dictionaries(
                        st.sampled_from(CLASSES), st.sampled_from((1, 1, 2, 2, 3, 4)), min_size=1, max_size=2
                    )
                ).items()
            )
        )
    )
    return RequestGroup(
        suffix,
        needs,
        _rare(draw, st.lists(any_of, min_size=1, max_size=2).map(tuple), (), 4),
        _rare(draw, st.frozensets(st.sampled_from(TRAITS), min_size=1, max_size=2), frozenset(), 4),
        _rare(draw, st.lists(aggregates, min_size=1, max_size=2).map(tuple), (), 4),
        _rare(draw, aggregates, frozenset(), 5),
        _rare(draw, st.sampled_from(["u1", "u2", "u3", "u4", "nobody"]), None, 7),
    )


@st.composite
def queries(draw: st.DrawFn, *, nested: bool = True) -> Query:
    found = [draw(groups(""))] if draw(st.booleans()) else []
    count = draw(st.integers(0 if found else 1, 3))
    found += [draw(groups(f"_{n}")) for n in range(count)]
    placing = draw(st.sampled_from((0, 0, 0, 1, 2))) if nested else 0
    found += [draw(groups(f"_r{n}", empty=True)) for n in range(placing)]
    suffixes = [group.suffix for group in found if group.suffix]
    some = st.frozensets(st.sampled_from(suffixes), min_size=1) if suffixes else st.nothing()
    lists = _rare(draw, st.lists(some, min_size=1, max_size=2).map(tuple), (), 2) if suffixes and nested else ()
    return Query(
        tuple(found),
        isolate=draw(st.booleans()),
        same_subtree=lists,
        root_required=_rare(draw, st.frozensets(st.sampled_from(TRAITS), max_size=1), frozenset(), 6),
        root_forbidden=_rare(draw, st.frozensets(st.sampled_from(TRAITS), max_size=1), frozenset(), 6),
        nested=nested,
        breadth=draw(st.booleans()),
    )
