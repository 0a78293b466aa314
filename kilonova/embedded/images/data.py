"""API handlers for uploading and downloading image data (`/v2/images/{id}/file`)."""

from __future__ import annotations

from kilonova.core.errors import KilonovaError
from kilonova.embedded.images import quotas
from kilonova.embedded.images.records import Op, Request, image_of
from kilonova.embedded.images.uploads import Upload, fill
from kilonova.http.op import Answer

_BYTES = "application/octet-stream"


class NotBytes(KilonovaError):
    status, code, message = 415, "not_bytes", f"Image data must be sent as {_BYTES}."


def _upload(req: Request) -> None:
    if (req.header("Content-Type") or "").partition(";")[0].strip().lower() != _BYTES:
        raise NotBytes
    length = req.header("Content-Length")
    quota = quotas.quota_of(req)
    upload = Upload(req.api, quota, req.target["id"], req.stream, int(length) if length else None)
    fill(req.api, upload.begin(), upload, upload.expected)


def _download(req: Request) -> Answer:
    image = req.target
    if image["status"] != "active":
        return Answer(status=204)
    try:
        chunks = req.api.files.pieces(image["id"])
    except FileNotFoundError:
        image_of(req)  # raises ImageNotFound when the image was deleted since it was looked up
        raise
    headers = (("Content-Length", str(image["size"])), ("Content-MD5", image["checksum"]))
    return Answer(chunks, headers=headers, content_type=_BYTES)


_FILE = "/v2/images/{id}/file"
OPS = (
    Op("PUT", _FILE, _upload, target=image_of, policy="upload_image", ok=204, errors=(409, 410, 503), stream=True),
    Op("GET", _FILE, _download, target=image_of, policy="download_image", errors=(204,)),
)
