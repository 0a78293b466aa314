"""Neutron's tag filters for lists: `tags`, `tags-any`, `not-tags` and `not-tags-any`."""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from typing import Final

import sqlalchemy as sa

from kilonova.embedded.list_queries import Conditions, Term
from kilonova.embedded.network import errors
from kilonova.sql.json_search import array_contains

MAX_TAGS: Final = 50
"""Maximum number of tags on a resource, as in Neutron."""
TAG_FILTERS: Final = {
    "tags": (sa.and_, True),
    "tags-any": (sa.or_, True),
    "not-tags": (sa.and_, False),
    "not-tags-any": (sa.or_, False),
}
"""For each query parameter: how its tags are combined (AND or OR), and whether matches are included or excluded."""


def filter_by_tags(table: sa.Table, argument: str, values: Sequence[str]) -> Conditions:
    """Return the list condition for a tag filter parameter, whose values are comma-separated tags.

    Raises InvalidInput if there are too many tags.
    """
    tags = sorted({tag for value in values for tag in value.split(",")})
    if len(tags) > MAX_TAGS:
        raise errors.InvalidInput(reason=f"'{argument}' names more than {MAX_TAGS} tags")
    parameters = {f"{argument.replace('-', '_')}_{index}": tag for index, tag in enumerate(tags)}
    return Conditions((_build_term(table, argument, tuple(parameters)),), parameters)


@lru_cache
def _build_term(table: sa.Table, argument: str, parameters: tuple[str, ...]) -> Term:
    combined, listed = TAG_FILTERS[argument]
    tests = (array_contains(table.c.tags, sa.bindparam(name, type_=sa.String)) for name in parameters)
    matches = sa.and_(table.c.tags.is_not(None), combined(*tests))
    return Term("test", matches if listed else ~matches)
