"""The comparison of the embedded image service with Glance."""

from tests.differential.services.definition import Service
from tests.differential.services.glance.known_differences import KNOWN
from tests.differential.services.glance.resources import patch

_OF_STORES = ("stores", "os_glance_importing_to_stores", "os_glance_failed_import", "os_glance_import_task")


def _adjust(body):
    """Remove what Glance adds to an image in a deployment with named stores, and during an import."""
    if not isinstance(body, dict):
        return body
    images = {"images": [_adjust(image) for image in body["images"]]} if "images" in body else {}
    return {name: value for name, value in body.items() if name not in _OF_STORES} | images


def _delete(admin, path):
    patch(admin, path, "replace", "/protected", False)
    return admin.delete(path)


SERVICE = Service("glance", "image", known=KNOWN, headers=("location", "content-range"), adjust=_adjust, delete=_delete)
