"""The agent's handling of keys before a command reaches the driver.

It verifies images, stops no guest that could not start again, and deletes the keys of a guest that is deleted.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import field
from typing import Any

from msgspec.structs import replace

from kilonova.agent import guest_checks
from kilonova.agent.commands import DiskRemovalFailed
from kilonova.agent.image_signatures import ImageUntrusted, ImageVerifier, SignatureSettings
from kilonova.bus.guest import GuestSpec, Image
from kilonova.bus.guest_commands import Destroy, MigrateDiskAndPowerOff, Power, Reboot, Rebuild, Rescue, Spawn
from kilonova.core import states
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError, TryAgain
from kilonova.virt.driver import Driver, GuestUnharmed, Lifecycle, need, offers
from kilonova.virt.guest_keys import GuestKeys
from kilonova.virt.shared_storage import SharedStorage


@dataclass(frozen=True, slots=True)
class KeyChecks:
    """The checks of an agent. verifier: None without the extra `keys`."""

    settings: SignatureSettings = field(default_factory=SignatureSettings)
    verifier: ImageVerifier | None = None

    def prepare(self, driver: Driver, request: Any) -> Any:
        """Make the checks for a command, and return it without the trusted certificates that the agent has applied."""
        match request:
            case Spawn() if _needs_image(driver, request):
                return replace(request, guest=self._verify_root(driver, request.guest))
            case Rebuild():
                return self._prepare_rebuild(driver, request)
            case Rescue():
                return self._prepare_rescue(driver, request)
            case Reboot() | Power(state="reboot-soft"):
                _check_keys(driver, request, request.guest)
            case Power(state="running", guest=None) if _is_suspended_with_keys(driver, request):
                _check_keys(driver, request, None)
            case MigrateDiskAndPowerOff():
                _check_keys(driver, request, None, cached=False)
            case Destroy():
                _delete_keys(driver, request)
        return request

    def _prepare_rebuild(self, driver: Driver, request: Rebuild) -> Rebuild:
        try:
            guest = self._verify_root(driver, request.guest)
        except TryAgain:
            raise
        except KilonovaError as error:
            raise DiskRemovalFailed(reason=error.text) from error
        _check_keys(driver, request, guest, cached=False)
        _delete_keys(driver, request)
        return replace(request, guest=guest)

    def _prepare_rescue(self, driver: Driver, request: Rescue) -> Rescue:
        try:
            self._verify(driver, request.image, request.guest.trusted_certs if request.guest.strict else ())
        except TryAgain:
            raise
        except KilonovaError as error:
            raise GuestUnharmed(reason=error.text) from error
        return replace(request, guest=replace(request.guest, trusted_certs=()))

    def _verify_root(self, driver: Driver, guest: GuestSpec) -> GuestSpec:
        """Verify the image of a local root disk. Cinder verifies that of a volume."""
        root = next((disk for disk in guest.disks if disk.boot_index == 0), None)
        image = guest.image.id or (root and root.image_id)
        if not image or (root is not None and root.source != "image"):
            return guest
        verified = self._verify(driver, Image(image, guest.image.properties), guest.trusted_certs)
        return replace(guest, trusted_certs=()) if verified else guest

    def _verify(self, driver: Driver, image: Image, requested: Sequence[str]) -> bool:
        """Verify an image with its kernel and ramdisk, if the server or the host requires it. Return whether it did."""
        trusted = self.settings.get_trusted(requested)
        if not (trusted or self.settings.verify_all):
            return False
        if self.verifier is None or not self.verifier.keys.exists():
            if (self.settings.verify_all or self.settings.get_trusted(())) and driver.name != "simulated":
                raise ImageUntrusted(image=image.id, reason="the host has no key manager")
            guest_checks.check_certificates(driver, requested)
            return False
        self.verifier.verify(image.id, trusted)
        for name in ("kernel_id", "ramdisk_id"):
            if image.properties.get(name) not in (None, "", "nokernel"):
                self.verifier.verify(image.properties[name], trusted)
        return True


def _needs_image(driver: Driver, request: Spawn) -> bool:
    """Return whether the guest gets a root disk from an image that Compute has not made from this guest."""
    if request.guest.temporary_image or request.guest.existing:
        return False
    if request.first or not offers(driver, SharedStorage):
        return True
    return not need(driver, SharedStorage).has_shared_files(request.ticket.host, request.guest.uuid)


def _is_suspended_with_keys(driver: Driver, request: Power) -> bool:
    if not offers(driver, GuestKeys) or request.if_there:
        return False
    guest = need(driver, Lifecycle).guest(request.ticket.host, request.ticket.server)
    return guest.power_state == states.POWER_SUSPENDED


def _check_keys(driver: Driver, request: Any, guest: GuestSpec | None, *, cached: bool = True) -> None:
    if offers(driver, GuestKeys):
        need(driver, GuestKeys).check_keys(request.ticket.host, request.ticket.server, guest, cached=cached)


def _delete_keys(driver: Driver, request: Any) -> None:
    if offers(driver, GuestKeys):
        need(driver, GuestKeys).delete_keys(request.ticket.host, request.ticket.server)
