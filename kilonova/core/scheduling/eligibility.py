"""The eligibility matrix: which hosts of each aggregate accept a flavor, an image or a project."""

from __future__ import annotations

from typing import Final

import msgspec

from kilonova.core.scheduling.request_spec import RequestSpec

MAX_COLUMNS: Final = 50
MAX_ROWS: Final = 30
"""Maximum number of rows of each kind: flavors, images and projects."""


class FilterSwitch(msgspec.Struct, frozen=True):
    """A scheduler filter that can be enabled or disabled for a dry run. kind: `filter` or `request filter`."""

    name: str
    kind: str
    enabled: bool


class Subject(msgspec.Struct, frozen=True):
    """A flavor, image or project for which the scheduler checks which hosts would accept it.

    It becomes one row of the eligibility matrix.
    kind: flavor, image or project.
    spec: the scheduling request to evaluate.
    refusal: why the API would reject that request; `spec` is then None.
    """

    kind: str
    id: str
    name: str
    spec: RequestSpec | None = None
    refusal: str = ""


class Column(msgspec.Struct, frozen=True):
    """A column of the eligibility matrix: a host aggregate and its number of hosts.

    The column for the hosts that are in no aggregate has None as its aggregate.
    """

    aggregate: str | None
    hosts: int
    metadata: dict[str, str]


class Rejection(msgspec.Struct, frozen=True):
    """The number of hosts that a filter, a request filter or Placement rejects for one reason.

    unavailable: the hosts are down or disabled, so the reason does not depend on the request.
    """

    by: str
    hosts: int
    text: str
    unavailable: bool = False


class Cell(msgspec.Struct, frozen=True):
    """One entry of the eligibility matrix: how many hosts of an aggregate accept a flavor, image or project.

    verdict: allowed, partly, full (all filters pass, but there is no capacity), blocked, or empty (no hosts).
    """

    verdict: str
    passing: int
    text: str
    reasons: tuple[Rejection, ...] = ()


class Row(msgspec.Struct, frozen=True):
    """A row of the eligibility matrix: a flavor, image or project, with a cell for each column."""

    kind: str
    id: str
    name: str
    cells: tuple[Cell, ...]


class OmittedCounts(msgspec.Struct, frozen=True):
    """The numbers of rows and columns left out of the eligibility matrix because of size and time limits."""

    rows: int
    columns: int


class EligibilityMatrix(msgspec.Struct, frozen=True):
    """A table of which hosts of each aggregate accept each flavor, image or project, with the filters used."""

    columns: tuple[Column, ...]
    rows: tuple[Row, ...]
    filters: tuple[FilterSwitch, ...]
    omitted: OmittedCounts
