"""Queries of the phase of a takeover from Nova, and of the guests that are set aside."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import sqlalchemy as sa

from kilonova.core.errors import Conflict, Unavailable
from kilonova.db.api_schema import host_mappings, takeover
from kilonova.db.cell_schema import compute_nodes, services, set_aside_guests
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

COPYING: Final = "copying"
"""Nova runs the cloud. The APIs serve the copy read-only, and the other services wait to start."""
SWITCHED: Final = "switched"
"""Kilonova runs the cloud. Agents adopt their hosts, and reconcilers only report."""
SHARED: Final = "shared"
"""Each host is Nova's or Kilonova's, and Kilonova's API is in front of both."""
FINISHED: Final = "finished"
EXPORTED: Final = "exported"
"""The cloud was given back to Nova. No service starts, because it would act on outdated data."""

_READ = sa.select(takeover.c.phase)
_DELETE = takeover.delete()
_INSERT = takeover.insert()
_ANY_HOST = sa.select(host_mappings.c.host).limit(1)
_OWNER = sa.select(sa.func.max(services.c.owner)).where(services.c.host == compute_nodes.c.host).scalar_subquery()
_NODE = sa.select(compute_nodes.c.host, compute_nodes.c.hypervisor_hostname, _OWNER.label("owner")).where(
    compute_nodes.c.uuid == sa.bindparam("b_uuid")
)
_G = set_aside_guests.c
_SET_ASIDE = sa.select(_G.host, _G.guest_uuid, _G.reason).order_by(_G.host, _G.guest_uuid)
_SET_ASIDE_ON_HOST = _SET_ASIDE.where(_G.host == sa.bindparam("b_host"))
_REASON = sa.select(_G.reason).where(_G.host == sa.bindparam("b_host"), _G.guest_uuid == sa.bindparam("b_uuid"))
_DELETE_SET_ASIDE = set_aside_guests.delete().where(_G.host == sa.bindparam("b_host"))
_INSERT_SET_ASIDE = set_aside_guests.insert()


class OnlyCopy(Unavailable):
    """The databases are a copy of Nova's, and the switch has not been made."""

    code = "only_copy"
    message = (
        "The databases are a read-only copy of Nova's until `kilonova import nova --final` has succeeded, or"
        " `kilonova handover start`."
    )


class GivenBack(Conflict):
    """The databases were exported to Nova."""

    code = "given_back"
    message = (
        "The cloud was given back to Nova, so these databases are outdated."
        " If Nova has not run since, `kilonova export cancel` lets Kilonova's services start again."
    )


def get_phase(api: Database) -> str | None:
    """Return the phase, or None if the deployment was not imported from Nova."""
    with api.read() as connection:
        phase: str | None = connection.execute(_READ).scalar()
    return phase


def is_unfinished(api: Database) -> bool:
    """Return whether the switch has been made, and the operator has not finished the takeover."""
    return get_phase(api) == SWITCHED


def set_phase(connection: Connection, phase: str) -> None:
    """Store the phase."""
    connection.execute(_DELETE)
    connection.execute(_INSERT, {"id": 1, "phase": phase})


def find_node(cell: Database, uuid: str) -> tuple[str, str, str | None] | None:
    """Return the host, the name and the owner of a compute node, if the cell has it."""
    with cell.read() as connection:
        row = connection.execute(_NODE, {"b_uuid": uuid}).first()
    return (row.host, row.hypervisor_hostname, row.owner) if row else None


def is_unused(api: Database) -> bool:
    """Return whether the deployment has neither a host nor a phase, so that an import may still begin."""
    with api.read() as connection:  # in this order: an import stores the phase before the hosts
        return connection.execute(_ANY_HOST).first() is None and connection.execute(_READ).first() is None


def get_usable_phase(api: Database) -> str | None:
    """Return the phase. Raises GivenBack."""
    if (phase := get_phase(api)) == EXPORTED:
        raise GivenBack
    return phase


def is_copy(api: Database) -> bool:
    """Return whether the databases are a read-only copy. Raises GivenBack."""
    return get_usable_phase(api) == COPYING


def require_not_copy(api: Database) -> None:
    """Raise OnlyCopy or GivenBack if a service that changes anything must not start."""
    if is_copy(api):
        raise OnlyCopy


def list_set_aside(cell: Database) -> list[tuple[str, str, str]]:
    """Return the host, the UUID and the reason with its remedy of each guest that an agent could not adopt."""
    with cell.read() as connection:
        return [(host, uuid, reason) for host, uuid, reason in connection.execute(_SET_ASIDE)]


def find_set_aside(cell: Database, host: str, uuid: str) -> str | None:
    """Return why a host could not adopt a guest, with the remedy."""
    with cell.read() as connection:
        reason: str | None = connection.execute(_REASON, {"b_host": host, "b_uuid": uuid}).scalar()
    return reason


def replace_set_aside(connection: Connection, host: str, reasons: Mapping[str, str]) -> set[str]:
    """Store the guests that a host has set aside, given by UUID, and return those that it had set aside before."""
    before = {row.guest_uuid for row in connection.execute(_SET_ASIDE_ON_HOST, {"b_host": host})}
    connection.execute(_DELETE_SET_ASIDE, {"b_host": host})
    if rows := [{"host": host, "guest_uuid": uuid, "reason": reason} for uuid, reason in reasons.items()]:
        connection.execute(_INSERT_SET_ASIDE, rows)
    return before
