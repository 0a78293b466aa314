"""Reads `[devices] enabled_mdev_types` and the group `[mdev_TYPE]` of each type."""

from __future__ import annotations

from typing import Any

from oslo_config import cfg

from kilonova.conf.config_files import describe_invalid
from kilonova.conf.groups.devices import build_type_options
from kilonova.conf.load import ConfigError
from kilonova.core.pci.addresses import is_address
from kilonova.core.pci.mdev import MdevType


def read_types(conf: Any) -> tuple[MdevType, ...]:
    """Return the enabled types of mediated devices. Raises ConfigError if a device could have several."""
    types = tuple(_read_type(conf, name) for name in dict.fromkeys(conf.devices.enabled_mdev_types))
    addresses = [address for row in types for address in row.device_addresses]
    if repeated := sorted({address for address in addresses if addresses.count(address) > 1}):
        raise ConfigError(f"[devices] enabled_mdev_types: {repeated[0]} is in the device_addresses of several types.")
    return types


def _read_type(conf: Any, name: str) -> MdevType:
    title = f"mdev_{name}"
    conf.register_opts(build_type_options(name), group=title)

    def read(option: str) -> Any:
        try:
            return conf[title][option]
        except (ValueError, cfg.Error) as error:
            raise ConfigError(f"[{title}] {option} cannot be used: {describe_invalid(error)}.") from None

    addresses = tuple(dict.fromkeys(address.lower() for address in read("device_addresses")))
    if malformed := [address for address in addresses if not is_address(address)]:
        raise ConfigError(f"[{title}] device_addresses has {malformed[0]!r}; a PCI address looks like 0000:84:00.0.")
    return MdevType(name, addresses, read("mdev_class"), read("max_instances"))
