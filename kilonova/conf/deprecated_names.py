"""Deprecated names of options from older Nova releases. Nova still reads them, and installers still write some."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from copy import copy
from typing import Final

from oslo_config import cfg

_QUOTAS: Final = (
    "instances", "cores", "ram", "metadata_items", "injected_files", "injected_file_content_bytes",
    "injected_file_path_length", "key_pairs", "server_groups", "server_group_members",
)  # fmt: skip

DEPRECATED_NAMES: Final[Mapping[tuple[str, str], tuple[str, str]]] = {
    ("DEFAULT", "console_allowed_origins"): ("console", "allowed_origins"),
    ("DEFAULT", "console_token_ttl"): ("consoleauth", "token_ttl"),
    ("DEFAULT", "image_cache_manager_interval"): ("image_cache", "manager_interval"),
    ("DEFAULT", "remove_unused_base_images"): ("image_cache", "remove_unused_base_images"),
    ("DEFAULT", "remove_unused_original_minimum_age_seconds"):
        ("image_cache", "remove_unused_original_minimum_age_seconds"),
    ("libvirt", "cpu_model"): ("libvirt", "cpu_models"),
    ("libvirt", "iscsi_use_multipath"): ("libvirt", "volume_use_multipath"),
    ("libvirt", "num_iscsi_scan_tries"): ("libvirt", "num_volume_scan_tries"),
    ("DEFAULT", "notification_format"): ("notifications", "notification_format"),
    ("DEFAULT", "pci_alias"): ("pci", "alias"),
    ("pci", "passthrough_whitelist"): ("pci", "device_spec"),
    ("DEFAULT", "pci_passthrough_whitelist"): ("pci", "device_spec"),
    ("DEFAULT", "vnc_enabled"): ("vnc", "enabled"),
    ("DEFAULT", "novncproxy_base_url"): ("vnc", "novncproxy_base_url"),
    **{("DEFAULT", f"quota_{name}"): ("quota", name) for name in _QUOTAS},
}  # fmt: skip
"""The current (group, name) of an option, by its deprecated (group, name)."""

_RENAMED: Final = frozenset(DEPRECATED_NAMES.values())


def add_deprecated_names(group: str, options: Iterable[cfg.Opt]) -> list[cfg.Opt]:
    """Return a group's options, replacing each renamed option with a copy that also accepts its old name."""
    return [
        _copy_with_deprecated_names(group, option) if (group, option.dest) in _RENAMED else option for option in options
    ]


def _copy_with_deprecated_names(group: str, option: cfg.Opt) -> cfg.Opt:
    renamed = copy(option)
    renamed.deprecated_opts = [
        cfg.DeprecatedOpt(name, section)
        for (section, name), now in DEPRECATED_NAMES.items()
        if now == (group, option.dest)
    ]
    return renamed
