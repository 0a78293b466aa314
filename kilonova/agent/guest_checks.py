"""The host's checks and options for a guest, which are the same for all drivers."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import msgspec

from kilonova.agent.settings import AgentSettings
from kilonova.bus.guest import Disk, GuestSpec
from kilonova.virt import guest_specs
from kilonova.virt.driver import Driver, GuestAborted, GuestUnharmed, need, offers
from kilonova.virt.guest_specs import StoredSpecs, Validation

_TRUSTED_CERTS: Final = "COMPUTE_TRUSTED_CERTS"


def prepare_new(driver: Driver, settings: AgentSettings, guest: GuestSpec) -> GuestSpec:
    """Return the guest of a new server, with a config drive if the host forces one. Raises GuestAborted."""
    check_certificates(driver, guest.trusted_certs)
    if 0 <= settings.max_disk_devices_to_attach < len(guest.disks):
        raise GuestAborted(reason=_describe_limit(settings))
    return msgspec.structs.replace(guest, config_drive=True) if settings.force_config_drive else guest


def check_rebuild(driver: Driver, host: str, guest: GuestSpec) -> None:
    """Raise GuestAborted or GuestFailed if the guest could not start with its new image."""
    check_certificates(driver, guest.trusted_certs)
    if offers(driver, Validation):
        need(driver, Validation).validate(host, guest)


def check_attach(driver: Driver, settings: AgentSettings, host: str, server: str, disk: Disk) -> None:
    """Raise GuestUnharmed if a volume would give the guest more disks than the host allows."""
    if settings.max_disk_devices_to_attach >= 0 and offers(driver, StoredSpecs):
        volumes = [other.volume_id for other in need(driver, StoredSpecs).spec(host, server).disks]
        if disk.volume_id not in volumes and len(volumes) >= settings.max_disk_devices_to_attach:
            raise GuestUnharmed(reason=_describe_limit(settings))


def get_shutdown_timeout(driver: Driver, settings: AgentSettings, host: str, server: str) -> int:
    """Return the seconds that a guest has for a clean shutdown. Raises GuestNotFound."""
    if not offers(driver, StoredSpecs):
        return min(settings.shutdown_timeout, guest_specs.MAX_SHUTDOWN_TIMEOUT)
    return guest_specs.get_shutdown_timeout(need(driver, StoredSpecs).spec(host, server), settings.shutdown_timeout)


def check_certificates(driver: Driver, trusted: Sequence[str]) -> None:
    """Raise GuestAborted if neither the agent has applied a server's trusted certificates nor the driver does."""
    if trusted and _TRUSTED_CERTS not in driver.capabilities():
        raise GuestAborted(
            reason="The host has no key manager, so it does not verify image signatures, as "
            "trusted_image_certificates requires."
        )


def _describe_limit(settings: AgentSettings) -> str:
    limit = settings.max_disk_devices_to_attach
    return f"The maximum allowed number of disk devices ({limit}) to attach to a single instance has been exceeded."
