"""The encryption settings of volume types.

They are only stored. There is no key manager, so `volume_types.check_usable` refuses volumes of such a type.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from kilonova.core import clock, ids
from kilonova.embedded.database_access import Row
from kilonova.embedded.resource.crud import commit, fetch
from kilonova.embedded.resource.definition import get_caller
from kilonova.embedded.volumes.api_conventions import NAME, TEXT, Op, Request
from kilonova.embedded.volumes.errors import EncryptionNotFound, InvalidInput
from kilonova.embedded.volumes.tables import types, volumes
from kilonova.embedded.volumes.volume_types import TYPE
from kilonova.http.fields import Enum, Field, Int, Obj, Type, wrap
from kilonova.sql.connection import Connection

_SETTINGS: dict[str, Type] = {
    "provider": replace(NAME, min=0),
    "control_location": Enum("front-end", "back-end"),
    "cipher": TEXT,
    "key_size": Int(0, 2**31 - 1, null=True),
}
_REQUIRED = ("provider", "control_location")


def _show(req: Request) -> Row:
    with req.api.database.read() as c:
        kind = fetch(c, get_caller(req), TYPE, req.path["id"])
    fixed = {"volume_type_id": kind["id"], "deleted": False, "deleted_at": None}
    return kind["encryption"] | fixed if kind["encryption"] else {}


def _show_setting(req: Request) -> Row:
    settings, key = _show(req), req.path["key"]
    if key not in settings:
        raise EncryptionNotFound(id=req.path["id"])
    return {key: settings[key]}


def _change(req: Request, compute: Callable[[Row | None], Row | None]) -> None:
    """Replace a type's encryption with the result of `compute`, which gets the current one.

    Raises InvalidInput if the type has volumes or a POST finds an encryption, or EncryptionNotFound.
    """

    def work(c: Connection) -> None:
        kind = fetch(c, get_caller(req), TYPE, req.path["id"], lock=True)
        if volumes.any(c, {"type_id": kind["id"]}):
            raise InvalidInput(f"The encryption of volume type {kind['id']} cannot change: volumes use the type.")
        if req.op.method == "POST" and kind["encryption"]:
            raise InvalidInput(f"Volume type encryption for type {kind['id']} already exists.")
        if req.op.method != "POST" and not kind["encryption"]:
            raise EncryptionNotFound(id=kind["id"])
        types.update(c, kind["id"], {"encryption": compute(kind["encryption"])})

    commit(get_caller(req), work)


def _create(req: Request) -> Row:
    generated = {"encryption_id": ids.new_uuid(), "created_at": clock.iso_micro(clock.utcnow()), "updated_at": None}
    _change(req, lambda _: dict.fromkeys(_SETTINGS) | req.body["encryption"] | generated)
    return {
        "encryption": req.body["encryption"] | {name: _show(req)[name] for name in ("volume_type_id", "encryption_id")}
    }


def _update(req: Request) -> Row:
    changes = req.body["encryption"] | {"updated_at": clock.iso_micro(clock.utcnow())}
    _change(req, lambda current: (current or {}) | changes)
    return {"encryption": req.body["encryption"]}


def _delete(req: Request) -> None:
    _change(req, lambda _: None)


def _build_body(required: tuple[str, ...]) -> Obj:
    return wrap("encryption", Obj(*(Field(name, kind, required=name in required) for name, kind in _SETTINGS.items())))


_PATH, _RULE = "/types/{id}/encryption", "volume_extension:volume_type_encryption"
_ONE = _PATH + "/{key}"  # a type has one encryption, so Cinder takes any key; clients send its id, or `provider`
OPS: tuple[Op, ...] = (
    Op("GET", _PATH, _show, policy=f"{_RULE}:get"),
    Op("GET", _ONE, _show_setting, policy=f"{_RULE}:get"),
    Op("POST", _PATH, _create, policy=f"{_RULE}:create", body=_build_body(_REQUIRED)),
    Op("PUT", _ONE, _update, policy=f"{_RULE}:update", body=_build_body(())),
    Op("DELETE", _ONE, _delete, policy=f"{_RULE}:delete", ok=202),
)
