"""Glance's image import with the method `glance-direct`: the client stages the data, and then has it imported.

The methods that make the service fetch a URL are refused: any member could use them to read from the networks of the
service's host.
"""

from __future__ import annotations

import logging
from typing import Any

from kilonova.core.errors import Conflict, Invalid
from kilonova.embedded.database_access import Row
from kilonova.embedded.images import inspection
from kilonova.embedded.images.records import STAGED, Op, Request, add_updated_at, load_target_image, reload_image
from kilonova.embedded.images.tables import IMAGES
from kilonova.embedded.images.uploads import has_formats
from kilonova.http.fields import Arr, Bool, Field, Obj, Str

LOG = logging.getLogger(__name__)

METHOD = "glance-direct"


class MethodUnavailable(Invalid):
    code = "import_method_unavailable"
    message = (
        "The import method {name} is not available: the embedded image service has one store and downloads nothing. "
        f"Upload the data, or use {METHOD}. In Terraform, set web_download = false."
    )


class StoreUnknown(Conflict):
    code, message = "store_unknown", "Stores cannot be chosen: the embedded image service has only one."


class StoresContradict(Invalid):
    code, message = "stores_contradict", "all_stores cannot be combined with a choice of stores."


class NotStaged(Conflict):
    code, message = "not_staged", "Image {id} is {status}; the import needs its formats, and staged data."


def _import(req: Request) -> None:
    if req.body["method"]["name"] != METHOD:
        raise MethodUnavailable(name=req.body["method"]["name"])
    stores = req.body.get("stores") or req.header("X-Image-Meta-Store")
    if stores:
        raise StoresContradict if req.body.get("all_stores") else StoreUnknown
    row = req.target
    if row["status"] != STAGED or not has_formats(row):
        raise NotStaged(id=row["id"], status=row["status"])
    changes = _inspect_staged(req, row)
    with req.api.database.write() as connection:
        if not IMAGES.update(connection, {"id": row["id"], "status": STAGED}, add_updated_at(changes)):
            raise NotStaged(id=row["id"], status=reload_image(connection, req)["status"])


def _inspect_staged(req: Request, row: Row) -> Row:
    """Return the changes that end an import. As in Glance, only the image's status shows that its data are refused."""
    try:
        return {"status": "active", "virtual_size": inspection.inspect_data(row, req.api.files.path(row["id"]))}
    except (inspection.FormatMismatch, inspection.UnsafeData, FileNotFoundError) as error:
        LOG.warning("The import of image %s has failed: %s", row["id"], error)
        return {"status": "queued"} | dict.fromkeys(("size", "checksum", "os_hash_algo", "os_hash_value"))


def _list_methods(req: Request) -> dict[str, Any]:
    return {"import-methods": {"description": "Import methods available.", "type": "array", "value": [METHOD]}}


_BODY = Obj(
    Field("method", Obj(Field("name", Str(1, 255), required=True), open=True), required=True),
    Field("stores", Arr(Str(1, 255), null=True)),
    *(Field(name, Bool(strict=True)) for name in ("all_stores", "all_stores_must_succeed")),
    open=True,
)
OPS = (
    Op("POST", "/v2/images/{id}/import", _import, target=load_target_image, policy="modify_image", body=_BODY, ok=202,
       errors=(409,)),
    Op("GET", "/v2/info/import", _list_methods),
)  # fmt: skip
