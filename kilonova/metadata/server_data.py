"""ServerMetadata: the per-server data from which both metadata trees are rendered."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable
from dataclasses import field
from typing import TYPE_CHECKING, Any, Final

from kilonova.bus.calls import GetDiagnostics, guest_diagnostics
from kilonova.bus.guest import DeviceAddress
from kilonova.compute.api_context import ApiContext
from kilonova.core import lazy_imports
from kilonova.core.concurrency import runtime
from kilonova.core.context import service_context
from kilonova.core.data_classes import dataclass
from kilonova.core.server import Server
from kilonova.metadata.settings import MetadataSettings

with lazy_imports.postpone():
    from kilonova.compute.servers import agent_rpc, instance_metadata

if TYPE_CHECKING:
    from kilonova.compute.servers.instance_metadata import GuestData

LATEST = "latest"
LOG = logging.getLogger(__name__)

_TIMEOUT_S: Final = 3.0  # seconds; cloud-init gives up after ten
_call_slots = threading.BoundedSemaphore(32)


@dataclass(frozen=True)
class ServerMetadata:
    """The data from which a server's metadata is rendered; values from other services are fetched lazily.

    The metadata service caches this object. given_addresses: the devices' bus addresses, for a config drive; if None,
    they are fetched from the server's host.
    """

    api: ApiContext
    settings: MetadataSettings
    data: GuestData
    admin_password: str | None = None
    given_addresses: tuple[DeviceAddress, ...] | None = None
    _answers: dict[str, dict[str, Any]] = field(default_factory=dict, repr=False)
    _lock: threading.Lock = field(default_factory=threading.Lock, repr=False)

    @property
    def subnets(self) -> dict[str, dict[str, Any]]:
        """The subnets of the server's addresses by id, fetched from Neutron on first use."""
        return self._fetch_once("subnets", lambda: instance_metadata.get_subnets(self.api, self.data))

    @property
    def device_addresses(self) -> dict[str, DeviceAddress]:
        """The devices' bus addresses by port id or device name, fetched on first use."""

        def fetch() -> dict[str, DeviceAddress]:
            given = self.given_addresses
            return {
                address.device: address
                for address in (fetch_device_addresses(self.api, self.server) if given is None else given)
            }

        return self._fetch_once("addresses", fetch)

    @property
    def vendor_data(self) -> dict[str, Any]:
        """The dynamic vendor data by service name, fetched on first use. Raises VendorServiceFailed."""
        server = self.server
        payload = {
            "project-id": server.project_id,
            "instance-id": server.uuid,
            "image-id": server.image_ref,
            "user-data": self.data.extra.user_data,
            "hostname": server.hostname,
            "metadata": server.metadata,
            "boot-roles": server.system_metadata.get("boot_roles"),
        }
        return self._fetch_once("vendor_data", lambda: self.settings.vendor_services.fetch(payload))

    def _fetch_once(self, name: str, fetch: Callable[[], dict[str, Any]]) -> dict[str, Any]:
        """Return a value from another OpenStack service, calling `fetch` on first use and caching the result.

        `cached_property` is not used: all instances share its lock, so one slow fetch would block every guest.
        """
        with self._lock:
            if name not in self._answers:
                self._answers[name] = fetch()
            return self._answers[name]

    @property
    def server(self) -> Server:
        """The server whose metadata is read."""
        return self.data.server

    @property
    def hostname(self) -> str:
        """The host name, with the configured domain if there is one."""
        domain = self.settings.dhcp_domain
        return f"{self.server.hostname}.{domain}" if domain else self.server.hostname

    def list_addresses(self, kind: str) -> list[dict[str, Any]]:
        """Return the `fixed_ips` or the `floating_ips` of all interfaces."""
        return [entry for vif in self.server.network_info for entry in vif[kind]]


def format_listing(names: list[str]) -> bytes:
    """Format a directory listing as text, one name per line."""
    return "\n".join(names).encode()


def fetch_device_addresses(api: ApiContext, server: Server) -> tuple[DeviceAddress, ...]:
    """Fetch the bus addresses of a server's devices from its host's agent.

    Returns no addresses if the agent or broker does not respond within a few seconds, since the guest needs the rest of
    its metadata.
    """
    addresses: list[DeviceAddress] = []

    def call() -> None:
        request, ctx = GetDiagnostics(server.host or "", server.uuid), service_context(overwrite=False)
        try:
            addresses.extend(agent_rpc.call_agent(api, ctx, server, guest_diagnostics, request).addresses)
        except Exception as error:
            LOG.warning("Failed to get the device bus addresses for the metadata of server %s: %s", server.uuid, error)
        finally:
            _call_slots.release()

    if _call_slots.acquire(blocking=False):
        runtime.start("bus-addresses", call).join(_TIMEOUT_S)
    return tuple(addresses)
