"""Glance's image import with the method `glance-direct`: the client stages the data, and then has it imported.

The methods that make the service fetch a URL are refused: any member could use them to read from the networks of the
service's host.
"""

from __future__ import annotations

from typing import Any

from kilonova.core.errors import Conflict, Invalid
from kilonova.embedded.images.records import Op, Request, add_updated_at, load_target_image, reload_image
from kilonova.embedded.images.tables import IMAGES
from kilonova.embedded.images.uploads import STAGED
from kilonova.http.fields import Arr, Bool, Field, Obj, Str

METHOD = "glance-direct"


class MethodUnavailable(Invalid):
    code = "import_method_unavailable"
    message = (
        "The import method {name} is not available: the embedded image service has one store and downloads nothing. "
        f"Upload the data, or use {METHOD}. In Terraform, set web_download = false."
    )


class StoreUnknown(Conflict):
    code, message = "store_unknown", "Stores cannot be chosen: the embedded image service has only one."


class NotStaged(Conflict):
    code, message = "not_staged", "Image {id} is {status}; stage its data before the import."


def _import(req: Request) -> None:
    if req.body["method"]["name"] != METHOD:
        raise MethodUnavailable(name=req.body["method"]["name"])
    if req.body.get("stores"):
        raise StoreUnknown
    with req.api.database.write() as connection:
        row = reload_image(connection, req)
        if not IMAGES.update(connection, {"id": row["id"], "status": STAGED}, add_updated_at({"status": "active"})):
            raise NotStaged(id=row["id"], status=row["status"])


def _list_methods(req: Request) -> dict[str, Any]:
    return {"import-methods": {"description": "Import methods available.", "type": "array", "value": [METHOD]}}


_BODY = Obj(
    Field("method", Obj(Field("name", Str(1, 255), required=True), open=True), required=True),
    Field("stores", Arr(Str(1, 255), null=True)),
    *(Field(name, Bool(strict=True, null=True)) for name in ("all_stores", "all_stores_must_succeed")),
)
OPS = (
    Op("POST", "/v2/images/{id}/import", _import, target=load_target_image, policy="modify_image", body=_BODY, ok=202,
       errors=(409,)),
    Op("GET", "/v2/info/import", _list_methods),
)  # fmt: skip
