"""`[devices]` and its groups `[mdev_TYPE]`: mediated devices, such as vGPUs."""

from __future__ import annotations

import re

from oslo_config import cfg

OPTS = (
    cfg.ListOpt(
        "enabled_mdev_types",
        default=[],
        deprecated_name="enabled_vgpu_types",
        help="Types of mediated devices, such as vGPUs, that hosts offer. Each can have a group [mdev_TYPE] with "
        "device_addresses, mdev_class and max_instances.",
    ),
)


def build_type_options(name: str) -> tuple[cfg.Opt, ...]:
    """Build the options of the group `[mdev_<name>]`."""
    return (
        cfg.ListOpt("device_addresses", default=[], deprecated_group=f"vgpu_{name}"),
        cfg.StrOpt("mdev_class", default="VGPU", regex=r"^(VGPU|CUSTOM_[A-Z0-9_]+)$", max_length=255),
        cfg.IntOpt("max_instances", min=1),
    )


def find_type(key: str) -> str | None:
    """Return the type of mediated devices that an option `group.name` configures, in lower case, or None."""
    match = re.fullmatch(r"mdev_(.+)\.(?:device_addresses|mdev_class|max_instances)|vgpu_(.+)\.device_addresses", key)
    return (match[1] or match[2]).lower() if match else None
