"""The WSGI application of the volume service. Every path is served with and without a project id."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any

from kilonova.clients.images import Images as ImageService
from kilonova.core import clock
from kilonova.embedded import error_formats
from kilonova.embedded.database_access import Row, open_tables
from kilonova.embedded.external_events import AppWithEvents, Outbox
from kilonova.embedded.resource.unimplemented import UnimplementedApi, build_empty_list_ops, build_reject_handler
from kilonova.embedded.volumes import (
    actions,
    attachments,
    create,
    legacy_attachments,
    pool_migration,
    quotas,
    reimage,
    server_events,
    snapshots,
    type_access,
    type_encryption,
    upload_to_image,
    volume_types,
    volumes,
)
from kilonova.embedded.volumes.api_conventions import Compute, Images, Op, Request, VolumeContext, check_visible
from kilonova.embedded.volumes.backend import SimulatedBackend
from kilonova.embedded.volumes.background_jobs import JobRunner
from kilonova.embedded.volumes.errors import InvalidInput, NotServed
from kilonova.embedded.volumes.policy import POLICY
from kilonova.embedded.volumes.tables import METADATA
from kilonova.embedded.volumes.volumes import HOST, ZONE
from kilonova.http.app import App, HttpService
from kilonova.http.fields import Query
from kilonova.http.versions import Versions, format_version
from kilonova.sql.engine import Database

if TYPE_CHECKING:
    from kilonova.embedded.volumes.file_backend import FileBackend

# The microversions that affect the implemented part of the API.
VERSIONS = Versions(
    "volume",
    {
        "3.0": "The first version.",
        "3.1": "An image of a volume gets a visibility and can be protected.",
        "3.2": "The filter bootable takes only booleans.",
        "3.12": "The summary of volumes.",
        "3.13": "Volumes show group_id.",
        "3.14": "Snapshots show group_snapshot_id.",
        "3.15": "The metadata of volumes have entity tags.",
        "3.16": "A migration takes the member cluster, which must be null.",
        "3.21": "Volumes show provider_id to administrators.",
        "3.22": "Snapshots are filtered by metadata.",
        "3.23": "Administrators delete volumes with force.",
        "3.27": "Attachments.",
        "3.28": "Pools are filtered by name.",
        "3.30": "Snapshots are sorted by name.",
        "3.31": "A filter that the user may not use is refused.",
        "3.36": "The summary has the volumes' metadata.",
        "3.39": "Administrators see the limits of other projects.",
        "3.41": "Snapshots show user_id.",
        "3.42": "Volumes that are in use can be extended.",
        "3.44": "Attachments are completed.",
        "3.45": "with_count adds the number of all matches to a list.",
        "3.46": "A volume is created from the image of a volume-backed server.",
        "3.48": "Volumes show shared_targets and service_uuid.",
        "3.52": "Volume types are filtered by extra specs.",
        "3.53": "Unknown members of a new volume are refused, and so is an empty update.",
        "3.54": "An attachment is made with a mode.",
        "3.61": "Volumes show cluster_name to administrators.",
        "3.63": "Volumes show volume_type_id.",
        "3.65": "Volumes and snapshots show consumes_quota.",
        "3.66": "Snapshots of volumes that are in use need no force.",
        "3.68": "Volumes can get another image.",
    },
)

EXTENSIONS: dict[str, str] = {
    "os-availability-zone": "AvailabilityZones",
    "os-extended-snapshot-attributes": "ExtendedSnapshotAttributes",
    "os-quota-sets": "Quotas",
    "os-services": "Services",
    "os-types-extra-specs": "TypesExtraSpecs",
    "os-types-manage": "TypesManage",
    "os-used-limits": "UsedLimits",
    "os-vol-host-attr": "VolumeHostAttribute",
    "os-vol-image-meta": "VolumeImageMetadata",
    "os-vol-mig-status-attr": "VolumeMigStatusAttribute",
    "os-vol-tenant-attr": "VolumeTenantAttribute",
    "os-volume-actions": "VolumeActions",
    "os-volume-type-access": "VolumeTypeAccess",
}

_NO_GROUPS, _NO_QOS = "volumes are not grouped", "the simulated backend has no speed to limit"
_NO_TRANSFERS, _DETAIL = "volumes stay in their project", ("/detail",)
NOT_SERVED: tuple[UnimplementedApi, ...] = (
    UnimplementedApi("/v3/backups", "there is no backup store", "backups", _DETAIL, "backup:get_all"),
    UnimplementedApi("/v3/os-hosts", "one simulated backend is not a choice of hosts"),
    UnimplementedApi("/v3/groups", _NO_GROUPS, "groups", _DETAIL, "group:get_all"),
    UnimplementedApi("/v3/group_types", _NO_GROUPS, "group_types"),
    UnimplementedApi("/v3/group_snapshots", _NO_GROUPS, "group_snapshots", _DETAIL, "group:get_all_group_snapshots"),
    UnimplementedApi("/v3/consistencygroups", _NO_GROUPS, "consistencygroups", _DETAIL, "group:get_all"),
    UnimplementedApi("/v3/cgsnapshots", _NO_GROUPS, "cgsnapshots", _DETAIL, "group:get_all_group_snapshots"),
    UnimplementedApi("/v3/qos-specs", _NO_QOS, "qos_specs", policy="volume_extension:qos_specs_manage:get_all"),
    UnimplementedApi("/v3/os-volume-transfer", _NO_TRANSFERS, "transfers", _DETAIL, "volume:get_all_transfers"),
    UnimplementedApi("/v3/volume-transfers", _NO_TRANSFERS),
    UnimplementedApi("/v3/capabilities", "the simulated backend has none to list"),
    UnimplementedApi("/v3/messages", "failures are answered at once, or logged", "messages", policy="message:get_all"),
    UnimplementedApi("/v3/resource_filters", "lists are filtered by the columns shown"),
    UnimplementedApi("/v3/default-types", "there is one default type"),
    UnimplementedApi("/v3/os-volume-manage", "there are no volumes outside the service"),
)
"""Unimplemented parts of Cinder's API. Some list requests return an empty list; all others return 501."""

NOT_SERVED_ACTIONS: tuple[UnimplementedApi, ...] = (
    UnimplementedApi("os-unmanage", "there are no volumes outside the service"),
    UnimplementedApi("os-extend_volume_completion", "volumes are extended at once"),
    UnimplementedApi("revert", "make a new volume from the snapshot"),
)
"""Unimplemented Cinder volume actions, which return 501."""


# -- documents -----------------------------------------------------------------------------------------------------


_MEDIA = "application/vnd.openstack.volume+json;version=3"


def _build_version(req: Request) -> Row:
    links = [
        {"rel": "self", "href": f"{req.base_url}/v3/"},
        {"rel": "describedby", "type": "text/html", "href": "https://docs.openstack.org/"},
    ]
    return {
        "id": "v3.0",
        "status": "CURRENT",
        "version": format_version(VERSIONS.maximum),
        "min_version": format_version(VERSIONS.minimum),
        "updated": "2026-01-01T00:00:00Z",
        "links": links,
        "media-types": [{"base": "application/json", "type": _MEDIA}],
    }


def _list_versions(req: Request) -> Row:
    return {"versions": [_build_version(req)]}


def _list_zones(req: Request) -> Row:
    return {
        "availabilityZoneInfo": [
            {"zoneName": zone, "zoneState": {"available": True}} for zone in volumes.list_zones(req)
        ]
    }


def _list_services(req: Request) -> Row:
    now = clock.iso_micro(clock.utcnow())
    known = (("cinder-scheduler", "kilonova"), ("cinder-volume", HOST.partition("#")[0]))
    rows = [
        {
            "binary": binary,
            "host": host,
            "zone": ZONE,
            "status": "enabled",
            "state": "up",
            "updated_at": now,
            "disabled_reason": None,
        }
        for binary, host in known
    ]
    for name in req.query.keys() & {"binary", "host"}:  # a host also stands for its backends
        rows = [row for row in rows if req.query[name][-1] in (row[name], str(row[name]).partition("@")[0])]
    return {"services": rows}


def _list_extensions(req: Request) -> Row:
    return {
        "extensions": [
            {"alias": alias, "name": name, "description": name, "links": [], "updated": "2015-01-01T00:00:00+00:00"}
            for alias, name in EXTENSIONS.items()
        ]
    }


_DOCUMENTS: tuple[Op, ...] = (
    Op("GET", "/v3/os-availability-zone", _list_zones),
    Op("GET", "/v3/os-services", _list_services, policy="volume_extension:services:index", query=Query(open=True)),
    Op("GET", "/v3/extensions", _list_extensions),
    *build_empty_list_ops(NOT_SERVED),
)  # fmt: skip


# -- the application -----------------------------------------------------------------------------------------------


def _hide_foreign(op: Op) -> Op:
    """Make an operation answer 404, and not 403, to a caller who may neither perform it nor see its resource."""
    resources = (volumes.VOLUME, snapshots.SNAPSHOT, attachments.ATTACHMENT)
    resource = next((resource for resource in resources if op.path.startswith(f"/{resource.plural}/{{id}}")), None)
    if resource is None or (rule := op.policy) is None:
        return op
    return replace(op, target=lambda req: None if req.allowed(rule) else check_visible(req, resource))


def _check_url_project(op: Op, req: Request) -> Any:
    """Raise InvalidInput unless the project id in the URL is the token's, regardless of the caller's roles.

    Returns the target of the operation `op`, if it has one.
    """
    if req.path["_project"] != (req.ctx.project_id or ""):
        raise InvalidInput("Malformed request url: the project in the URL is not the token's.")
    return op.target(req) if op.target else None


def _add_project_paths(ops: Iterable[Op]) -> tuple[Op, ...]:
    """Return the operations plus a copy of each with a project id in its URL path."""
    rows = tuple(ops)
    inside = (
        replace(op, path="/v3/{_project}" + op.path.removeprefix("/v3"), target=partial(_check_url_project, op))
        for op in rows
    )
    return (*rows, *inside)


_API_MODULES = (
    volumes,
    create,
    actions,
    legacy_attachments,
    reimage,
    upload_to_image,
    attachments,
    pool_migration,
    snapshots,
    volume_types,
    type_access,
    type_encryption,
    quotas,
)
OPS: tuple[Op, ...] = (
    *(Op("GET", path, _list_versions, ok=300, auth=False) for path in ("", "/")),
    *(Op("GET", path, _list_versions, auth=False) for path in ("/v3", "/v3/")),
    *_add_project_paths(replace(_hide_foreign(op), path="/v3" + op.path) for part in _API_MODULES for op in part.OPS),
    *_add_project_paths(_DOCUMENTS),
)
_LISTED = {op.path for op in _DOCUMENTS}
REFUSED: tuple[Op, ...] = _add_project_paths((
    *(
        Op("POST", "/v3/volumes/{id}/action", build_reject_handler(row, NotServed),
           action=row.path) for row in NOT_SERVED_ACTIONS
    ),
    *(Op(method, row.path + rest, build_reject_handler(row, NotServed))
      for row in NOT_SERVED for method in ("GET", "POST", "PUT", "DELETE") for rest in ("", "/{_a}", "/{_a}/{_b}")
      if method != "GET" or row.path + rest not in _LISTED),
))  # fmt: skip
"""The operations that return 501 Not Implemented."""


def _reject_swap(_server: str, _old: str, _new: str) -> None:
    raise InvalidInput("There is no compute service that could copy the data.")


def make_app(
    database: Database,
    *,
    images: Images,
    compute: Compute | None = None,
    auth_uri: str = "",
    files: FileBackend | None = None,
    image_service: ImageService | None = None,
    multiattach_type: bool = True,
) -> AppWithEvents:
    """Set up the volume service's tables, default types and quota usage, and return its WSGI application.

    images: looks up an image as the caller.
    compute: receives events once the application is started; None if no servers can use the volumes.
    files: the backend that stores volume data; None for simulated volumes without data.
    image_service: finds images by name, and gets the images of volumes.
    multiattach_type: a new service has the volume type `multiattach`.
    """
    open_tables(database, METADATA, "volumes")
    quotas.LIMITS.correct_usage(database)
    volume_types.bootstrap(database, multiattach=multiattach_type)
    backend = files or SimulatedBackend()
    pool_migration.abort_interrupted(database, backend)
    on_sent = partial(server_events.mark_delivered, database)
    outbox = Outbox(compute, on_sent) if compute is not None else None
    emit = on_sent if outbox is None else outbox.put
    app = App(
        HttpService(
            name="volume",
            ops=(*OPS, *REFUSED),
            api=VolumeContext(
                database,
                images,
                emit=emit,
                swap=_reject_swap if compute is None else compute.swap_volume,
                get_attachment_id=(lambda _server, _volume: None) if compute is None else compute.get_attachment_id,
                list_zones=lambda: [] if compute is None else compute.list_zones(),
                backend=backend,
                image_service=image_service,
            ),
            error_format=error_formats.VOLUMES,
            versions=VERSIONS,
            policy=POLICY,
            auth_uri=auth_uri,
        )
    )
    runner = JobRunner(database, files, emit) if files else None
    return AppWithEvents(
        runner.wrap_app(app) if runner else app,
        outbox,
        partial(server_events.list_undelivered, database),
        worker=runner,
    )
