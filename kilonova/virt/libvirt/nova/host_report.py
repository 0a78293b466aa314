"""The result of `kilonova import host`, with which a controller makes an agent's checks before the switch."""

from __future__ import annotations

from datetime import datetime
from pathlib import Path
from typing import Any, cast

import msgspec

from kilonova.core import clock
from kilonova.virt.driver import Sources
from kilonova.virt.host import CellFacts
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.guest import domains
from kilonova.virt.libvirt.host import nova_domains, resources
from kilonova.virt.libvirt.host.connection import Connection
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.network.settings import OsVifSettings
from kilonova.virt.libvirt.nova import guest_facts, inspection
from kilonova.virt.libvirt.nova.guest_facts import GuestFacts
from kilonova.virt.libvirt.settings import LibvirtSettings


class HostReport(msgspec.Struct, frozen=True):
    """A host of Nova as an agent would find it. It includes no secret.

    checked_at: when the inspection began.
    obstacles: the subject, the problem and the remedy of each that the host has found alone.
    settings: None if an agent would not start with the host's options.
    storage_users: the hosts whose nova-compute has cleaned the image cache in this host's `instances_path`.
    """

    host: str
    checked_at: datetime
    obstacles: tuple[tuple[str, str, str], ...] = ()
    node_uuid: str | None = None
    settings: LibvirtSettings | None = None
    os_vif: OsVifSettings | None = None
    cells: tuple[CellFacts, ...] = ()
    guests: tuple[GuestFacts, ...] = ()
    storage_users: tuple[str, ...] = ()

    def restore_host(self) -> Hypervisor | None:
        """Return the host for `guest_facts.find_conflicts` on another machine. It cannot reach libvirt."""
        if self.settings is None:
            return None
        return Hypervisor(
            name=self.host,
            connection=cast(Connection, None),
            settings=self.settings,
            sources=cast(Sources, None),
            instances_path=Path(self.settings.instances_path),
            os_vif=self.os_vif,
        )


def create(host: Hypervisor) -> HostReport:
    """Inspect this machine. Raises GuestFailed if libvirt fails."""
    started = clock.utcnow()
    obstacles: Any = inspection.inspect_host(host)[1]
    guests = []
    with errors.translate(host.name):
        for domain, _ in nova_domains.list_domains(host):
            subject, failures = inspection.describe(domain), list[tuple[str, str]]()
            with inspection.reporting_failure(domain.UUIDString(), "read", failures):
                guests.append(guest_facts.read(host, domains.read_xml(domain)))
            if failures and all(row.subject != subject for row in obstacles):
                obstacles += [inspection.HostObstacle(subject, *row) for row in failures]
        cells = resources.get_cells(host)
    found = (host.node_uuid, host.settings, host.os_vif, cells, tuple(guests), _list_storage_users(host))
    return HostReport(host.name, started, tuple(obstacles), *found)


def _list_storage_users(host: Hypervisor) -> tuple[str, ...]:
    try:
        return tuple(msgspec.json.decode((host.instances_path / "compute_nodes").read_bytes(), type=dict[str, float]))
    except (OSError, msgspec.DecodeError):
        return ()
