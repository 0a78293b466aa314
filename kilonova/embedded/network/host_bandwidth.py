"""Reporting of host bandwidth and packet rate inventories to Placement, for ports with QoS guarantees.

Normally Neutron's agents report these inventories. Simulated hosts have no such agents, so the network service reports
them for every compute node. It starts once any QoS policy has a guarantee.

Each node's provider gets a child provider for the switch, which has the packet rate. The switch gets one child per
physical network and one for tunnels. All are named as in Neutron.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping
from typing import Any, Final, Protocol

import sqlalchemy as sa

from kilonova.core import ids
from kilonova.core.concurrency.periodic import PeriodicTasks, Task
from kilonova.core.errors import KilonovaError
from kilonova.embedded.network.port_resources import CLASSES, get_network_trait, get_vnic_trait
from kilonova.embedded.network.qos import GUARANTEES, MINIMUM_BANDWIDTH, MINIMUM_PACKET_RATE
from kilonova.embedded.network.tables import NETWORKS, QOS_RULES
from kilonova.sql.engine import Database
from kilonova.sql.transient_errors import log_failure

LOG = logging.getLogger(__name__)

_SWITCH: Final = "Open vSwitch agent"
_TUNNELS: Final = "rp_tunnelled"
_VNIC: Final = get_vnic_trait("normal")
_MIN_POLL_S, _MAX_POLL_S = 0.5, 60.0  # poll interval for new nodes; doubles after each poll that finds none
_GUARANTEED = sa.select(QOS_RULES.c.id).where(QOS_RULES.c.type.in_(GUARANTEES)).limit(1)
_PHYSICAL = sa.select(NETWORKS.c.physical_network).where(NETWORKS.c.physical_network.is_not(None)).distinct()

Node = Mapping[str, Any]


class Placement(Protocol):
    """Calls that this module makes to Placement (`clients.placement`)."""

    def list_providers(self, **filters: Any) -> list[dict[str, Any]]: ...

    def ensure_provider(self, uuid: str, name: str, parent: str | None = None) -> int: ...

    def ensure_trait(self, name: str) -> None: ...

    def get_inventory(self, uuid: str) -> tuple[dict[str, Any], int]: ...

    def set_inventory(self, uuid: str, inventory: dict[str, Any], generation: int) -> int: ...

    def set_traits(self, uuid: str, traits: Iterable[str], generation: int) -> int: ...


class HostBandwidth:
    """A background thread that creates the hosts' bandwidth resource providers in Placement.

    bandwidth: kbit/s per host, physical network and direction.
    packet_rate: kilopackets per second.
    """

    def __init__(self, database: Database, placement: Placement, *, bandwidth: int, packet_rate: int) -> None:
        self._database, self._placement = database, placement
        self._bandwidth = _build_inventory(MINIMUM_BANDWIDTH, bandwidth)
        self._packets = _build_inventory(MINIMUM_PACKET_RATE, packet_rate)
        self._offered: dict[str, frozenset[str | None]] = {}  # physical networks by node
        self._pause = _MIN_POLL_S
        self.periodic = PeriodicTasks([Task("host-bandwidth", _MIN_POLL_S, self._poll, adaptive=True)], log_failure)

    def request_sync(self) -> None:
        """Wake the thread that reports hosts' bandwidth to Placement, so that it looks for new nodes and networks.

        Also resets its polling backoff. It is safe to call this before the triggering change is committed.
        """
        self._pause = _MIN_POLL_S
        self.periodic.run_soon("host-bandwidth")

    def _poll(self) -> float:
        try:
            if self.sync_providers():
                self._pause = _MIN_POLL_S
        except KilonovaError as error:
            LOG.warning("Failed to report host bandwidth to Placement; will retry: %s", error.text)
        pause, self._pause = self._pause, min(2 * self._pause, _MAX_POLL_S)
        return pause

    def sync_providers(self) -> int:
        """Create the missing bandwidth providers in Placement, and return the number of nodes that needed any."""
        if not (self._bandwidth or self._packets):
            return 0
        with self._database.read() as c:
            if c.execute(_GUARANTEED).first() is None:
                return 0
            networks = frozenset((None, *c.execute(_PHYSICAL).scalars()))
        for trait in (_VNIC, *map(get_network_trait, networks)):
            self._placement.ensure_trait(trait)
        existing = {row["uuid"] for row in self._placement.list_providers(required=_VNIC)}
        nodes = self._placement.list_providers(required="COMPUTE_NODE")
        new = [
            node for node in nodes if self._offered.get(node["uuid"]) != networks or _derive_uuid(node) not in existing
        ]
        for node in new:
            if self.periodic.stopping.is_set():
                break
            self._sync_node(node, networks)
        return len(new)

    def _sync_node(self, node: Node, networks: frozenset[str | None]) -> None:
        switch = self._ensure_provider(node, _SWITCH, node["uuid"], self._packets, [_VNIC])
        for network in networks:
            name = f"{_SWITCH}:{network or _TUNNELS}"
            self._ensure_provider(node, name, switch, self._bandwidth, [_VNIC, get_network_trait(network)])
        self._offered[node["uuid"]] = networks

    def _ensure_provider(self, node: Node, name: str, parent: str, inventory: dict[str, Any], traits: list[str]) -> str:
        """Create or update a resource provider with its inventory and traits, and return its UUID."""
        uuid = _derive_uuid(node, name)
        generation = self._placement.ensure_provider(uuid, f"{node['name']}:{name}", parent)
        if not generation or self._placement.get_inventory(uuid)[0] != inventory:
            generation = self._placement.set_inventory(uuid, inventory, generation)
        self._placement.set_traits(uuid, traits, generation)
        return uuid


def _derive_uuid(node: Node, name: str = _SWITCH) -> str:
    return ids.derived_uuid(node["uuid"], name)


def _build_inventory(kind: str, total: int) -> dict[str, Any]:
    row = {"total": total, "reserved": 0, "min_unit": 1, "max_unit": total, "step_size": 1, "allocation_ratio": 1.0}
    return dict.fromkeys(CLASSES[kind].values(), row) if total else {}
