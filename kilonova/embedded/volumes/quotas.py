"""Cinder's quota, quota class and limits APIs.

The limits of the quota class `default` apply to projects that have no limits of their own.

A limit for one volume type is named `gigabytes_<type name>` in the API. It is stored under the type's id, so that it
survives a renaming. Snapshots count towards the current type of their volume.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any

import sqlalchemy as sa

from kilonova.embedded.database_access import Row, transact
from kilonova.embedded.resource import lists
from kilonova.embedded.resource.project_limits import UNLIMITED, ProjectLimits
from kilonova.embedded.volumes.api_conventions import Op, Request, parse_query_flag
from kilonova.embedded.volumes.errors import InvalidInput, NotAllowed, OverLimit
from kilonova.embedded.volumes.policy import ADMINS
from kilonova.embedded.volumes.tables import SNAPSHOTS, USAGE, VOLUMES, quota_classes, quotas, types
from kilonova.http.fields import Converted, Field, Int, Map, Obj, Query, Raw, Str, Type, wrap
from kilonova.http.validate import BodyReader
from kilonova.sql.connection import Connection

# Cinder's names and defaults; nothing here counts against the backups and groups.
DEFAULTS: dict[str, int] = {
    "volumes": 10, "snapshots": 10, "gigabytes": 1000, "backups": 10, "backup_gigabytes": 1000,
    "per_volume_gigabytes": UNLIMITED, "groups": 10,
}  # fmt: skip
LIMITS = ProjectLimits(quotas, DEFAULTS, USAGE, quota_classes)
_PER_TYPE = ("volumes", "snapshots", "gigabytes")


def _select_usage(table: sa.Table) -> sa.Select[Any, int, Any]:
    """Build the query for the number and size of a project's volumes or snapshots, by volume type."""
    return (
        sa.select(VOLUMES.c.type_id, sa.func.count(), sa.func.sum(table.c.size))
        .select_from(table if table is VOLUMES else table.join(VOLUMES))
        .where(table.c.project_id == sa.bindparam("project", type_=sa.String))
        .group_by(VOLUMES.c.type_id)
    )


_USAGE_BY_TYPE = {"volumes": _select_usage(VOLUMES), "snapshots": _select_usage(SNAPSHOTS)}


def get_project_usage(c: Connection, project: str) -> dict[str, int]:
    """Return a project's usage for every quota resource, with sizes in GiB."""
    return dict.fromkeys(DEFAULTS, 0) | USAGE.get_usage(c, project)


def _count_type_usage(c: Connection, project: str) -> Counter[str]:
    """Return a project's usage of each volume type, under the stored names of the limits."""
    used = Counter[str]()
    for name, query in _USAGE_BY_TYPE.items():
        for type_id, number, size in c.execute(query, {"project": project}):
            used.update({f"{name}_{type_id}": number, f"gigabytes_{type_id}": int(size)})
    return used


def check(c: Connection, project: str, type_id: str, size: int, **asked: int) -> None:
    """Lock the project's quota and raise OverLimit if adding the requested amounts would exceed it.

    type_id: the volume type, which may have limits of its own.
    size: the volume size to check against `per_volume_gigabytes`. Raises Duplicate if a concurrent request created the
    project's quota row first.
    """
    limits, used = LIMITS.lock_limits(c, project), get_project_usage(c, project)
    for name, amount in {"per_volume_gigabytes": size, **asked}.items():
        if limits[name] != UNLIMITED and amount > 0 and used[name] + amount > limits[name]:
            option = "--" + name.replace("_", "-")
            raise OverLimit(
                limit=limits[name], name=name, used=used[name], asked=amount, option=option, project=project
            )
    _check_type(c, project, limits, type_id, asked)


def check_retype(c: Connection, volume: Row, type_id: str) -> None:
    """Lock the project's quota and raise OverLimit if a volume would exceed the limits of its new type."""
    project = volume["project_id"]
    _check_type(c, project, LIMITS.lock_limits(c, project), type_id, {"volumes": 1, "gigabytes": volume["size"]})


def _check_type(c: Connection, project: str, limits: Mapping[str, int], type_id: str, asked: Mapping[str, int]) -> None:
    limited = {name: key for name in asked if limits.get(key := f"{name}_{type_id}", UNLIMITED) != UNLIMITED}
    used = _count_type_usage(c, project) if limited else Counter()
    for name, key in limited.items():
        if used[key] + asked[name] > limits[key]:
            kind = (types.get(c, type_id) or {}).get("name")
            raise OverLimit(
                limit=limits[key], name=f"{name}_{kind}", used=used[key], asked=asked[name], project=project,
                option=f"--volume-type {kind} --{name}",
            )  # fmt: skip


def _list_names(c: Connection) -> dict[str, str]:
    """Map the API's name of each limit to its stored name."""
    per_type = {f"{name}_{kind['name']}": f"{name}_{kind['id']}" for kind in types.find(c) for name in _PER_TYPE}
    return {name: name for name in DEFAULTS} | dict(sorted(per_type.items()))


def _render(c: Connection, limits: Mapping[str, int]) -> Row:
    return {name: limits.get(key, UNLIMITED) for name, key in _list_names(c).items()}


def _show(req: Request) -> Row:
    project = _get_authorized_project(req)
    with req.api.database.read() as c:
        limits = _render(c, LIMITS.get_limits(c, project))
        if not parse_query_flag(req, "usage"):
            return {"quota_set": {"id": project, **limits}}
        used, keys = get_project_usage(c, project) | _count_type_usage(c, project), _list_names(c)
    usage = {name: {"limit": limit, "in_use": used.get(keys[name], 0), "reserved": 0} for name, limit in limits.items()}
    return {"quota_set": {"id": project, **usage}}


def _show_defaults(req: Request) -> Row:
    project = _get_authorized_project(req)
    with req.api.database.read() as c:
        return {"quota_set": {"id": project, **_render(c, LIMITS.get_class_limits(c))}}


def _get_authorized_project(req: Request) -> str:
    """Return the project id in the URL path. Raises NotAllowed if a non-admin asks for another project."""
    project: str = req.path["project"]
    if project != req.ctx.project_id and not req.allowed(ADMINS):
        raise NotAllowed(action=_SHOW)
    return project


def _parse_limits(c: Connection, body: Row, kind: Type, ignored: Sequence[str] = ()) -> Row:
    """Return the limits of a request under their stored names. Raises InvalidInput for an unknown limit."""
    names = _list_names(c)
    if unknown := sorted(body.keys() - names.keys() - set(ignored)):
        raise InvalidInput(f"Bad key(s) in quota set: {', '.join(unknown)}.")
    reader = BodyReader(Map("", kind), None)
    return {names[name]: limit for name, limit in reader.read({n: body[n] for n in body.keys() & names.keys()}).items()}


def _update(req: Request) -> Row:
    def work(c: Connection) -> Row:
        limits = _parse_limits(c, req.body["quota_set"], _LIMIT, ("tenant_id", "id"))
        _check_usage(c, req.path["project"], limits)
        return _render(c, LIMITS.change(c, req.path["project"], limits))

    return {"quota_set": transact(req.api.database, work)}


def _check_usage(c: Connection, project: str, limits: Mapping[str, int]) -> None:
    """Raise InvalidInput for a limit below the usage. Cinder checks only the limits that a project already has."""
    own = (quotas.get(c, project) or {}).get("limits", {})
    used = get_project_usage(c, project) | _count_type_usage(c, project)
    for name, key in _list_names(c).items():
        if key in own and UNLIMITED < limits.get(key, UNLIMITED) < used.get(key, 0):
            raise InvalidInput(f"The quota {name} cannot be {limits[key]}, because the project uses {used[key]}.")


def _reset(req: Request) -> None:
    with req.api.database.write() as c:
        quotas.delete(c, req.path["project"])


def _show_class(req: Request) -> Row:
    name = req.path["name"]
    with req.api.database.read() as c:
        return {"quota_class_set": {"id": name, **_render(c, LIMITS.get_class_limits(c, name))}}


def _update_class(req: Request) -> Row:
    def work(c: Connection) -> Row:
        updates = _parse_limits(c, req.body["quota_class_set"], _CLASS_LIMIT)
        return _render(c, LIMITS.change_class(c, req.path["name"], updates))

    return {"quota_class_set": transact(req.api.database, work)}


def _show_limits(req: Request) -> Row:
    project = req.ctx.project_id or ""
    if req.flag("of_others") and req.allowed(ADMINS):
        project = lists.get_query_value(req, "project_id", lists.get_query_value(req, "tenant_id", project))
    with req.api.database.read() as c:
        limits, used = LIMITS.get_limits(c, project), get_project_usage(c, project)
    return {
        "limits": {
            "rate": [],
            "absolute": {
                "maxTotalVolumes": limits["volumes"],
                "totalVolumesUsed": used["volumes"],
                "maxTotalSnapshots": limits["snapshots"],
                "totalSnapshotsUsed": used["snapshots"],
                "maxTotalVolumeGigabytes": limits["gigabytes"],
                "totalGigabytesUsed": used["gigabytes"],
                "maxTotalBackups": limits["backups"],
                "totalBackupsUsed": 0,
                "maxTotalBackupGigabytes": limits["backup_gigabytes"],
                "totalBackupGigabytesUsed": 0,
            },
        }
    }


_LIMIT = Int(UNLIMITED, 2**31 - 1, strict=True)
_CLASS_LIMIT = Converted(Raw(Int(UNLIMITED, 2**31 - 1).schema(None) | {"pattern": "^[0-9]+$"}), int)
# Both are open for the limits of types.
_SET = Obj(*(Field(name, _LIMIT) for name in DEFAULTS), Field("tenant_id", Str()), Field("id", Str()), open=True, min=1)
_CLASS_SET = Obj(*(Field(name, _CLASS_LIMIT) for name in DEFAULTS), open=True)
_ONE, _SHOW = "/os-quota-sets/{project}", "volume_extension:quotas:show"
_CLASS, _CLASS_RULE = "/os-quota-class-sets/{name}", "volume_extension:quota_classes:"
OPS: tuple[Op, ...] = (
    Op("GET", "/limits", _show_limits, query=Query(open=True), flags={"of_others": "3.39"}),
    Op("GET", _ONE, _show, policy=_SHOW, query=Query(open=True)),
    Op("GET", f"{_ONE}/defaults", _show_defaults, policy=_SHOW),
    Op("PUT", _ONE, _update, policy="volume_extension:quotas:update", body=wrap("quota_set", _SET)),
    Op("DELETE", _ONE, _reset, policy="volume_extension:quotas:delete"),
    Op("GET", _CLASS, _show_class, policy=_CLASS_RULE + "get"),
    Op("PUT", _CLASS, _update_class, policy=_CLASS_RULE + "update", body=wrap("quota_class_set", _CLASS_SET)),
)
