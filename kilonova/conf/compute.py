"""`[compute]`: options of the agents."""

from __future__ import annotations

from oslo_config import cfg

OPTS = (
    cfg.ListOpt("image_type_exclude_list", default=[], help="Disk formats this host does not offer."),
    cfg.BoolOpt(
        "live_migration_wait_for_vif_plug",
        default=True,
        help="Before a guest is sent, wait until its ports work on the destination. Conductors read it.",
    ),
    cfg.StrOpt("cpu_shared_set", help="CPUs that unpinned guest CPUs share, such as 0-3,^1; unset means all."),
    cfg.StrOpt("cpu_dedicated_set", help="CPUs for pinned guest CPUs, one for each."),
    cfg.BoolOpt(
        "packing_host_numa_cells_allocation_strategy",
        default=False,
        help="Fill NUMA cells that are in use before free ones.",
    ),
)
