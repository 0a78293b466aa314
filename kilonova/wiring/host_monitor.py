"""Assembly of a conductor's detection and fencing of failed hosts."""

from __future__ import annotations

from typing import Any

from kilonova.clients.fencing import Fencing, FencingFailed, FileFencing
from kilonova.compute.api_context import ApiContext
from kilonova.conductor.ha.monitor import HostMonitor
from kilonova.conductor.ha.settings import MonitorSettings
from kilonova.conf.load import ConfigError
from kilonova.conf.settings import read_settings
from kilonova.core.metrics import Meters


def create_host_monitor(
    conf: Any, api: ApiContext, cell: str, meters: Meters, default: Fencing | None = None
) -> HostMonitor:
    """Create the monitor of a cell's hosts. default: used if `[ha] fencing_file` is not set. Raises ConfigError."""
    from_file = read_settings(FileFencing, conf)
    try:
        from_file.load()
    except FencingFailed as error:
        raise ConfigError(error.text) from None
    fencing = from_file if from_file.path or default is None else default
    return HostMonitor(api, cell, fencing, MonitorSettings.from_conf(conf), meters)
