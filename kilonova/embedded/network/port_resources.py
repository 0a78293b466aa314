"""The `resource_request` of ports: the Placement resources needed for a QoS policy's guarantees.

The scheduler includes them in its Placement query; `host_bandwidth` reports the matching inventories.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

import sqlalchemy as sa

from kilonova.core import ids
from kilonova.embedded.database_access import Row
from kilonova.embedded.network.qos import MINIMUM_BANDWIDTH, MINIMUM_PACKET_RATE, load_rules
from kilonova.embedded.network.tables import NETWORKS
from kilonova.sql.connection import Connection

CLASSES: Final = {
    MINIMUM_BANDWIDTH: {"egress": "NET_BW_EGR_KILOBIT_PER_SEC", "ingress": "NET_BW_IGR_KILOBIT_PER_SEC"},
    MINIMUM_PACKET_RATE: {
        "any": "NET_PACKET_RATE_KILOPACKET_PER_SEC",
        "egress": "NET_PACKET_RATE_EGR_KILOPACKET_PER_SEC",
        "ingress": "NET_PACKET_RATE_IGR_KILOPACKET_PER_SEC",
    },
}
"""The resource class of a guarantee, by the type and the direction of its rule."""

_PHYSICAL = sa.select(NETWORKS.c.id, NETWORKS.c.physical_network).where(
    NETWORKS.c.id.in_(sa.bindparam("networks", type_=sa.String, expanding=True))
)


def get_network_trait(physical_network: str | None) -> str:
    """Return the Placement trait for a physical network, or for tunnelled networks if it is None."""
    if physical_network is None:
        return "CUSTOM_NETWORK_TUNNEL_PROVIDER"
    return "CUSTOM_PHYSNET_" + re.sub(r"[^A-Z0-9_]", "_", physical_network.upper())


def get_vnic_trait(vnic_type: str) -> str:
    """Return the Placement trait of providers that support this vNIC type."""
    return "CUSTOM_VNIC_TYPE_" + vnic_type.upper().replace("-", "_")


def add_resource_requests(c: Connection, ports: Sequence[Row]) -> None:
    """Add `resource_request` to the rows of ports."""
    rules = load_rules(c, [policy for port in ports if (policy := _get_policy_id(port))])
    demanding = {port["network_id"] for port in ports if rules.get(_get_policy_id(port) or "")}
    physical = dict(c.execute(_PHYSICAL, {"networks": list(demanding)})) if demanding else {}
    for port in ports:
        port["resource_request"] = _build_request(
            port, physical.get(port["network_id"]), rules.get(_get_policy_id(port) or "", ())
        )


def _get_policy_id(port: Row) -> str | None:
    """Return the id of a port's effective QoS policy: its own, or else its network's."""
    policy: str | None = port["qos_policy_id"] or port["qos_network_policy_id"]
    return policy


def _build_request(port: Row, physical_network: str | None, rules: Sequence[Row]) -> Row | None:
    """Return a port's `resource_request`, or None if its QoS rules guarantee nothing."""
    vnic = get_vnic_trait(port["binding_vnic_type"])
    required = {MINIMUM_BANDWIDTH: [get_network_trait(physical_network), vnic], MINIMUM_PACKET_RATE: [vnic]}
    groups = []
    for kind, traits in required.items():
        matching = [rule for rule in rules if rule["type"] == kind and rule["rate"]]
        resources = {CLASSES[kind][rule["direction"]]: rule["rate"] for rule in matching}
        if resources:
            groups.append({"id": ids.derived_uuid(port["id"], kind), "required": traits, "resources": resources})
    return {"request_groups": groups, "same_subtree": [group["id"] for group in groups]} if groups else None
