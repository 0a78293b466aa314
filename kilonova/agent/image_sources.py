"""Provides drivers with image downloads and uploads through Glance, and with config drive contents."""

from __future__ import annotations

import logging
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Final

from kilonova.bus import calls
from kilonova.bus.calls import GetConfigDrive
from kilonova.bus.guest import GuestSpec
from kilonova.bus.interface import Bus
from kilonova.clients.images import ImageConflict, ImageNotActive, ImageNotFound, Images
from kilonova.clients.rest import RemoteForbidden, RemoteInvalid
from kilonova.core import clock, context, phases
from kilonova.virt.driver import ImageData
from kilonova.virt.image_stores import ImageDescription, StoredImage

LOG = logging.getLogger(__name__)

_ACTIVATION_TIMEOUT_S: Final = 120.0
_POLL_INTERVAL_S: Final = 0.3


class AgentSources:
    """The driver's access to image downloads, uploads and config drives.

    It implements `virt.driver.Sources` and the protocols of `virt.image_stores`.

    images: an image service client with the service user's credentials, which may read every image.
    """

    def __init__(self, bus: Bus, images: Images) -> None:
        self._bus, self._images = bus, images

    def image(self, image: str) -> ImageData:
        """Start the download of an image. Its metadata is read first, so an unreadable image fails early."""
        record = self._images.show(image)
        with phases.timed(phases.IMAGE_DOWNLOAD):
            pieces = _time_download(self._images.download(image))
        return ImageData.of(record, pieces)

    def upload(self, image: str, data: ImageData) -> None:
        """Upload an image's data as the requesting user, if known. Does nothing if the image is already active.

        The formats are set first, because the image service accepts no data without them.
        """
        images = self._images.as_user(context.current())
        if images.show(image)["status"] != "active":
            images.update(image, {"disk_format": data.disk_format, "container_format": data.container_format})
            with phases.timed(phases.IMAGE_UPLOAD):
                images.upload(image, data.pieces)

    def describe(self, image: str) -> ImageDescription:
        """Return an image's formats and virtual size. Raises ImageNotFound, ImageNotActive or Unavailable."""
        record = self._images.show(image)
        if record.get("size") is None:
            raise ImageNotActive(image=image)
        size = record.get("virtual_size") or record["size"]
        return ImageDescription(str(record.get("disk_format")), str(record.get("container_format")), size)

    def locate(self, image: str) -> StoredImage | None:
        """Return where an image is stored, or None if the image service does not have it."""
        try:
            record = self._images.show(image)
        except ImageNotFound:
            return None
        shown = [*(row["url"] for row in record.get("locations") or ()), *filter(None, [record.get("direct_url")])]
        return StoredImage(
            record["status"],
            record.get("disk_format"),
            record.get("container_format"),
            tuple(shown if "locations" in record else [*shown, *self._images.list_locations(image)]),
            _split(record.get("stores")),
            _split(record.get("os_glance_importing_to_stores")),
            _split(record.get("os_glance_failed_import")),
        )

    def copy_to_store(self, image: str, store: str) -> None:
        """Start to copy an image to a store, unless Glance is busy with the image."""
        with suppress(ImageConflict):
            self._images.copy_to_store(image, store)

    def publish(self, image: str, location: str) -> bool:
        """Add a location of raw data to a new image, and wait until it is active. Returns False if Glance refuses."""
        self._images.update(image, {"disk_format": "raw", "container_format": "bare"})
        try:
            self._images.add_location(image, location)
        except (RemoteForbidden, RemoteInvalid) as error:
            LOG.warning("Glance has refused the location of image %s: %s", image, error.text)
            return False
        deadline = clock.monotonic() + _ACTIVATION_TIMEOUT_S
        while self._images.show(image)["status"] != "active":
            if clock.monotonic() >= deadline:
                raise ImageConflict(image=image, reason="the image service has not activated it")
            clock.sleep(_POLL_INTERVAL_S)
        return True

    def config_drive(self, guest: GuestSpec) -> Mapping[str, bytes]:
        """Fetch the files of a guest's config drive from a conductor, which has the server's data."""
        request = GetConfigDrive(guest.uuid, guest.admin_password, guest.addresses)
        return self._bus.call(calls.config_drive, request).files


def _split(names: str | None) -> tuple[str, ...]:
    return tuple(filter(None, (names or "").split(",")))


def _time_download(pieces: Iterator[bytes]) -> Iterator[bytes]:
    with phases.timed(phases.IMAGE_DOWNLOAD):
        yield from pieces
