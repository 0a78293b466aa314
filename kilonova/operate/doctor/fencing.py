"""Checks of high availability: the fencing file, and the second check and fence devices of each enabled host.

No device is told to switch anything off.
"""

from __future__ import annotations

import stat
from collections.abc import Collection, Mapping
from functools import partial
from pathlib import Path
from typing import Any, Final

from kilonova.clients.fencing import UNNAMED, FileFencing, Program
from kilonova.compute.ha import modes
from kilonova.conf.settings import read_settings
from kilonova.db.queries import host_recoveries
from kilonova.operate.doctor.cells import RegionInfo, format_names
from kilonova.operate.doctor.report import CheckFailed, CheckWarning, Report
from kilonova.sql.engine import Database

_FILE: Final = "[ha] fencing_file"


def check(report: Report, conf: Any, api: Database, region: RegionInfo) -> None:
    """Check each host that has high availability, or an entry in the file. Without either, nothing is reported."""
    fencing = read_settings(FileFencing, conf, fence_timeout=min(conf.ha.fence_timeout, 0.9 * report.seconds))
    addresses = _list_addresses(region)
    if fencing.path and not report.check("fencing file", _FILE, partial(_check_file, fencing, addresses)):
        return
    all_modes, file = modes.load(api), fencing.load()
    for host, address in addresses.items():
        if all_modes.get(host).mode == modes.OFF and file.find(host) is None:
            continue
        if host in region.hosts:
            fix = f"[ha] check_ports, the firewalls, or the host's `check` in {_FILE}"
            report.check(f"second check of {host}", fix, partial(_check_response, fencing, host, address))
        devices: list[Program] = []
        report.check(f"fence devices of {host}", _FILE, partial(_list_devices, fencing, host, devices))
        for number, device in enumerate(devices, 1):
            probe = partial(_check_device, device, is_up=host in region.hosts)
            report.check(f"fence device {number} of {host}", _FILE, probe)


def _list_addresses(region: RegionInfo) -> Mapping[str, str | None]:
    addresses: dict[str, str | None] = {}
    for database in region.databases:
        with database.read() as connection:
            addresses |= {beat.host: beat.address for beat in host_recoveries.list_heartbeats(connection)}
    return addresses


def _check_file(fencing: FileFencing, hosts: Collection[str]) -> str:
    file = fencing.load()
    used = {entry.name for entry in map(file.find, hosts) if entry is not None}
    if unused := [entry.name for entry in file.hosts if entry.name not in used]:
        raise CheckWarning(f"These entries apply to no host: {format_names(unused)}.")
    if Path(fencing.path or "").stat().st_mode & stat.S_IROTH:
        raise CheckWarning("Every user can read it.", f"chmod o-r {fencing.path}")
    return f"entries: {len(file.hosts)}"


def _check_response(fencing: FileFencing, host: str, address: str | None) -> str:
    if response := fencing.check(host, address):
        return response
    raise CheckFailed("The host is up, but does not respond. It could be fenced when only its agent has failed.")


def _list_devices(fencing: FileFencing, host: str, devices: list[Program]) -> str:
    devices += fencing.list_devices(host)
    if not devices:
        raise CheckWarning("It has none, so an operator has to confirm that it is off.")
    return ", ".join(device.name if device.name != UNNAMED else "(not found)" for device in devices)


def _check_device(device: Program, *, is_up: bool) -> str:
    status = device.get_status()
    if status is None:
        raise CheckWarning(f"{device.name} is executable, but was not run.", f"its status_command in {_FILE}")
    if status == "off" and is_up:
        raise CheckFailed(f"{device.name} reports that the host is off, but it is up: this is another host's device.")
    return f"{device.name}: {status}"
