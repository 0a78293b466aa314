"""Queries of flavors with their extra specs and project access."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import cache
from typing import Any

import sqlalchemy as sa

from kilonova.core import clock, regex
from kilonova.core.data_classes import dataclass
from kilonova.core.scheduling.request_spec import FlavorSpec
from kilonova.db.api_schema import flavor_extra_specs, flavor_projects, flavors
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

_F, _S, _P = flavors.c, flavor_extra_specs.c, flavor_projects.c
_ABOVE_ALL_SIZES = 2**31

_BY_FLAVORID = (
    sa.select(flavors, _S.key, _S.value)
    .outerjoin(flavor_extra_specs, _S.flavor_id == _F.id)
    .where(_F.flavorid == sa.bindparam("b_id"))
)
_SPECS = sa.select(_S.flavor_id, _S.key, _S.value).where(_S.flavor_id.in_(sa.bindparam("b_ids", expanding=True)))
_PROJECTS = sa.select(_P.project_id).where(_P.flavor_id == sa.bindparam("b_id")).order_by(_P.id)
_ANY = sa.select(_F.id).limit(1)
_INSERT = sa.insert(flavors)
_DESCRIBE = (
    sa.update(flavors)
    .where(_F.id == sa.bindparam("b_id"))
    .values(description=sa.bindparam("b_text"), updated_at=sa.bindparam("b_now"))
)
_LOCK = sa.select(_F.id).where(_F.id == sa.bindparam("b_id")).with_for_update()  # SQLite leaves the clause out
_DELETE = sa.delete(flavors).where(_F.id == sa.bindparam("b_id"))
_SET_SPEC = (
    sa.update(flavor_extra_specs)
    .where(sa.and_(_S.flavor_id == sa.bindparam("b_id"), _S.key == sa.bindparam("b_key")))
    .values(value=sa.bindparam("b_value"), updated_at=sa.bindparam("b_now"))
)
_ADD_SPEC = sa.insert(flavor_extra_specs)
_DROP_SPEC = sa.delete(flavor_extra_specs).where(
    sa.and_(_S.flavor_id == sa.bindparam("b_id"), _S.key == sa.bindparam("b_key"))
)
_GRANT = sa.insert(flavor_projects)
_REVOKE = sa.delete(flavor_projects).where(
    sa.and_(_P.flavor_id == sa.bindparam("b_id"), _P.project_id == sa.bindparam("b_project"))
)


def from_row(row: Any, extra_specs: dict[str, str]) -> FlavorSpec:
    """Convert a row of `flavors` and its extra specs to a FlavorSpec."""
    return FlavorSpec(
        id=row.id,
        flavorid=row.flavorid,
        name=row.name,
        memory_mb=row.memory_mb,
        vcpus=row.vcpus,
        root_gb=row.root_gb,
        ephemeral_gb=row.ephemeral_gb,
        swap=row.swap,
        rxtx_factor=row.rxtx_factor,
        disabled=bool(row.disabled),
        is_public=bool(row.is_public),
        description=row.description,
        extra_specs=extra_specs,
    )


def read(connection: Connection, flavorid: str) -> FlavorSpec | None:
    """Return a flavor by its public id (`flavorid`), or None, on an open connection."""
    rows = connection.execute(_BY_FLAVORID, {"b_id": flavorid}).all()
    return from_row(rows[0], {row.key: row.value for row in rows if row.key is not None}) if rows else None


def get(database: Database, flavorid: str) -> FlavorSpec | None:
    """Return a flavor by its public id (`flavorid`), or None."""
    with database.read() as connection:
        return read(connection, flavorid)


def _read_extra_specs(connection: Connection, ids: Sequence[int]) -> dict[int, dict[str, str]]:
    by_flavor: dict[int, dict[str, str]] = {}
    for flavor, key, value in connection.execute(_SPECS, {"b_ids": list(ids)}):
        by_flavor.setdefault(flavor, {})[key] = value
    return by_flavor


@dataclass(frozen=True, slots=True)
class FlavorFilter:
    """Conditions and order of a flavor list.

    public: only public flavors (True), only private ones (False), or all (None).
    project: add the private flavors that this project has access to.
    min_ram: MiB.
    min_disk: GiB.
    name: a regular expression.
    sort: a column.
    """

    public: bool | None = True
    project: str | None = None
    disabled: bool | None = None
    min_ram: int | None = None
    min_disk: int | None = None
    name: str | None = None
    sort: str = "flavorid"
    descending: bool = False


@cache
def _build_list(public: bool | None, disabled: bool | None, sort: str, descending: bool) -> sa.Select[Any]:
    conditions: list[Any] = [
        _F.memory_mb >= sa.bindparam("b_ram", type_=sa.BigInteger),
        _F.root_gb >= sa.bindparam("b_disk", type_=sa.BigInteger),
    ]
    if public is not None:
        granted = sa.exists().where(_P.flavor_id == _F.id, _P.project_id == sa.bindparam("b_project"))
        conditions.append(sa.or_(_F.is_public == (sa.true() if public else sa.false()), granted))
    if disabled is not None:
        conditions.append(_F.disabled == (sa.true() if disabled else sa.false()))
    # The marker's row gives the position in the database's order.
    statement = sa.select(flavors).where(sa.or_(sa.and_(*conditions), _F.id == sa.bindparam("b_marker")))
    return statement.order_by(_F[sort].desc() if descending else _F[sort].asc(), _F.id)


def list_page(database: Database, filters: FlavorFilter, limit: int, marker: FlavorSpec | None) -> list[FlavorSpec]:
    """Return up to `limit` matching flavors after the marker, which need not match.

    Ties in the sort key are ordered by id.
    """
    matches = None if filters.name is None else regex.compile_matcher(filters.name)
    statement = _build_list(filters.public, filters.disabled, filters.sort, filters.descending)
    ram, disk = (min(max(least or 0, 0), _ABOVE_ALL_SIZES) for least in (filters.min_ram, filters.min_disk))
    values = {"b_ram": ram, "b_disk": disk, "b_project": filters.project, "b_marker": marker and marker.id}
    with database.read() as connection:
        rows = connection.execute(statement, values).all()
        if marker is not None:
            at = next((index for index, row in enumerate(rows) if row.id == marker.id), len(rows))
            rows = rows[at + 1 :]
        rows = [row for row in rows if matches is None or matches(row.name)][:limit]
        specs = _read_extra_specs(connection, [row.id for row in rows])
        return [from_row(row, specs.get(row.id, {})) for row in rows]


def list_projects(database: Database, flavor_id: int) -> list[str]:
    """Return the projects that have access to a private flavor, in the order in which it was granted."""
    with database.read() as connection:
        return list(connection.execute(_PROJECTS, {"b_id": flavor_id}).scalars())


def any_exist(database: Database) -> bool:
    """Return whether any flavor exists."""
    with database.read() as connection:
        return connection.execute(_ANY).first() is not None


def insert(connection: Connection, values: Mapping[str, Any]) -> int:
    """Insert a flavor. Returns its id. Raises IntegrityError if its name or flavorid exists."""
    key = connection.execute(_INSERT, {"created_at": clock.utcnow(), **values}).inserted_primary_key
    assert key is not None
    return int(key[0])


def lock(connection: Connection, flavor_id: int) -> bool:
    """Lock a flavor until the transaction ends; False if it does not exist."""
    return connection.execute(_LOCK, {"b_id": flavor_id}).first() is not None


def set_description(connection: Connection, flavor_id: int, text: str | None) -> None:
    """Set a flavor's description."""
    connection.execute(_DESCRIBE, {"b_id": flavor_id, "b_text": text, "b_now": clock.utcnow()})


def delete(connection: Connection, flavor_id: int) -> None:
    """Delete a flavor with its extra specs and project access."""
    connection.execute(_DELETE, {"b_id": flavor_id})


def set_specs(connection: Connection, flavor_id: int, specs: Mapping[str, str]) -> None:
    """Set or add extra specs."""
    now = clock.utcnow()
    for key, value in sorted(specs.items()):
        values = {"b_id": flavor_id, "b_key": key, "b_value": value, "b_now": now}
        if connection.execute(_SET_SPEC, values).rowcount == 0:
            connection.execute(_ADD_SPEC, {"flavor_id": flavor_id, "key": key, "value": value, "created_at": now})


def delete_spec(connection: Connection, flavor_id: int, key: str) -> bool:
    """Delete an extra spec; False if there was none."""
    return connection.execute(_DROP_SPEC, {"b_id": flavor_id, "b_key": key}).rowcount == 1


def grant(connection: Connection, flavor_id: int, project: str) -> None:
    """Give a project access to a private flavor. Raises IntegrityError if it has access."""
    connection.execute(_GRANT, {"flavor_id": flavor_id, "project_id": project, "created_at": clock.utcnow()})


def revoke(connection: Connection, flavor_id: int, project: str) -> bool:
    """Remove a project's access to a flavor; False if it had none."""
    return connection.execute(_REVOKE, {"b_id": flavor_id, "b_project": project}).rowcount == 1
