"""Shuts down, saves or resumes all guests of a host while its agent is not running."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

from kilonova.core import clock
from kilonova.virt.driver import HypervisorUnreachable
from kilonova.virt.libvirt.errors import translate
from kilonova.virt.libvirt.guest import domains, guest_agent, lifecycle, save_images
from kilonova.virt.libvirt.host.connection import Connection
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import Domain, libvirt

LOG = logging.getLogger(__name__)

_BUTTON_INTERVAL: Final = 1.0  # seconds; a guest that still boots misses the power button
_SAVE_TIMEOUT: Final = 300  # seconds


def shut_down(connections: Sequence[Connection], timeout: float) -> None:
    """Ask all guests to shut down until they are off, or `timeout` seconds have passed."""
    deadline = clock.monotonic() + timeout
    asked: set[str] = set()
    while sum(_request_shutdowns(each, asked) for each in connections) and clock.monotonic() < deadline:
        clock.sleep(_BUTTON_INTERVAL)


def _request_shutdowns(connection: Connection, asked: set[str]) -> bool:
    """Ask each active domain's guest agent or press its power button, and return whether any may still be running.

    asked: the guests whose agents have been asked; it is updated.
    """
    try:
        active = connection.get().listAllDomains(libvirt.VIR_CONNECT_LIST_DOMAINS_ACTIVE)
    except (HypervisorUnreachable, libvirt.libvirtError):
        return True
    for domain in active:
        with suppress(HypervisorUnreachable, libvirt.libvirtError):  # it has just stopped
            if domain.state()[0] == libvirt.VIR_DOMAIN_PAUSED:
                domain.resume()
            if (server := domain.UUIDString()) not in asked and guest_agent.is_connected(domain):
                asked.add(server)  # libvirtd serves only five calls of a connection at a time
                guest_agent.start_shutdown(connection.open_separate().lookupByUUIDString(server))
            else:
                domain.shutdownFlags(libvirt.VIR_DOMAIN_SHUTDOWN_ACPI_POWER_BTN)
    return bool(active)


def is_migrating(host: Hypervisor) -> bool:
    """Return whether a live migration from this host is running, during which memory cannot be saved."""
    for domain, _ in domains.list_with_records(host):
        with suppress(libvirt.libvirtError):  # it is off, or incoming: the source has the job
            if domain.jobStats().get("operation") == libvirt.VIR_DOMAIN_JOB_OPERATION_MIGRATION_OUT:
                return True
    return False


def get_used_memory(host: Hypervisor) -> int:
    """Return the memory of all active guests in bytes, which is the most that `save` writes."""
    return sum(record.spec.memory_mb << 20 for domain, record in domains.list_with_records(host) if domain.isActive())


def save(host: Hypervisor, note: Path) -> None:
    """Save the memory of all running and paused guests to disk, and stop them.

    note: the path of a file to which the guests' ids are written, so that `resume` can find them.
    """
    active = [domain for domain, _ in domains.list_with_records(host) if domain.isActive()]
    note.write_text("\n".join(domain.UUIDString() for domain in active))
    for domain in active:
        with translate(domain.UUIDString()):
            save_images.create(host, domain)


def resume(host: Hypervisor, note: Path) -> None:
    """Resume the guests that `save` listed in the file `note`.

    A guest that fails to resume stays suspended, and its server reports that state.
    """
    for server in note.read_text().split() if note.exists() else ():
        try:
            domain = domains.get(host, server)
            domains.wait_until(partial(_is_idle, domain), _SAVE_TIMEOUT)
            lifecycle.launch(host, domain)
            guest_agent.set_clock(domain)
        except Exception:
            LOG.exception("The guest of server %s could not be resumed", server)
    note.unlink(missing_ok=True)


def _is_idle(domain: Domain) -> bool:
    """Return whether no save of the domain is running. libvirt continues a save after its client is killed."""
    return bool(domain.state() != [libvirt.VIR_DOMAIN_PAUSED, libvirt.VIR_DOMAIN_PAUSED_SAVE])
