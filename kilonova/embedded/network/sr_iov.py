"""The binding of SR-IOV ports on simulated hosts, as Neutron's mechanism driver `sriovnicswitch` makes it."""

from __future__ import annotations

from typing import Final

import sqlalchemy as sa

from kilonova.embedded.database_access import Row
from kilonova.embedded.network.tables import NETWORKS
from kilonova.sql.engine import Database
from kilonova.sql.open_transaction import share_with_reads

_VIF_TYPES: Final = {"direct": "hw_veb", "macvtap": "hw_veb", "direct-physical": "hostdev_physical"}
_SEGMENT = sa.select(NETWORKS.c.segmentation_id).where(
    NETWORKS.c.id == sa.bindparam("id"), NETWORKS.c.network_type.in_([sa.literal("flat"), sa.literal("vlan")])
)


def get_vif(database: Database, port: Row) -> Row | None:
    """Return the `vif_type` and `vif_details` of a port with a PCI function on a flat or VLAN network, else None.

    A direct port with the capability switchdev is left to Open vSwitch.
    """
    vnic_type, profile = port["binding_vnic_type"], port["binding_profile"]
    if vnic_type not in _VIF_TYPES or not profile.get("pci_slot"):
        return None
    if vnic_type == "direct" and "switchdev" in str(profile.get("capabilities")):
        return None
    with share_with_reads(), database.read() as c:
        segment = c.execute(_SEGMENT, {"id": port["network_id"]}).first()
    if segment is None:
        return None
    details = {"port_filter": False, "connectivity": "l2", "vlan": str(segment[0] or 0)}
    return {"vif_type": _VIF_TYPES[vnic_type], "vif_details": details | {"bound_drivers": {"0": "kilonova"}}}
