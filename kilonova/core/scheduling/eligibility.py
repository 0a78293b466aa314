"""The board "who may land where": which hosts of each aggregate accept a flavor, an image or a project."""

from __future__ import annotations

from typing import Final

import msgspec

from kilonova.core.scheduling.request_spec import RequestSpec

MOST_COLUMNS: Final = 50
MOST_ROWS: Final = 30
"""Of each kind: flavors, images and projects."""


class FilterSwitch(msgspec.Struct, frozen=True):
    """A filter that a dry run can switch on or off. kind: `filter` or `request filter`."""

    name: str
    kind: str
    enabled: bool


class Subject(msgspec.Struct, frozen=True):
    """The request of one row. kind: flavor, image or project. refusal: why the API rejects it; then it has no spec."""

    kind: str
    id: str
    name: str
    spec: RequestSpec | None = None
    refusal: str = ""


class Column(msgspec.Struct, frozen=True):
    """An aggregate with its number of hosts; None stands for the hosts that are in no aggregate."""

    aggregate: str | None
    hosts: int
    metadata: dict[str, str]


class Rejection(msgspec.Struct, frozen=True):
    """The number of hosts that a filter, a request filter or Placement rejects for one reason."""

    by: str
    hosts: int
    text: str


class Cell(msgspec.Struct, frozen=True):
    """verdict: allowed, partly, full (no filter objects, but there is no room), blocked, or empty (no hosts)."""

    verdict: str
    passing: int
    text: str
    reasons: tuple[Rejection, ...] = ()


class Row(msgspec.Struct, frozen=True):
    """A flavor, image or project, with a cell for each column."""

    kind: str
    id: str
    name: str
    cells: tuple[Cell, ...]


class Omitted(msgspec.Struct, frozen=True):
    """The numbers of rows and columns that are missing because of the limits on size and time."""

    rows: int
    columns: int


class Board(msgspec.Struct, frozen=True):
    """The whole board, and the filters with which it was computed."""

    columns: tuple[Column, ...]
    rows: tuple[Row, ...]
    filters: tuple[FilterSwitch, ...]
    omitted: Omitted
