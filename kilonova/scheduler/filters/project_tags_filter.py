"""ProjectTagsFilter: restricts projects with a tag of `project_tags_allowed` to hosts whose aggregates share a tag.

Aggregates list their tags, comma-separated, under the metadata key `nectar:project-tags`. All tags of the project are
compared, not only those in `project_tags_allowed`. Projects without such a tag pass on every host.
"""

from __future__ import annotations

from collections.abc import Iterable

from kilonova.scheduler.aggregate_values import cached_by_aggregates
from kilonova.scheduler.host_state import HostState
from kilonova.scheduler.plugins import Check, Filter
from kilonova.scheduler.request import Request
from kilonova.scheduler.verdict import PASS, Verdict, fail

KEY = "nectar:project-tags"


def _prepare(request: Request) -> Check | None:
    tags = request.around.project_tags
    if tags.isdisjoint(request.settings.project_tags_allowed):
        return None

    @cached_by_aggregates
    def check(state: HostState) -> Verdict:
        offered = state.merged_metadata(KEY)
        if tags & offered:
            return PASS
        return fail("its aggregates have the tags {}, the project has {}", _format_tags(offered), _format_tags(tags))

    return check


def _format_tags(names: Iterable[str]) -> str:
    return ", ".join(sorted(names)) or "none"


FILTER = Filter("ProjectTagsFilter", _prepare)
