"""The guests of a host with their specs, which stay available while one locked domain blocks libvirt's list.

Only driver calls change a guest's spec, and each of them ends by reading its guest again. So the last list is as good
as a new one. A guest whose call is still running may be missing: the agent holds its claim until the call has ended.
"""

from __future__ import annotations

import itertools
import threading
from collections.abc import Mapping
from contextlib import suppress
from functools import lru_cache
from xml.etree import ElementTree as ET

from kilonova.bus.guest import GuestSpec
from kilonova.core.concurrency.bounded_call import BoundedCall
from kilonova.core.data_classes import dataclass
from kilonova.virt.driver import HypervisorUnreachable
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.guest import domains
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import Domain, libvirt


@dataclass(frozen=True, slots=True)
class ListedGuest:
    """A guest that has a domain. serial: the <source> of its serial console, if the host's consoles use TCP ports."""

    spec: GuestSpec
    serial: ET.Element | None


class _ListingBlocked(Exception):
    """libvirt is late with the list of domains."""


class GuestList:
    """The guests of one host. Thread-safe."""

    def __init__(self, host: Hypervisor) -> None:
        self._host = host
        self._lock, self._numbers = threading.Lock(), itertools.count()
        self._guests: dict[str, ListedGuest] | None = None
        self._refreshed: dict[str, int] = {}  # by guest, since the last list: a number that orders it among the lists
        self._unknown: set[str] = set()  # guests that could not be read after their last change
        self._list = BoundedCall("libvirt-list", self.load, host.connection.stall_seconds, _ListingBlocked)

    def read(self) -> Mapping[str, ListedGuest]:
        """Return the guests by server. Raises HypervisorUnreachable if libvirt is late and the last list has gaps."""
        with suppress(_ListingBlocked):
            self._list()
        with self._lock:
            if self._guests is None or self._unknown:
                raise HypervisorUnreachable
            return dict(self._guests)

    def load(self) -> None:
        """Read all guests from libvirt, however long that takes."""
        number, guests = next(self._numbers), {}
        with self._host.connection.lease():
            for domain in self._host.connection.get().listAllDomains():
                with errors.ignore(libvirt.VIR_ERR_NO_DOMAIN, libvirt.VIR_ERR_NO_DOMAIN_METADATA):
                    guests[domain.UUIDString()] = self._read_guest(domain)
        with self._lock:
            newer = self._refreshed = {server: other for server, other in self._refreshed.items() if other > number}
            self._unknown &= newer.keys()
            kept = {server: guest for server, guest in (self._guests or {}).items() if server in newer}
            self._guests = {server: guest for server, guest in guests.items() if server not in newer} | kept

    def refresh(self, server: str) -> None:
        """Read a guest again after a call that may have changed it. Raises nothing."""
        try:
            guest = self._find_guest(server)
        except (HypervisorUnreachable, libvirt.libvirtError):
            self.invalidate(server)
            return
        with self._lock:
            if self._guests is None:
                return
            self._refreshed[server] = next(self._numbers)
            self._unknown.discard(server)
            if guest is None:
                self._guests.pop(server, None)
            else:
                self._guests[server] = guest

    def invalidate(self, server: str) -> None:
        """Note that a guest may have changed, so that only a new list can be trusted."""
        with self._lock:
            self._refreshed[server] = next(self._numbers)
            self._unknown.add(server)

    def _find_guest(self, server: str) -> ListedGuest | None:
        domain = domains.find(self._host, server)
        return None if domain is None else self._read_guest(domain)

    def _read_guest(self, domain: Domain) -> ListedGuest:
        spec, has_ports = domains.read_record(domain).spec, self._host.socket_dir is None
        is_needed = has_ports and self._host.settings.serial_enabled
        return ListedGuest(spec, domains.read_xml(domain).find("devices/serial/source") if is_needed else None)


@lru_cache(maxsize=1024)
def get(host: Hypervisor) -> GuestList:
    """Return the list of a host's guests."""
    return GuestList(host)
