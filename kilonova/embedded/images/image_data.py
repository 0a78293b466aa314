"""API handlers for uploading and downloading image data (`/v2/images/{id}/file`)."""

from __future__ import annotations

from kilonova.core.errors import KilonovaError
from kilonova.embedded.images import quotas
from kilonova.embedded.images.records import Op, Request, load_target_image
from kilonova.embedded.images.uploads import Upload, store_image_data
from kilonova.http.operation import Response

_OCTET_STREAM = "application/octet-stream"


class ContentTypeUnsupported(KilonovaError):
    status, code, message = 415, "not_bytes", f"Image data must be sent as {_OCTET_STREAM}."


def _upload(req: Request) -> None:
    if (req.header("Content-Type") or "").partition(";")[0].strip().lower() != _OCTET_STREAM:
        raise ContentTypeUnsupported
    length = req.header("Content-Length")
    quota = quotas.fetch_quota(req)
    upload = Upload(req.api, quota, req.target["id"], req.stream, int(length) if length else None)
    store_image_data(req.api, upload.begin(), upload, upload.expected)


def _download(req: Request) -> Response:
    image = req.target
    if image["status"] != "active":
        return Response(status=204)
    try:
        chunks = req.api.files.read_chunks(image["id"])
    except FileNotFoundError:
        load_target_image(req)  # raises ImageNotFound when the image was deleted since it was looked up
        raise
    headers = (("Content-Length", str(image["size"])), ("Content-MD5", image["checksum"]))
    return Response(chunks, headers=headers, content_type=_OCTET_STREAM)


_FILE = "/v2/images/{id}/file"
OPS = (
    Op(
        "PUT",
        _FILE,
        _upload,
        target=load_target_image,
        policy="upload_image",
        ok=204,
        errors=(409, 410, 503),
        stream=True,
    ),
    Op("GET", _FILE, _download, target=load_target_image, policy="download_image", errors=(204,)),
)
