"""API handlers for uploading, staging and downloading image data, and for the deactivation that blocks downloads."""

from __future__ import annotations

from functools import partial

from kilonova.core.errors import Forbidden, KilonovaError
from kilonova.embedded.images import quotas
from kilonova.embedded.images.policy import is_admin
from kilonova.embedded.images.records import Op, Request, add_updated_at, load_target_image, reload_image
from kilonova.embedded.images.tables import IMAGES
from kilonova.embedded.images.uploads import STAGED, Upload, store_image_data
from kilonova.http.operation import Response

_OCTET_STREAM = "application/octet-stream"
_DEACTIVATED = "deactivated"
_USABLE = ("active", _DEACTIVATED)


class ContentTypeUnsupported(KilonovaError):
    status, code, message = 415, "not_bytes", f"Image data must be sent as {_OCTET_STREAM}."


class Deactivated(Forbidden):
    code, message = "image_deactivated", "The requested image has been deactivated. Image data download is forbidden."


class NotActive(Forbidden):
    code, message = "image_not_active", "Image {id} is {status}, so it can be neither deactivated nor reactivated."


def _upload(status: str, req: Request) -> None:
    if (req.header("Content-Type") or "").partition(";")[0].strip().lower() != _OCTET_STREAM:
        raise ContentTypeUnsupported
    length = req.header("Content-Length")
    quota = quotas.fetch_quota(req)
    upload = Upload(req.api, quota, req.target["id"], req.stream, int(length) if length else None)
    store_image_data(req.api, upload.begin(), upload, upload.expected, status)


def _download(req: Request) -> Response:
    image = req.target
    if image["status"] == _DEACTIVATED and not is_admin(req.ctx):
        raise Deactivated
    if image["status"] not in _USABLE:
        return Response(status=204)
    try:
        chunks = req.api.files.read_chunks(image["id"])
    except FileNotFoundError:
        load_target_image(req)  # raises ImageNotFound when the image was deleted since it was looked up
        raise
    headers = (("Content-Length", str(image["size"])), ("Content-MD5", image["checksum"]))
    return Response(chunks, headers=headers, content_type=_OCTET_STREAM)


def _set_status(status: str, req: Request) -> None:
    with req.api.database.write() as connection:
        row = reload_image(connection, req)
        if row["status"] not in _USABLE:
            raise NotActive(id=row["id"], status=row["status"])
        if row["status"] != status:
            IMAGES.update(connection, {"id": row["id"], "status": row["status"]}, add_updated_at({"status": status}))


_IMAGE = "/v2/images/{id}"
OPS = (
    *(
        Op("PUT", f"{_IMAGE}/{name}", partial(_upload, status), target=load_target_image, policy="upload_image", ok=204,
           errors=(409, 410, 503), stream=True)
        for name, status in (("file", "active"), ("stage", STAGED))
    ),
    Op("GET", f"{_IMAGE}/file", _download, target=load_target_image, policy="download_image", errors=(204,)),
    *(
        Op("POST", f"{_IMAGE}/actions/{name}", partial(_set_status, status), target=load_target_image, policy=name,
           ok=204)
        for name, status in (("deactivate", _DEACTIVATED), ("reactivate", "active"))
    ),
)  # fmt: skip
