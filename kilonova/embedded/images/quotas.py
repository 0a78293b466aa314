"""Quotas on image count, total size and concurrent uploads, using Glance's unified limits.

The limits are stored in the identity service. Usage is counted in the transaction that adds to it, under a lock on the
project, so concurrent requests cannot exceed a limit together. During an upload, an image's `size` is the number of
bytes reserved for it so far.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import sqlalchemy as sa

from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError
from kilonova.embedded.images.records import Op, Request
from kilonova.embedded.images.tables import IMAGES, PROJECTS
from kilonova.sql.connection import Connection

UNLIMITED = -1
_MAX_SIZE = 2**63 - 1  # the largest size that a record can have
COUNT, SIZE, UPLOADING = "image_count_total", "image_size_total", "image_count_uploading"
_MIB = 1024 * 1024
# name: (default limit, size of the limit's unit, unit name for error messages)
_NAMES = {
    COUNT: (1000, 1, "images"),
    SIZE: (100 * 1024, _MIB, "MiB of images"),
    UPLOADING: (100, 1, "uploads at once"),
}
DEFAULTS = {name: default for name, (default, _, _) in _NAMES.items()}

_PROJECT = sa.bindparam("project", type_=sa.String)
_LOCK = sa.select(PROJECTS.table).where(PROJECTS.table.c.id == _PROJECT).with_for_update()
_images = IMAGES.table.c
_USED = sa.select(
    sa.func.count(),
    sa.func.coalesce(sa.func.sum(_images.size), 0),
    sa.func.count(sa.case((_images.status == "saving", 1))),
).where(_images.owner == _PROJECT)


class OverLimit(KilonovaError):
    status, code = 413, "over_limit"
    message = (
        "Project {project} may have {limit} {what} and has {used}."
        " Delete images, or ask an administrator to raise the project's limit {name}."
    )


@dataclass(frozen=True, slots=True)
class Quota:
    """A project's image limits by name; unlimited for a caller without a project."""

    project: str | None
    limits: Mapping[str, int]


def fetch_quota(req: Request) -> Quota:
    """Fetch the limits of the caller's project, which apply regardless of the image's owner, as in Glance.

    This calls the identity service, so never use it in a transaction. Raises Unavailable if that service is
    unreachable.
    """
    project = req.ctx.project_id
    limits = req.api.limits(project) if project is not None else dict.fromkeys(DEFAULTS, UNLIMITED)
    return Quota(project, {name: limits.get(name, default) for name, default in DEFAULTS.items()})


def _count_usage(connection: Connection, project: str | None) -> dict[str, int]:
    numbers = connection.execute(_USED, {"project": project}).one()
    return {name: int(number) for name, number in zip((COUNT, SIZE, UPLOADING), numbers, strict=True)}


def _lock(connection: Connection, project: str) -> None:
    if connection.execute(_LOCK, {"project": project}).first() is None:
        PROJECTS.insert(connection, {"id": project})


def lock_remaining(connection: Connection, quota: Quota) -> dict[str, int]:
    """Lock the project's quota and return its remaining images, bytes and uploads.

    The lock is held until the transaction ends. Raises Duplicate if a concurrent request created the project's lock row
    first; `store.transact` then retries.
    """
    if quota.project is None:
        return dict.fromkeys(DEFAULTS, _MAX_SIZE)
    _lock(connection, quota.project)
    used = _count_usage(connection, quota.project)
    return {
        name: _MAX_SIZE if quota.limits[name] == UNLIMITED else max(0, quota.limits[name] * unit - used[name])
        for name, (_, unit, _) in _NAMES.items()
    }


def check(connection: Connection, quota: Quota, requested: Mapping[str, int]) -> None:
    """Raise OverLimit if adding the requested amounts would exceed the project's quota.

    Raises Duplicate if a concurrent request created the project's lock row first.
    """
    free = lock_remaining(connection, quota)
    for name, amount in requested.items():
        if amount > free[name]:
            raise build_over_limit(connection, quota, name)


def build_over_limit(connection: Connection, quota: Quota, name: str) -> OverLimit:
    """Build the OverLimit error for the limit `name`, with the project's current usage."""
    _, unit, what = _NAMES[name]
    used = _count_usage(connection, quota.project)[name] // unit
    return OverLimit(name=name, what=what, project=quota.project, limit=quota.limits[name], used=used)


def _show_usage(req: Request) -> dict[str, Any]:
    quota = fetch_quota(req)
    with req.api.database.read() as connection:
        used = _count_usage(connection, quota.project)
    return {
        "usage": {
            name: {"limit": quota.limits[name], "usage": used[name] // unit} for name, (_, unit, _) in _NAMES.items()
        }
    }


OPS = (Op("GET", "/v2/info/usage", _show_usage, errors=(503,)),)
