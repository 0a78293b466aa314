"""The agent's configuration. Options have Nova's names and meanings, so existing files work unchanged."""

from __future__ import annotations

import logging
import os
from collections.abc import Mapping
from dataclasses import field
from pathlib import Path
from typing import Any, Final

from oslo_config import cfg

from kilonova.agent.consoles import get_proxy_urls
from kilonova.agent.provider_config import ProviderConfig, load_directory
from kilonova.agent.reserved_pages import ReservedPages, parse_entries
from kilonova.bus.live_migration import Steering
from kilonova.conf.config_files import describe_invalid
from kilonova.conf.groups.devices import build_type_options
from kilonova.conf.load import ConfigError
from kilonova.conf.settings import option, read_settings
from kilonova.core.data_classes import dataclass
from kilonova.core.pci.addresses import is_address
from kilonova.core.pci.devices import DeviceSpec, parse_specs
from kilonova.core.pci.mdev import MdevType

LOG = logging.getLogger(__name__)

_RATIOS: Final = ("cpu_allocation_ratio", "ram_allocation_ratio", "disk_allocation_ratio")
_CPU_MONITOR_NAMES: Final = ("cpu.virt_driver", "virt_driver")  # as in Nova, the namespace `cpu` is the default


@dataclass(frozen=True, slots=True)
class AgentSettings:
    """The configuration options that an agent uses. Intervals are in seconds, memory and disk in MiB.

    If an allocation ratio is None, the ratio already in Placement is kept, and a new provider gets the initial ratio.

    console_proxies: the public proxy URL of each enabled console type.
    by_host: the settings of hosts whose reservations, ratios, CPU sets and devices differ from these.
    copied_providers: the hosts' resource providers are a copy of another cloud's, and are not derived from the hosts.
    """

    report_interval: float = option("DEFAULT.report_interval")
    update_resources_interval: int = option("DEFAULT.update_resources_interval")
    periodic_enable: bool = option("DEFAULT.periodic_enable")
    max_concurrent_builds: int = option("DEFAULT.max_concurrent_builds")
    max_concurrent_snapshots: int = option("DEFAULT.max_concurrent_snapshots")
    reserved_host_memory_mb: int = option("DEFAULT.reserved_host_memory_mb")
    reserved_host_disk_mb: int = option("DEFAULT.reserved_host_disk_mb")
    reserved_host_cpus: int = option("DEFAULT.reserved_host_cpus")
    cpu_allocation_ratio: float | None = option("DEFAULT.cpu_allocation_ratio")
    ram_allocation_ratio: float | None = option("DEFAULT.ram_allocation_ratio")
    disk_allocation_ratio: float | None = option("DEFAULT.disk_allocation_ratio")
    initial_cpu_allocation_ratio: float = option("DEFAULT.initial_cpu_allocation_ratio")
    initial_ram_allocation_ratio: float = option("DEFAULT.initial_ram_allocation_ratio")
    initial_disk_allocation_ratio: float = option("DEFAULT.initial_disk_allocation_ratio")
    image_type_exclude_list: tuple[str, ...] = option("compute.image_type_exclude_list")
    vcpu_pin_set: str | None = option("DEFAULT.vcpu_pin_set")
    cpu_shared_set: str | None = option("compute.cpu_shared_set")
    cpu_dedicated_set: str | None = option("compute.cpu_dedicated_set")
    packing_host_numa_cells_allocation_strategy: bool = option("compute.packing_host_numa_cells_allocation_strategy")
    reserved_huge_pages: tuple[ReservedPages, ...] = ()
    device_spec: tuple[DeviceSpec, ...] = ()
    mdev_types: tuple[MdevType, ...] = ()
    report_in_placement: bool = option("pci.report_in_placement")
    provider_configs: Mapping[str, ProviderConfig] = field(default_factory=dict)
    sqlite_synchronous: str = option("DEFAULT.sqlite_synchronous", default="normal")  # `from_conf` always sets it
    my_shared_fs_storage_ip: str | None = option("DEFAULT.my_shared_fs_storage_ip", default=None)
    console_proxies: Mapping[str, str] = field(default_factory=dict)
    max_concurrent_live_migrations: int = option("DEFAULT.max_concurrent_live_migrations")
    live_migration_completion_timeout: int = option("libvirt.live_migration_completion_timeout")
    live_migration_timeout_action: Steering = option("libvirt.live_migration_timeout_action")
    live_migration_permit_post_copy: bool = option("libvirt.live_migration_permit_post_copy")
    force_config_drive: bool = option("DEFAULT.force_config_drive")
    shutdown_timeout: int = option("DEFAULT.shutdown_timeout")
    max_disk_devices_to_attach: int = option("compute.max_disk_devices_to_attach")
    report_only: bool = option("reconcilers.report_only")
    compute_monitors: tuple[str, ...] = option("DEFAULT.compute_monitors")
    by_host: Mapping[str, AgentSettings] = field(default_factory=dict)
    copied_providers: bool = False

    def for_host(self, host: str) -> AgentSettings:
        """Return the settings that describe a host's capacity and hardware."""
        return self.by_host.get(host, self)

    @classmethod
    def from_conf(cls, conf: Any) -> AgentSettings:
        """Read the settings from the configuration. Raises ConfigError, DeviceSpecInvalid, ProviderConfigInvalid.

        An allocation ratio of 0 means unset, as in Nova.
        """
        if conf.compute.max_disk_devices_to_attach == 0:
            raise ConfigError("[compute] max_disk_devices_to_attach must not be 0: set -1 for no limit.")
        for monitor in conf.compute_monitors:
            if monitor.removeprefix("nova.compute.monitors.") not in _CPU_MONITOR_NAMES:
                raise ConfigError(f"[DEFAULT] compute_monitors has {monitor!r}: the only monitor is cpu.virt_driver.")
        ratios = {name: getattr(conf, name) or None for name in _RATIOS}
        devices, proxies = parse_specs(conf.pci.device_spec), get_proxy_urls(conf)
        configs, pages = _load_provider_configs(conf), parse_entries(conf.reserved_huge_pages or ())
        return read_settings(
            cls,
            conf,
            device_spec=devices,
            mdev_types=_read_mdev_types(conf),
            provider_configs=configs,
            console_proxies=proxies,
            reserved_huge_pages=pages,
            **ratios,
        )


def _load_provider_configs(conf: Any) -> dict[str, ProviderConfig]:
    directory = conf.compute.provider_config_location
    if directory and os.path.lexists(directory):
        return load_directory(Path(directory))
    if directory and conf.get_location("provider_config_location", "compute").location.is_user_controlled:
        LOG.warning("[compute] provider_config_location %s does not exist, so no provider.yaml is read", directory)
    return {}


def _read_mdev_types(conf: Any) -> tuple[MdevType, ...]:
    """Return the enabled types of mediated devices. Raises ConfigError if a device could have several."""
    types = tuple(_read_mdev_type(conf, name) for name in dict.fromkeys(conf.devices.enabled_mdev_types))
    addresses = [address for row in types for address in row.device_addresses]
    if repeated := sorted({address for address in addresses if addresses.count(address) > 1}):
        raise ConfigError(f"[devices] enabled_mdev_types: {repeated[0]} is in the device_addresses of several types.")
    return types


def _read_mdev_type(conf: Any, name: str) -> MdevType:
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
