"""The handler of GET /allocation_candidates, which searches the in-memory provider snapshot.

Candidates reserve nothing, so a claim can still fail. Since microversion 1.34, a client that repeats a query can
request only the differences, with the header `Kilonova-Changes-Since`; see `docs/contributing/internals/placement.md`.
"""

from __future__ import annotations

import logging
import re
from dataclasses import replace
from functools import partial
from typing import Any

from kilonova.core import clock, ids, lazy_imports
from kilonova.http.fields import Enum, Param, Query, Str
from kilonova.http.operation import Op
from kilonova.http.versions import Since
from kilonova.placement.api import candidate_query, provider_filters
from kilonova.placement.api.headers_and_schemas import DatedResponse
from kilonova.placement.api.requests import PlacementRequest
from kilonova.placement.candidates.request import Candidates
from kilonova.placement.candidates.request import Query as CandidatesQuery
from kilonova.placement.metrics import CANDIDATES_FOUND, SEARCH, TRUNCATED
from kilonova.placement.placement_context import PlacementSettings
from kilonova.placement.store.snapshot_cache import PlacementView, SnapshotCache

with lazy_imports.postpone():
    from kilonova.placement.api import candidate_view
    from kilonova.placement.candidates import partial_snapshot, search

LOG = logging.getLogger(__name__)

SHARING_TRAIT = "MISC_SHARES_VIA_AGGREGATE"
CHANGES_SINCE = "Kilonova-Changes-Since"
_POSITION = re.compile(r"\A[0-9]{1,18}\Z")

_GROUP_RULES = """
Each of {names} may also be given with a suffix. Parameters that share a suffix form a group, all of which one provider
serves. {suffix} With more than one such group group_policy is compulsory.{bare}
"""


def _format_group_rules(names: str, suffix: str, bare: str = "") -> str:
    return _GROUP_RULES.format(names=names, suffix=suffix, bare=bare).strip().replace("\n", " ")


_NUMBER_SUFFIX = "A suffix is a number from 1 on without leading zeros, as in resources1."
_TEXT_SUFFIX = "A suffix is 1 to 64 letters, digits, '_' and '-', as in resources_NIC."
_WITHOUT_RESOURCES = " A group named in same_subtree may be without resources; some group must have them."

QUERY = Query(
    (
        Param("resources", words="Amounts by resource class: VCPU:2,MEMORY_MB:512. Each class comes whole from one "
              "provider."),
        Param("limit", Str(pattern="^[1-9][0-9]{0,17}$"), many=True, since="1.16",
              words="Maximum number of candidates to return. If repeated, the first value is used."),
        Param("required", many=True, since="1.17", words=provider_filters.REQUIRED),
        Param("member_of", many=True, since="1.21", words=provider_filters.MEMBER_OF),
        Param("group_policy", Enum("none", "isolate"), many=True, since="1.25",
              words="Whether groups with a suffix may share a provider (none) or not (isolate)."),
        Param("in_tree", many=True, since="1.31", words="A provider UUID; only its tree is searched."),
        Param("root_required", many=True, since="1.35",
              words="Traits that the root of the tree must have; !A is one it must not have. May be given once."),
        Param("same_subtree", many=True, since="1.36",
              words="Suffixes of groups, one of whose providers must be above all others. Each repetition is a list of "
              "its own."),
    ),
    open=True,  # suffixed parameters are not listed; `candidate_query` refuses unknown ones
    words=Since(
        "",
        ("1.25", _format_group_rules("resources, required and member_of", _NUMBER_SUFFIX)),
        ("1.31", _format_group_rules("resources, required, member_of and in_tree", _NUMBER_SUFFIX)),
        ("1.33", _format_group_rules("resources, required, member_of and in_tree", _TEXT_SUFFIX)),
        ("1.36", _format_group_rules("resources, required, member_of and in_tree", _TEXT_SUFFIX, _WITHOUT_RESOURCES)),
    ),
)  # fmt: skip
FLAGS = candidate_query.FLAGS


def list_candidates(req: PlacementRequest) -> DatedResponse:
    """List allocation candidates, with summaries of the resource providers in them."""
    snapshots: SnapshotCache = req.api.snapshots
    return snapshots.run(partial(_list_from_view, req))


def _list_from_view(req: PlacementRequest, view: PlacementView) -> DatedResponse:
    query = replace(candidate_query.parse(req, view.names), breadth=req.api.settings.breadth)
    if req.flag("mappings"):
        candidates, view, members = _find_changes(req, view, query)
        body = candidate_view.encode(candidates, view.snapshot, view.names, members)
    else:
        candidates = _find(req, view, query)
        body = candidate_view.encode_before_1_34(
            candidates,
            view.snapshot,
            view.names,
            nested=req.flag("nested"),
            by_provider=req.flag("by_provider"),
            traits=req.flag("traits"),
            all_classes=req.flag("all_classes"),
        )
    req.add_log_fields(candidates=len(candidates.rows), cut=candidates.truncated, revision=view.total)
    return DatedResponse(body)


def _find_changes(
    req: PlacementRequest, view: PlacementView, query: CandidatesQuery
) -> tuple[Candidates, PlacementView, dict[str, Any]]:
    """Search for allocation candidates, only in changed provider trees if the client asks for a delta.

    The client asks with the header `Kilonova-Changes-Since`. All trees are searched instead if the changes are unknown
    or a limit would truncate them.

    Returns the candidates, the in-memory view that contains their providers, and the response fields `position` and
    `changed`.
    """
    since = req.header(CHANGES_SINCE)
    if since is None or req.api.settings.randomize or _has_sharing(view):  # a sharing provider affects other trees
        return _find(req, view, query), view, {}
    position = {"position": view.total}
    changed = view.recent.find_changed_after(int(since)) if _POSITION.match(since) else None
    if changed is not None:
        part = replace(view, snapshot=partial_snapshot.extract_trees(view.snapshot, changed))
        candidates = _find(req, part, query)
        if not candidates.truncated and len(candidates.rows) != _get_limit(req.api.settings, query.limit):
            return candidates, part, position | {"changed": sorted(changed)}
    candidates = _find(req, view, query)
    return candidates, view, {} if candidates.truncated else position


def _has_sharing(view: PlacementView) -> bool:
    return len(search.find_sharing_rows(view.snapshot, view.names.trait_ids.get(SHARING_TRAIT))) > 0


def _get_limit(settings: PlacementSettings, requested: int | None) -> int | None:
    """Return the lower of the requested and the configured limit on candidates; None if neither is set."""
    return min(
        (limit for limit in (requested, settings.max_candidates) if limit is not None and limit >= 0), default=None
    )


def _find(req: PlacementRequest, view: PlacementView, query: CandidatesQuery) -> Candidates:
    settings, requested = req.api.settings, query.limit
    query = replace(query, limit=_get_limit(settings, None if settings.randomize else requested))
    meters, started = req.api.meters, clock.monotonic()
    candidates = search.find(view.snapshot, query, sharing=view.names.trait_ids.get(SHARING_TRAIT))
    meters.record(SEARCH, clock.monotonic() - started)
    meters.record(CANDIDATES_FOUND, len(candidates.rows))
    if candidates.truncated:
        meters.record(TRUNCATED)
        LOG.warning(
            "The search for allocation candidates reached its limit of %s steps; %s candidates were found.",
            query.steps,
            len(candidates.rows),
        )
    if not settings.randomize:
        return candidates
    return replace(candidates, rows=ids.shuffled(candidates.rows)[:requested])


OPS = (
    Op(
        "GET",
        "/allocation_candidates",
        list_candidates,
        "placement:allocation_candidates:list",
        query=QUERY,
        since="1.10",
        flags=FLAGS,
    ),
)
