"""Provides drivers with image downloads and uploads through Glance, and with config drive contents."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from kilonova.bus import calls
from kilonova.bus.calls import GetConfigDrive
from kilonova.bus.guest import GuestSpec
from kilonova.bus.interface import Bus
from kilonova.clients.images import Images
from kilonova.core import context, phases
from kilonova.virt.driver import ImageData


class AgentSources:
    """The driver's access to image downloads, uploads and config drives (implements `virt.driver.Sources`).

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

    def config_drive(self, guest: GuestSpec) -> Mapping[str, bytes]:
        """Fetch the files of a guest's config drive from a conductor, which has the server's data."""
        request = GetConfigDrive(guest.uuid, guest.admin_password, guest.addresses)
        return self._bus.call(calls.config_drive, request).files


def _time_download(pieces: Iterator[bytes]) -> Iterator[bytes]:
    with phases.timed(phases.IMAGE_DOWNLOAD):
        yield from pieces
