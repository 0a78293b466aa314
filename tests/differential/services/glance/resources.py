"""Requests that the cases of images share."""

MISSING = "00000000-0000-4000-8000-000000000000"
LONG = "x" * 256
BARE = {"disk_format": "raw", "container_format": "bare"}
BYTES = {"Content-Type": "application/octet-stream"}
PATCH = {"Content-Type": "application/openstack-images-v2.1-json-patch"}
DATA = b"0123456789"


def create_image(client, data=None, **fields):
    """Return the path of a new image, which is active if it has data. The exchanges are not compared."""
    path = f"/images/{client.unrecorded.create('/images', BARE | fields)['id']}"
    if data is not None:
        client.unrecorded.ok("PUT", f"{path}/file", data, BYTES)
    return path


def patch(client, path, operation, pointer, *value):
    """Send a patch of one operation."""
    return client.patch(path, [{"op": operation, "path": pointer} | ({"value": value[0]} if value else {})], PATCH)
