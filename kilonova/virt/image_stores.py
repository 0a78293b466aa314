"""The callbacks for drivers that download no images, such as those that share storage with the image service.

The agent's `Sources` offer them too.
"""

from __future__ import annotations

from typing import Protocol, runtime_checkable

from kilonova.core.data_classes import dataclass


@dataclass(frozen=True, slots=True)
class StoredImage:
    """An image's status, formats and places in the image service.

    locations: the URLs of its data, as far as the image service reveals them.
    stores, importing_to, failed_imports: the names of the stores that have its data, are getting it, or failed to.
    """

    status: str
    disk_format: str | None
    container_format: str | None
    locations: tuple[str, ...]
    stores: tuple[str, ...]
    importing_to: tuple[str, ...]
    failed_imports: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class ImageDescription:
    """An image's formats, and the bytes of its disk as far as the image service knows them."""

    disk_format: str
    container_format: str
    virtual_size: int


@runtime_checkable
class ImageDescriptions(Protocol):
    """Access to what the image service knows about an image's data."""

    def describe(self, image: str) -> ImageDescription:
        """Describe an image. Raises ImageNotFound, ImageNotActive or Unavailable."""
        ...


@runtime_checkable
class ImageStores(Protocol):
    """Access to images by the location of their data. All methods raise Unavailable."""

    def locate(self, image: str) -> StoredImage | None:
        """Return where an image is stored, or None if the image service does not have it."""
        ...

    def copy_to_store(self, image: str, store: str) -> None:
        """Have the image service start to copy an image to a store, unless it is busy with the image.

        Raises Forbidden or Invalid if it refuses.
        """
        ...

    def publish(self, image: str, location: str) -> bool:
        """Make raw data in a store the data of a new image, and wait until the image is active.

        Returns False if the image service refuses the location. Raises ImageNotFound or ImageConflict.
        """
        ...
