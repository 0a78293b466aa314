"""Stores the faults that agents report of their hosts, and disables these hosts for as long as the faults last."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

import sqlalchemy as sa

from kilonova.core import host_faults
from kilonova.db.cell_schema import services
from kilonova.db.queries.hosts import COMPUTE
from kilonova.sql.engine import Database

_S = services.c
_SERVED = (_S.agent == sa.bindparam("b_agent"), _S.binary == COMPUTE, _S.deleted.is_(False))
_IS_AUTOMATIC = sa.or_(*(_S.disabled_reason == reason for reason in host_faults.DISABLED_REASONS))
_COLUMNS = sa.select(_S.host, _S.fault, _S.disabled, _S.disabled_reason).where(*_SERVED).order_by(_S.host)
_MARKED = _COLUMNS.where(sa.or_(_S.fault.is_not(None), _IS_AUTOMATIC))
_UPDATE = services.update().where(_S.host == sa.bindparam("b_host"), *_SERVED)
_SET_FAULT = _UPDATE.values(fault=sa.bindparam("b_fault"))
_SWITCH = _UPDATE.where(sa.or_(_S.disabled.is_(False), _IS_AUTOMATIC)).values(
    disabled=sa.bindparam("b_disabled"), disabled_reason=sa.bindparam("b_reason")
)


class FaultChanges(NamedTuple):
    """The hosts that have a new fault, that have none any more, and whose status or disabled reason has changed."""

    begun: list[str]
    ended: list[str]
    switched: list[str]


def store(cell: Database, agent: str, faults: Mapping[str, str]) -> FaultChanges:
    """Store the faults of an agent's hosts, disable those hosts, and enable the hosts that have recovered.

    A host that an operator has disabled keeps its status and its reason.
    """
    known = {
        host: name if name in host_faults.DESCRIPTIONS else host_faults.UNREACHABLE for host, name in faults.items()
    }
    with cell.read() as connection:
        rows = connection.execute(_COLUMNS if faults else _MARKED, {"b_agent": agent}).all()
    changes = FaultChanges([], [], [])
    if not (
        rows := [row for row in rows if row.fault != known.get(row.host) or _must_switch(row, known.get(row.host))]
    ):
        return changes
    with cell.write() as connection:
        for row in rows:
            fault, where = known.get(row.host), {"b_agent": agent, "b_host": row.host}
            if row.fault != fault:
                connection.execute(_SET_FAULT, where | {"b_fault": fault})
                (changes.begun if fault else changes.ended).append(row.host)
            status = {"b_disabled": fault is not None, "b_reason": _get_reason(fault)}
            if _must_switch(row, fault) and connection.execute(_SWITCH, where | status).rowcount:
                changes.switched.append(row.host)
    return changes


def _get_reason(fault: str | None) -> str | None:
    return None if fault is None else host_faults.to_disabled_reason(fault)


def _must_switch(row: Any, fault: str | None) -> bool:
    if not row.disabled:
        return fault is not None
    return row.disabled_reason in host_faults.DISABLED_REASONS and row.disabled_reason != _get_reason(fault)
