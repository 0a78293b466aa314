"""The options of os-vif's Open vSwitch plug-in."""

from __future__ import annotations

import importlib.util
import logging
from typing import Any

from kilonova.conf.load import ConfigError
from kilonova.conf.settings import option, read_settings
from kilonova.core.data_classes import dataclass

LOG = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class OsVifSettings:
    """`[os_vif_ovs]`. The plug-in reads these fields by name."""

    ovsdb_connection: str = option("os_vif_ovs.ovsdb_connection")
    ovsdb_interface: str = option("os_vif_ovs.ovsdb_interface")
    ovs_vsctl_timeout: int = option("os_vif_ovs.ovs_vsctl_timeout")
    network_device_mtu: int = option("os_vif_ovs.network_device_mtu")
    isolate_vif: bool = option("os_vif_ovs.isolate_vif")
    per_port_bridge: bool = option("os_vif_ovs.per_port_bridge")
    default_qos_type: str = option("os_vif_ovs.default_qos_type")


def load_os_vif_settings(conf: Any) -> OsVifSettings | None:
    """Return the settings, or None if os-vif is not installed. Raises ConfigError if ports must then be isolated."""
    settings = read_settings(OsVifSettings, conf)
    if importlib.util.find_spec("os_vif") is not None:
        return settings
    if settings.isolate_vif:
        raise ConfigError("[os_vif_ovs] isolate_vif needs os-vif. Install Kilonova with the extra ports.")
    if settings != OsVifSettings():
        LOG.warning("[os_vif_ovs] has no effect, because Kilonova is installed without the extra ports")
    return None
