"""The high availability modes that administrators set for hosts and aggregates, and the pause of all fencing."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from functools import partial
from typing import Final, NamedTuple

from kilonova.bus.notifications import wrap_versioned
from kilonova.compute import aggregates, hosts
from kilonova.compute.api_context import ApiContext
from kilonova.compute.notifications import resources
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.db.queries import ha_modes
from kilonova.db.queries.ha_modes import AGGREGATE, CLOUD, HOST, ModeRow
from kilonova.sql.engine import Database

LOG = logging.getLogger(__name__)

OFF, REPORT, RECOVER = "off", "report", "recover"
MODES: Final = (OFF, REPORT, RECOVER)
"""The modes, the most cautious one first."""
SCOPES: Final = (HOST, AGGREGATE)
_PAUSED: Final = "paused"


class HostMode(NamedTuple):
    """The mode that applies to a host. shared_storage: other hosts reach the files of its guests."""

    mode: str = OFF
    shared_storage: bool = False


@dataclass(frozen=True, slots=True)
class Modes:
    """The modes of all hosts that have one, directly or through an aggregate.

    paused: no host is fenced.
    storage: the hosts of each aggregate that has `shared_storage`.
    recovering: the hosts in mode recover. recovering_files: those of them that have `shared_storage`.
    declared: the hosts whose own mode has `shared_storage`.
    """

    hosts: Mapping[str, HostMode]
    paused: bool
    storage: tuple[frozenset[str], ...]
    declared: frozenset[str]
    recovering: frozenset[str]
    recovering_files: frozenset[str]

    def get(self, host: str) -> HostMode:
        """Return the mode of a host, which is off by default."""
        return self.hosts.get(host, HostMode())

    def list_storage_peers(self, host: str) -> frozenset[str] | None:
        """Return the hosts that are declared to share a host's storage, including that host.

        Those whose own modes declare it count as one aggregate. For a host that is alone in that, any other may share
        its storage, and the result is None.
        """
        if not self.get(host).shared_storage:
            return frozenset((host,))
        peers = frozenset[str]().union(*(hosts for hosts in (*self.storage, self.declared) if host in hosts))
        return None if len(peers) == 1 and host in self.declared else peers


def load(database: Database) -> Modes:
    """Read the modes from the API database.

    A host's own mode overrides those of its aggregates, among which the most cautious one applies.
    """
    with database.read() as connection:
        rows = ha_modes.list_all(connection)
        by_aggregate = {row.name: HostMode(row.mode, row.shared_storage) for row in rows if row.scope == AGGREGATE}
        members = ha_modes.list_members(connection, list(by_aggregate))
    by_host: dict[str, HostMode] = {}
    for aggregate, host in members:
        both = (by_aggregate[aggregate], by_host.get(host, by_aggregate[aggregate]))
        mode = min((each.mode for each in both), key=MODES.index)
        by_host[host] = HostMode(mode, any(each.shared_storage for each in both))
    by_host |= {row.name: HostMode(row.mode, row.shared_storage) for row in rows if row.scope == HOST}
    shared = [name for name, mode in by_aggregate.items() if mode.shared_storage]
    recovering = frozenset(host for host, each in by_host.items() if each.mode == RECOVER)
    return Modes(
        by_host,
        any(row.scope == CLOUD for row in rows),
        tuple(frozenset(host for aggregate, host in members if aggregate == name) for name in shared),
        frozenset(row.name for row in rows if row.scope == HOST and row.shared_storage),
        recovering,
        frozenset(host for host in recovering if by_host[host].shared_storage),
    )


def list_stored(api: ApiContext) -> list[ModeRow]:
    """Return the modes that were set for hosts and for existing aggregates, the latter by name."""
    names = {aggregate.uuid: aggregate.name for aggregate in aggregates.list_all(api)}
    with api.cells.api.read() as connection:
        rows = ha_modes.list_all(connection)
    return [
        row if row.scope == HOST else row._replace(name=names[row.name])
        for row in rows
        if row.scope == HOST or row.name in names
    ]


def set_mode(
    api: ApiContext, ctx: Context, scope: str, name: str, mode: str | None, *, shared_storage: bool = False
) -> None:
    """Set the mode of a host or an aggregate, by name; None deletes it. Raises HostNotFound and AggregateNotFound."""
    key = name
    if scope == AGGREGATE:
        key = next((aggregate.uuid for aggregate in aggregates.list_all(api) if aggregate.name == name), "")
        if not key:
            raise aggregates.AggregateNotFound(aggregate=name)
    else:
        hosts.get_cell(api, name)
    _store(api, ModeRow(scope, key, mode or "", shared_storage, ctx.user_id), name)


def set_paused(api: ApiContext, ctx: Context, *, paused: bool) -> None:
    """Pause or resume all fencing. Hosts that are fenced already are still evacuated."""
    _store(api, ModeRow(CLOUD, "", _PAUSED if paused else "", user_id=ctx.user_id), "")


def _store(api: ApiContext, row: ModeRow, name: str) -> None:
    if row.mode:
        ha_modes.store(api.cells.api, row)
    else:
        with api.cells.api.write() as connection:
            ha_modes.delete(connection, row.scope, row.name)
    LOG.warning("User %s has set high availability of %s %s to %s", row.user_id, row.scope, name, row.mode or "default")
    fields = row._asdict() | {"name": name, "mode": row.mode or None}
    resources.send(api, "ha_mode.update", partial(wrap_versioned, "HaModePayload", "1.0", fields))
