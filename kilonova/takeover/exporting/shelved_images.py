"""Unprotects the images of shelved servers that are given to Nova, which could not delete them otherwise."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from kilonova.clients.images import Images
from kilonova.compute.servers import shelved_images
from kilonova.compute.servers.shelve import SHELVED_IMAGE
from kilonova.core.errors import Conflict, Forbidden, KilonovaError
from kilonova.takeover.problems import Report
from kilonova.takeover.rows import Row

ConnectImages = Callable[[], Images]
_WARNING: Final = "Nova cannot delete a shelved server's image until you run `openstack image set --unprotected {}`: {}"


def list_images(instance: Row) -> list[str]:
    """Return the image of a server's shelved root disk, if it has one. instance: its row in Kilonova's schema."""
    image = None if instance["deleted"] else instance["system_metadata"].get(SHELVED_IMAGE)
    return [image] if image else []


def unprotect(connect: ConnectImages | None, images: Sequence[str], report: Report) -> None:
    """Unprotect images, and warn of each failure. An outage of the image service must not bar the way back."""
    if connect is None:
        return
    client = None
    for number, image in enumerate(images):
        try:
            client = client or connect()
            shelved_images.unprotect(client, image)
        except (Conflict, Forbidden) as error:
            report.warnings.append(_WARNING.format(image, error.text))
        except KilonovaError as error:  # each further call would wait for the same timeout
            report.warnings += [_WARNING.format(other, error.text) for other in images[number:]]
            return
