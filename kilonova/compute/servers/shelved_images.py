"""Protects the image with a shelved server's root disk from deletion.

A property marks the protection as Kilonova's, so that an image stays which its owner has protected in order to keep it.
"""

from __future__ import annotations

import logging
from contextlib import suppress
from typing import Final

from kilonova.clients.images import ImageNotFound, Images
from kilonova.core.errors import Forbidden

LOG = logging.getLogger(__name__)

MARK: Final = "protected_while_shelved"
"""Its value is the image's id, because snapshots inherit the properties of their server's image."""


def protect(images: Images, image: str) -> None:
    """Protect an image, unless it is protected. A refusal is only logged. Raises ImageNotFound or Unavailable."""
    if not images.show(image).get("protected"):
        try:
            images.update(image, {"protected": True, MARK: image})
        except Forbidden as error:
            LOG.warning("The image %s of a shelved server cannot be protected: %s", image, error.text)


def unprotect(images: Images, image: str) -> None:
    """Undo `protect`, if the image still exists. Raises Forbidden, ImageConflict or Unavailable."""
    with suppress(ImageNotFound):
        if images.show(image).get(MARK) == image:
            images.update(image, {"protected": False}, remove=[MARK])


def delete(images: Images, image: str | None) -> None:
    """Unprotect and delete an image, if any. Raises Forbidden if its owner protects it, Conflict or Unavailable."""
    if image:
        unprotect(images, image)
        images.delete(image)
