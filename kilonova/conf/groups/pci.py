"""`[pci]`: PCI passthrough."""

from __future__ import annotations

from oslo_config import cfg

OPTS = (
    cfg.MultiStrOpt("alias", default=[], help="Aliases by which flavors request PCI devices, each a JSON object."),
    cfg.BoolOpt(
        "report_in_placement",
        default=False,
        help="Create a resource provider in Placement for each PCI card that can be passed to guests.",
    ),
    cfg.MultiStrOpt(
        "device_spec", default=[], help="Host PCI devices that can be passed to guests, each a JSON object."
    ),
)
