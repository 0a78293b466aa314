"""The eligibility matrix, which shows the hosts that each flavor, image and project can be scheduled to.

Builds one request spec for each flavor, image and project, and has the scheduler evaluate them.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import field
from typing import Any

from msgspec.structs import replace

from kilonova.bus.calls import ComputeEligibility, ListFilters, compute_board, list_filters
from kilonova.compute import flavors, images, scheduling_dry_run
from kilonova.compute.api_context import ApiContext
from kilonova.compute.flavors import FlavorFilter, ProjectInvalid
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Forbidden, Invalid
from kilonova.core.scheduling.eligibility import MAX_ROWS, EligibilityMatrix, FilterSwitch, Subject
from kilonova.core.scheduling.request_spec import FlavorSpec, ImageSpec, RequestSpec


@dataclass(frozen=True, slots=True, kw_only=True)
class EligibilityRequest:
    """A request for a matrix that shows which aggregates accept which flavors, images and projects.

    flavors, images, projects: the matrix rows, by id or name; None selects the first few.
    aggregates: the matrix columns; None selects the first few.
    flavor, image, project_id: the server request that is scheduled for each row. The row replaces one of these three
        values.
    filters: scheduler filters to enable or disable.
    """

    flavors: Sequence[str] | None = None
    images: Sequence[str] | None = None
    projects: Sequence[str] | None = None
    aggregates: list[str] | None = None
    flavor: str | None = None
    image: str | None = None
    project_id: str | None = None
    filters: dict[str, bool] = field(default_factory=dict)


def list_filter_switches(api: ApiContext, ctx: Context) -> tuple[FilterSwitch, ...]:
    """Return the scheduler's filters and request filters that a dry run can enable or disable."""
    return api.bus.call(list_filters, ListFilters(), ctx=ctx).filters


def compute_eligibility(
    api: ApiContext, ctx: Context, request: EligibilityRequest
) -> tuple[RequestSpec, EligibilityMatrix]:
    """Compute which aggregates accept each flavor, image and project; return that and the base request spec.

    Raises Invalid for an unknown name, and EligibilityBusy.
    """
    flavor = request.flavor or _pick_simplest_flavor(_resolve_flavors(api, ctx, None))
    base_request = scheduling_dry_run.DryRunRequest(flavor=flavor, image=request.image, project_id=request.project_id)
    base = scheduling_dry_run.build_spec(api, ctx, base_request)

    def build_subject(kind: str, id: str, name: str | None, **part: Any) -> Subject:
        try:
            return Subject(
                kind, id, name or id, scheduling_dry_run.add_device_requests(api, ctx, replace(base, **part))
            )
        except (Invalid, Forbidden) as error:
            return Subject(kind, id, name or id, refusal=error.text)

    by_flavor, by_image = _resolve_flavors(api, ctx, request.flavors), _resolve_images(api, ctx, request.images)
    by_project = _resolve_projects(api, ctx, request.projects)
    subjects = (
        *(build_subject("flavor", row.flavorid, row.name, flavor=row) for row in by_flavor[:MAX_ROWS]),
        *(build_subject("image", row.id or "", row.name, image=row) for row in by_image[:MAX_ROWS]),
        *(build_subject("project", row["id"], row.get("name"), project_id=row["id"]) for row in by_project[:MAX_ROWS]),
    )
    matrix = api.bus.call(compute_board, ComputeEligibility(subjects, request.aggregates, request.filters), ctx=ctx)
    missing = len(by_flavor) + len(by_image) + len(by_project) - len(matrix.rows)
    return base, replace(matrix, omitted=replace(matrix.omitted, rows=missing))


def _pick_simplest_flavor(choices: Sequence[FlavorSpec]) -> str | None:
    """Return the id of the smallest flavor among those with the fewest extra specs."""
    return min(choices, key=lambda row: (len(row.extra_specs), row.memory_mb)).flavorid if choices else None


def _resolve_flavors(api: ApiContext, ctx: Context, references: Sequence[str] | None) -> list[FlavorSpec]:
    if references is not None:
        return [scheduling_dry_run.find_flavor(api, ctx, reference) for reference in references]
    flavor_filter = FlavorFilter(public=None, disabled=False, sort="memory_mb")
    return [
        row
        for row in flavors.list_page(api, ctx, flavor_filter, api.settings.max_limit, None)
        if flavors.is_visible(api, ctx, row)
    ]


def _resolve_images(api: ApiContext, ctx: Context, references: Sequence[str] | None) -> list[ImageSpec]:
    if references is not None:
        return [scheduling_dry_run.find_image(api, ctx, reference) for reference in references]
    records = api.images.as_user(ctx).list_images(status="active", limit=api.settings.max_limit)
    return [images.to_spec(record) for record in records]


def _resolve_projects(api: ApiContext, ctx: Context, references: Sequence[str] | None) -> list[dict[str, Any]]:
    if references is not None:
        return [_find_project(api, reference) for reference in references]
    try:
        return api.identity.list_projects()
    except Forbidden:  # Keystone's policy may not let the service user list projects
        return [{"id": ctx.project_id}]


def _find_project(api: ApiContext, reference: str) -> dict[str, Any]:
    if (project := api.identity.get_project(reference)) is not None:
        return project
    matches = api.identity.list_projects(reference)
    if len(matches) != 1:
        raise ProjectInvalid(project=reference)
    return matches[0]
