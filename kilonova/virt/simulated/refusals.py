"""The refusals of a simulated host, which are those of a libvirt host as far as no data and no device decide them."""

from __future__ import annotations

import logging
from functools import lru_cache
from typing import Final

from kilonova.bus.guest import GuestSpec, Image
from kilonova.core import image_properties, states
from kilonova.core.errors import KilonovaError
from kilonova.disk_images import checks
from kilonova.virt.driver import GuestAborted, GuestFailed, GuestUnharmed, Sources
from kilonova.virt.image_stores import ImageDescription, ImageDescriptions
from kilonova.virt.libvirt import validation
from kilonova.virt.libvirt.domain_xml import properties
from kilonova.virt.libvirt.guest import hotplug
from kilonova.virt.libvirt.storage import disk_layout
from kilonova.virt.simulated.store import Guest

LOG = logging.getLogger(__name__)

_CACHED_IMAGES: Final = 1024


class Refusals:
    """The checks of a simulated driver's guests.

    sources: describes images; without that, their formats and sizes are not checked.
    assume_agent: every guest has a QEMU guest agent, whatever its image says.
    """

    def __init__(self, sources: Sources | None, *, assume_agent: bool) -> None:
        describe = sources.describe if isinstance(sources, ImageDescriptions) else None
        self._describe = lru_cache(_CACHED_IMAGES)(describe) if describe else None  # an image's data never change
        self._hardware, self._assume_agent = validation.HardwareChecker(), assume_agent

    def check_hardware(self, guest: GuestSpec) -> None:
        """Raise GuestAborted or GuestFailed if the guest's flavor, image properties or disks are refused."""
        if guest.strict:  # the servers of earlier releases have run with any values
            self._hardware.check(guest)

    def check_new(self, guest: GuestSpec) -> None:
        """Check a guest that gets its root disk from an image. Also raises ImageRefused."""
        self.check_hardware(guest)
        if root := disk_layout.find_local_root(guest):
            image = Image(guest.image.id or str(root.image_id), guest.image.properties)
            self._check_image(guest, image, disk_layout.get_root_size(guest))

    def check_rescue(self, guest: GuestSpec, image: Image, device: str | None, bus: str | None) -> None:
        """Raise GuestUnharmed or ImageRefused if the guest cannot start from a rescue image."""
        try:
            if guest.strict:
                validation.check_rescue(guest, image, device, bus)
        except (GuestAborted, GuestFailed) as error:
            raise GuestUnharmed(reason=error.details["reason"]) from error
        self._check_image(guest, image, disk_layout.get_rescue_limit(guest))

    def check_devices(self, guest: Guest, changed: GuestSpec, *, attach: bool) -> None:
        """Raise GuestUnharmed if the guest's power state allows no change of its devices to those of `changed`."""
        if attach or changed != guest.spec:
            hotplug.check_power_state(guest.power_state, attach=attach)

    def require_agent(self, guest: GuestSpec) -> None:
        """Raise GuestUnharmed unless the guest has a channel to a QEMU guest agent."""
        if not (self._assume_agent or properties.GUEST_AGENT.get_value(guest)):
            raise GuestUnharmed(reason=properties.NO_GUEST_AGENT)

    def check_snapshot(self, guest: Guest) -> None:
        """Raise GuestUnharmed if a running guest must freeze its file systems for a snapshot, and cannot."""
        required = image_properties.is_true(guest.spec.image.properties.get("os_require_quiesce"))
        if required and guest.power_state == states.RUNNING:
            self.require_agent(guest.spec)

    def _check_image(self, guest: GuestSpec, image: Image, limit: int | None) -> None:
        if found := self._find(image.id):
            checks.check_formats(found.disk_format, found.container_format)
            checks.check_fits(found.virtual_size, limit)
        for role, source in image_properties.get_boot_images(image.properties).items():
            if found := self._find(source):
                disk_layout.check_boot_file(guest, role, found.virtual_size)

    def _find(self, image: str) -> ImageDescription | None:
        try:
            return self._describe(image) if self._describe else None
        except KilonovaError as error:  # a simulated guest needs no data, so it starts without its image
            LOG.info("The format and size of image %s are not checked: %s", image, error.text)
            return None
