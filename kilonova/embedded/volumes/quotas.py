"""Cinder's quota, quota class and limits APIs.

The limits of the quota class `default` apply to projects that have no limits of their own.
"""

from __future__ import annotations

from kilonova.embedded.database_access import Row, transact
from kilonova.embedded.resource import lists
from kilonova.embedded.resource.project_limits import UNLIMITED, ProjectLimits
from kilonova.embedded.volumes.api_conventions import Op, Request
from kilonova.embedded.volumes.errors import NotAllowed, OverLimit
from kilonova.embedded.volumes.policy import ADMINS
from kilonova.embedded.volumes.tables import USAGE, quota_classes, quotas
from kilonova.http.fields import Bool, Field, Int, Obj, Query, Str, wrap
from kilonova.sql.connection import Connection

# Cinder's names and defaults; nothing here counts against the backups and groups.
DEFAULTS: dict[str, int] = {
    "volumes": 10, "snapshots": 10, "gigabytes": 1000, "backups": 10, "backup_gigabytes": 1000,
    "per_volume_gigabytes": UNLIMITED, "groups": 10,
}  # fmt: skip
LIMITS = ProjectLimits(quotas, DEFAULTS, USAGE, quota_classes)


def get_project_usage(c: Connection, project: str) -> dict[str, int]:
    """Return a project's usage for every quota resource, with sizes in GiB."""
    return dict.fromkeys(DEFAULTS, 0) | USAGE.get_usage(c, project)


def check(c: Connection, project: str, size: int, **asked: int) -> None:
    """Lock the project's quota and raise OverLimit if adding the requested amounts would exceed it.

    size: the volume size to check against `per_volume_gigabytes`. Raises Duplicate if a concurrent request created the
    project's quota row first.
    """
    limits, used = LIMITS.lock_limits(c, project), get_project_usage(c, project)
    for name, amount in {"per_volume_gigabytes": size, **asked}.items():
        if limits[name] != UNLIMITED and amount > 0 and used[name] + amount > limits[name]:
            option = name.replace("_", "-")
            raise OverLimit(
                limit=limits[name], name=name, used=used[name], asked=amount, option=option, project=project
            )


def _show(req: Request) -> Row:
    project = _get_authorized_project(req)
    with req.api.database.read() as c:
        limits = LIMITS.get_limits(c, project)
        if lists.get_query_value(req, "usage").lower() != "true":
            return {"quota_set": {"id": project, **limits}}
        used = get_project_usage(c, project)
    usage = {name: {"limit": limit, "in_use": used[name], "reserved": 0} for name, limit in limits.items()}
    return {"quota_set": {"id": project, **usage}}


def _show_defaults(req: Request) -> Row:
    project = _get_authorized_project(req)
    with req.api.database.read() as c:
        return {"quota_set": {"id": project, **LIMITS.get_class_limits(c)}}


def _get_authorized_project(req: Request) -> str:
    """Return the project id in the URL path. Raises NotAllowed if a non-admin asks for another project."""
    project: str = req.path["project"]
    if project != req.ctx.project_id and not req.allowed(ADMINS):
        raise NotAllowed(action=_SHOW)
    return project


def _parse_limits(req: Request, key: str) -> Row:
    return {name: value for name, value in req.body[key].items() if name in DEFAULTS}


def _update(req: Request) -> Row:
    updates = _parse_limits(req, "quota_set")
    return {"quota_set": transact(req.api.database, lambda c: LIMITS.change(c, req.path["project"], updates))}


def _reset(req: Request) -> None:
    with req.api.database.write() as c:
        quotas.delete(c, req.path["project"])


def _show_class(req: Request) -> Row:
    name = req.path["name"]
    with req.api.database.read() as c:
        return {"quota_class_set": {"id": name, **LIMITS.get_class_limits(c, name)}}


def _update_class(req: Request) -> Row:
    updates = _parse_limits(req, "quota_class_set")
    changed = transact(req.api.database, lambda c: LIMITS.change_class(c, req.path["name"], updates))
    return {"quota_class_set": changed}


def _show_limits(req: Request) -> Row:
    project = req.ctx.project_id or ""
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


_LIMIT = Int(UNLIMITED, 2**31 - 1)
_NUMBERS = tuple(Field(name, _LIMIT) for name in DEFAULTS)
_SET = Obj(*_NUMBERS, Field("tenant_id", Str()), Field("force", Bool()))
_CLASS_SET = Obj(*_NUMBERS, Field("class_name", Str()))
_ONE, _SHOW = "/os-quota-sets/{project}", "volume_extension:quotas:show"
_CLASS, _CLASS_RULE = "/os-quota-class-sets/{name}", "volume_extension:quota_classes:"
OPS: tuple[Op, ...] = (
    Op("GET", "/limits", _show_limits),
    Op("GET", _ONE, _show, policy=_SHOW, query=Query(open=True)),
    Op("GET", f"{_ONE}/defaults", _show_defaults, policy=_SHOW),
    Op("PUT", _ONE, _update, policy="volume_extension:quotas:update", body=wrap("quota_set", _SET)),
    Op("DELETE", _ONE, _reset, policy="volume_extension:quotas:delete"),
    Op("GET", _CLASS, _show_class, policy=_CLASS_RULE + "get"),
    Op("PUT", _CLASS, _update_class, policy=_CLASS_RULE + "update", body=wrap("quota_class_set", _CLASS_SET)),
)
