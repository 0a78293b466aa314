"""API handlers for uploading, staging and downloading image data, and for the deactivation that blocks downloads."""

from __future__ import annotations

import re
from functools import partial

from kilonova.core.errors import Forbidden, Invalid, KilonovaError
from kilonova.embedded.images import quotas
from kilonova.embedded.images.policy import is_admin
from kilonova.embedded.images.records import STAGED, Op, Request, add_updated_at, load_target_image, reload_image
from kilonova.embedded.images.tables import IMAGES
from kilonova.embedded.images.uploads import Upload, store_image_data
from kilonova.http.fields import Param, Query
from kilonova.http.operation import Response

_OCTET_STREAM = "application/octet-stream"
_DEACTIVATED = "deactivated"
_USABLE = ("active", _DEACTIVATED)


class ContentTypeUnsupported(KilonovaError):
    status, code, message = 415, "not_bytes", f"Image data must be sent as {_OCTET_STREAM}."


class StoreNotFound(Invalid):
    code, message = "store_not_found", "There is no store {name}: the embedded image service has only one."


class SizeInvalid(Invalid):
    code, message = "size_invalid", "X-OpenStack-Image-Size is {value!r}, which is not the number of bytes sent."


class SeveralRanges(Invalid):
    code, message = "several_ranges", "A download may ask for one range of bytes only."


class RangeUnsatisfiable(KilonovaError):
    status, code, message = 416, "range_unsatisfiable", "The header Range names none of the image's {size} bytes."


class Deactivated(Forbidden):
    code, message = "image_deactivated", "The requested image has been deactivated. Image data download is forbidden."


class NotActive(Forbidden):
    code, message = "image_not_active", "Image {id} is {status}, so it can be neither deactivated nor reactivated."


def _upload(status: str, req: Request) -> None:
    if (req.header("Content-Type") or "").partition(";")[0].strip().lower() != _OCTET_STREAM:
        raise ContentTypeUnsupported
    if store := req.header("X-Image-Meta-Store"):
        raise StoreNotFound(name=store)
    length, declared = req.header("Content-Length"), req.header("X-OpenStack-Image-Size")
    if declared is not None and not re.fullmatch(r"[0-9]{1,18}", declared):
        raise SizeInvalid(value=declared)
    quota = quotas.fetch_quota(req)
    upload = Upload(req.api, quota, req.target["id"], req.stream, int(length) if length else None)
    if length and declared and int(declared) not in (0, int(length)):
        raise SizeInvalid(value=declared)
    store_image_data(req.api, upload.begin(status), upload, int(declared or 0) or upload.expected, status)


def _parse_range(req: Request, size: int) -> range | None:
    """Return the bytes that the request's Range header asks for. Raises SeveralRanges or RangeUnsatisfiable."""
    if (text := req.header("Range")) is None:
        return None
    if "," in text:
        raise SeveralRanges
    match = re.fullmatch(r"bytes *= *([0-9]{0,18}) *- *([0-9]{0,18})", text, re.IGNORECASE)
    first, last = match.groups() if match else ("", "")
    wanted = range(size)[int(first) : int(last) + 1 if last else None] if first else range(size)[-int(last or 0) :]
    if not wanted or not (first or last):
        raise RangeUnsatisfiable(size=size)
    return wanted


def _download(req: Request) -> Response:
    image = req.target
    if image["status"] == _DEACTIVATED and not is_admin(req.ctx):
        raise Deactivated
    if image["status"] not in _USABLE:
        return Response(status=204)
    if store := req.query.get("prefer"):
        raise StoreNotFound(name=store)
    part = _parse_range(req, image["size"])
    sent = range(image["size"]) if part is None else part
    try:
        chunks = req.api.files.read_chunks(image["id"], sent)
    except FileNotFoundError:
        load_target_image(req)  # raises ImageNotFound when the image was deleted since it was looked up
        raise
    headers = [("Content-Length", str(len(sent))), ("Content-MD5", image["checksum"])]
    headers += [("Content-Range", f"bytes {part[0]}-{part[-1]}/{image['size']}")] if part else []
    return Response(chunks, 206 if part else 200, tuple(headers), _OCTET_STREAM)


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
    Op("GET", f"{_IMAGE}/file", _download, target=load_target_image, policy="download_image", or_ok=(206,),
       errors=(204, 206, 416), query=Query((Param("prefer"),))),
    *(
        Op("POST", f"{_IMAGE}/actions/{name}", partial(_set_status, status), target=load_target_image, policy=name,
           ok=204)
        for name, status in (("deactivate", _DEACTIVATED), ("reactivate", "active"))
    ),
)  # fmt: skip
