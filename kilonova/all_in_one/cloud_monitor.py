"""The readiness checks and the periodically collected metrics of an all-in-one cloud."""

from __future__ import annotations

from functools import partial
from typing import Any

from kilonova.all_in_one.assembly import Assembly
from kilonova.compute.cloud_status import get_database_label
from kilonova.conductor import cloud_metrics
from kilonova.wiring.agent import build_hypervisor_check
from kilonova.wiring.database_checks import build_database_check
from kilonova.wiring.monitoring import Monitor


def create_monitor(conf: Any, assembly: Assembly) -> Monitor:
    """Create the monitor of a cloud, which needs all its databases and the libvirt daemons of its QEMU guests."""
    api = assembly.api
    databases = {get_database_label(api.cells, name): api.cells.database(name) for name in api.databases()}
    databases |= assembly.embedded.databases
    databases["placement"] = assembly.databases.placement
    checks = [build_database_check(name, database) for name, database in databases.items()]
    if assembly.qemu_hosts:
        checks.append(build_hypervisor_check(assembly.qemu_hosts.driver))
    monitor = Monitor(conf, "up", assembly.embedded.settings.meters, lambda: checks)
    for name in api.databases():
        monitor.add_collector(partial(cloud_metrics.collect, api, name))
    return monitor
