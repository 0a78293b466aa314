"""Handlers of `/lab/clouds`, which manage temporary clouds in the same process, for example one per test."""

from __future__ import annotations

from typing import Any, Final

from kilonova.conf.all_in_one import DEFAULT_HOSTS, MAX_SEED
from kilonova.conf.clouds_yaml import build_client_entries
from kilonova.core import clock, lazy_imports
from kilonova.core.errors import Conflict
from kilonova.http.fields import AnyOf, Arr, Field, Int, Null, Obj, Raw, Str, wrap
from kilonova.http.operation import Op
from kilonova.lab.lab_context import LabRequest
from kilonova.lab.reset_and_snapshot_protocols import CloudManager, LabCloud

with lazy_imports.postpone():
    from kilonova.conf import cloud_file

_MAX_HOSTS: Final = 1000


class NotMainCloud(Conflict):
    code, message = "not_main_cloud", "This is a lab cloud. Only the main cloud creates, lists and deletes lab clouds."


def create(req: LabRequest) -> dict[str, Any]:
    options = (req.body or {}).get("cloud", {})
    hosts, file = options.get("hosts", DEFAULT_HOSTS), None
    if "cloud_file" in options:
        file = cloud_file.parse(**options["cloud_file"])
        hosts = file.count_hosts(options.get("hosts"), DEFAULT_HOSTS)
        if hosts > _MAX_HOSTS:
            raise file.fail(file.declared, f"a lab cloud has at most {_MAX_HOSTS} hosts", "hosts")
    return {"cloud": _to_view(_get_cloud_manager(req).create(hosts, options.get("seed"), file))}


def index(req: LabRequest) -> dict[str, Any]:
    return {"clouds": [_to_view(cloud) for cloud in _get_cloud_manager(req).list_all()]}


def show(req: LabRequest) -> dict[str, Any]:
    return {"cloud": _to_view(_get_cloud_manager(req).get(req.path["id"]))}


def delete(req: LabRequest) -> None:
    _get_cloud_manager(req).delete(req.path["id"])


def _get_cloud_manager(req: LabRequest) -> CloudManager:
    if req.api.controls.clouds is None:
        raise NotMainCloud
    return req.api.controls.clouds


def _to_view(cloud: LabCloud) -> dict[str, Any]:
    settings = cloud.settings
    authority = settings.certificate.authority if settings.certificate else None
    return {
        "id": cloud.id,
        "url": settings.base_url,
        "hosts": settings.hosts,
        "seed": settings.seed,
        "created_at": clock.iso_z(cloud.created_at),
        "credentials": build_client_entries(
            settings.base_url, settings.secrets, authority, settings.project, settings.region
        ),
    }


_OPTIONS: Final = (Field("hosts", Int(1, _MAX_HOSTS)), Field("seed", Int(0, MAX_SEED, null=True)))
_FILE: Final = Obj(Field("name", Str(1, 4096), required=True), Field("text", Str(), required=True))
_NEW: Final = AnyOf(Obj(Field("cloud", Obj(*_OPTIONS, Field("cloud_file", _FILE)))), Null)
_SHOWN: Final = Obj(
    *(Field(name, Str()) for name in ("id", "url", "created_at")),
    *_OPTIONS,
    Field("credentials", Raw({"type": "object", "description": "An entry for clouds.yaml by the name of each user"})),
)

OPS: Final = (
    Op("POST", "/clouds", create, body=_NEW, response=wrap("cloud", _SHOWN), ok=201,
       errors=(409, 503), summary="Create a lab cloud"),
    Op("GET", "/clouds", index, response=wrap("clouds", Arr(_SHOWN)), errors=(409,), summary="List the lab clouds"),
    Op("GET", "/clouds/{id}", show, response=wrap("cloud", _SHOWN), errors=(409,), summary="Show a lab cloud"),
    Op("DELETE", "/clouds/{id}", delete, ok=204, errors=(409,), summary="Delete a lab cloud with everything in it"),
)  # fmt: skip
