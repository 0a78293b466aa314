"""What a driver may ask for: images, by the image service's API, and config drives."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from kilonova.bus import calls
from kilonova.bus.bus import Bus
from kilonova.bus.calls import ConfigDriveOf
from kilonova.bus.guest import GuestSpec
from kilonova.clients.images import Images
from kilonova.core import context, phases
from kilonova.virt.driver import ImageData


class AgentSources:
    """`virt.driver.Sources` of one agent process. images: with the service's own user, who may read every image."""

    def __init__(self, bus: Bus, images: Images) -> None:
        self._bus, self._images = bus, images

    def image(self, image: str) -> ImageData:
        """Return the record is read first, so that an image that cannot be read is refused before any bytes come."""
        record = self._images.show(image)
        with phases.timed(phases.IMAGE_DOWNLOAD):
            pieces = _timed(self._images.download(image))
        return ImageData.of(record, pieces)

    def upload(self, image: str, data: ImageData) -> None:
        """Upload as the user who has ordered it, if known. The image service takes no bytes without their formats."""
        images = self._images.as_user(context.current())
        if images.show(image)["status"] != "active":
            images.update(image, {"disk_format": data.disk_format, "container_format": data.container_format})
            with phases.timed(phases.IMAGE_UPLOAD):
                images.upload(image, data.pieces)

    def config_drive(self, guest: GuestSpec) -> Mapping[str, bytes]:
        """Rendered by a conductor, which has the server's data."""
        asked = ConfigDriveOf(guest.uuid, guest.admin_password, guest.addresses)
        return self._bus.call(calls.config_drive, asked).files


def _timed(pieces: Iterator[bytes]) -> Iterator[bytes]:
    with phases.timed(phases.IMAGE_DOWNLOAD):
        yield from pieces
