"""Client for Cinder (v3): volumes, attachments, snapshots and volume types.

Each method takes the request's context. With a user's token, the URL contains the user's project. Without one, the
service user calls a URL without a project. A new volume or snapshot belongs to the project of the token that creates
it. Attachments need microversion 3.44.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Any, Protocol

from kilonova.clients import pagination
from kilonova.clients.rest import Doc, Errors, QuotaExceeded, RestClient, format_query, quote_segment
from kilonova.core.context import Context
from kilonova.core.errors import Conflict, NotFound

VERSION = "3.44"
_ATTACHMENTS = "/attachments/detail"  # Cinder limits this list like the others, but sends no link to its next page
_WITHOUT_TARGETS = ("rbd", "nfs", "local", "simulated")


class VolumeNotFound(NotFound):
    code, message = "volume_not_found", "Volume {volume} could not be found."


class VolumeUnusable(Conflict):
    code, message = "volume_unusable", "Volume {volume} cannot be used now: {reason}"


class AttachmentNotFound(NotFound):
    code, message = "attachment_not_found", "Volume attachment {attachment} could not be found."


class SnapshotNotFound(NotFound):
    code, message = "snapshot_not_found", "Snapshot {snapshot} could not be found."


class VolumeQuotaExceeded(QuotaExceeded):
    code, message = "volume_over_quota", "A quota of the volume service is exceeded: {reason}"


class Volumes(Protocol):
    """Calls that compute makes to the volume service."""

    def show(self, ctx: Context | None, volume: str) -> Doc: ...

    def list_volumes(self, ctx: Context | None, **filters: Any) -> list[Doc]: ...

    def create(self, ctx: Context | None, *, size: int, **fields: Any) -> Doc: ...

    def delete(self, ctx: Context | None, volume: str, *, cascade: bool = False, force: bool = False) -> bool: ...

    def action(self, ctx: Context | None, volume: str, name: str, body: Doc | None = None) -> Doc | None: ...

    def reserve(self, ctx: Context | None, volume: str) -> None: ...

    def begin_detaching(self, ctx: Context | None, volume: str) -> None: ...

    def roll_detaching(self, ctx: Context | None, volume: str) -> None: ...

    def reimage(self, ctx: Context | None, volume: str, image: str) -> None: ...

    def finish_migration(self, ctx: Context | None, volume: str, target: str, *, failed: bool = False) -> None: ...

    def set_metadata(self, ctx: Context | None, volume: str, metadata: dict[str, str]) -> dict[str, str]: ...

    def list_attachments(self, ctx: Context | None, **filters: Any) -> list[Doc]: ...

    def iter_attachment_pages(self, ctx: Context | None, **filters: Any) -> Iterator[list[Doc]]: ...

    def show_attachment(self, ctx: Context | None, attachment: str) -> Doc: ...

    def create_attachment(
        self, ctx: Context | None, volume: str, server: str, *, connector: Doc | None = None, mode: str | None = None
    ) -> Doc: ...

    def update_attachment(self, ctx: Context | None, attachment: str, connector: Doc) -> Doc: ...

    def complete_attachment(self, ctx: Context | None, attachment: str) -> None: ...

    def delete_attachment(self, ctx: Context | None, attachment: str) -> bool: ...

    def show_snapshot(self, ctx: Context | None, snapshot: str) -> Doc: ...

    def list_snapshots(self, ctx: Context | None, **filters: Any) -> list[Doc]: ...

    def create_snapshot(self, ctx: Context | None, volume: str, *, force: bool = False, **fields: Any) -> Doc: ...

    def delete_snapshot(self, ctx: Context | None, snapshot: str) -> bool: ...

    def report_snapshot(self, ctx: Context | None, snapshot: str, status: str) -> None: ...

    def list_types(self, ctx: Context | None) -> list[Doc]: ...


class HttpVolumes:
    """The volume service over its REST API. The endpoint ends in `/v3`; each call adds the project."""

    def __init__(self, rest: RestClient) -> None:
        self._rest = rest

    def show(self, ctx: Context | None, volume: str) -> Doc:
        """Return one volume. Raises VolumeNotFound."""
        return self._show(ctx, "volume", volume, {404: VolumeNotFound}, volume=volume)

    def list_volumes(self, ctx: Context | None, **filters: Any) -> list[Doc]:
        """Return the matching volumes with details. filters: Cinder's query parameters."""
        return pagination.read_all(self._build_getter(ctx), "/volumes/detail", "volumes", _scope_filters(ctx, filters))

    def create(self, ctx: Context | None, *, size: int, **fields: Any) -> Doc:
        """Start creating a Cinder volume.

        size: in GiB.
        fields: further attributes under Cinder's names; those that are None are omitted.

        Raises VolumeNotFound, VolumeQuotaExceeded and RemoteInvalid.
        """
        given = {key: value for key, value in fields.items() if value is not None}
        errors: Errors = {413: VolumeQuotaExceeded, 404: VolumeNotFound}
        source = given.get("source_volid") or given.get("snapshot_id") or given.get("imageRef")
        result = self._call(ctx, "POST", "/volumes", {"volume": {"size": size, **given}}, errors, volume=source)
        return dict(result["volume"])

    def delete(self, ctx: Context | None, volume: str, *, cascade: bool = False, force: bool = False) -> bool:
        """Begin to delete a volume. Returns False if it does not exist. Raises VolumeUnusable if it is in use."""
        flags = format_query({"cascade": cascade or None, "force": force or None})
        return self._delete(ctx, f"/volumes/{quote_segment(volume)}{flags}", _VOLUME, volume=volume)

    def action(self, ctx: Context | None, volume: str, name: str, body: Doc | None = None) -> Doc | None:
        """Run a volume action, such as `os-extend`. Raises VolumeNotFound and VolumeUnusable."""
        path = f"/volumes/{quote_segment(volume)}/action"
        result: Doc | None = self._call(ctx, "POST", path, {name: body}, _VOLUME, volume=volume)
        return result

    def reserve(self, ctx: Context | None, volume: str) -> None:
        """Change the status from available to attaching, so that nobody else can attach the volume."""
        self.action(ctx, volume, "os-reserve")

    def begin_detaching(self, ctx: Context | None, volume: str) -> None:
        """Change the status from in-use to detaching."""
        self.action(ctx, volume, "os-begin_detaching")

    def roll_detaching(self, ctx: Context | None, volume: str) -> None:
        """Change the status from detaching back to in-use."""
        self.action(ctx, volume, "os-roll_detaching")

    def reimage(self, ctx: Context | None, volume: str, image: str) -> None:
        """Start rewriting a reserved volume from an image. Cinder sends the event `volume-reimaged` when done.

        Raises VolumeNotFound and VolumeUnusable.
        """
        body = {"os-reimage": {"image_id": image, "reimage_reserved": True}}
        self._call(ctx, "POST", f"/volumes/{quote_segment(volume)}/action", body, _VOLUME, "3.68", volume=volume)

    def finish_migration(self, ctx: Context | None, volume: str, target: str, *, failed: bool = False) -> None:
        """Notify Cinder that a volume's data was copied to the migration's target volume, or that the copy failed.

        Raises VolumeNotFound and VolumeUnusable.
        """
        self.action(ctx, volume, "os-migrate_volume_completion", {"new_volume": target, "error": failed})

    def set_metadata(self, ctx: Context | None, volume: str, metadata: dict[str, str]) -> dict[str, str]:
        """Add or change metadata; returns all metadata of the volume."""
        path = f"/volumes/{quote_segment(volume)}/metadata"
        return dict(self._call(ctx, "POST", path, {"metadata": metadata}, _VOLUME, volume=volume)["metadata"])

    def list_attachments(self, ctx: Context | None, **filters: Any) -> list[Doc]:
        """Return the matching attachments with details. filters: Cinder's query parameters, such as `volume_id`."""
        return pagination.read_all(
            self._build_getter(ctx), _ATTACHMENTS, "attachments", _scope_filters(ctx, filters), marker_key="id"
        )

    def iter_attachment_pages(self, ctx: Context | None, **filters: Any) -> Iterator[list[Doc]]:
        """Return the matching attachments with details, one page at a time."""
        return pagination.iter_pages(
            self._build_getter(ctx), _ATTACHMENTS, "attachments", _scope_filters(ctx, filters), marker_key="id"
        )

    def show_attachment(self, ctx: Context | None, attachment: str) -> Doc:
        """Return an attachment with its connection_info. Raises AttachmentNotFound."""
        result = self._show(ctx, "attachment", attachment, {404: AttachmentNotFound}, attachment=attachment)
        return self._describe_connection(ctx, result)

    def create_attachment(
        self, ctx: Context | None, volume: str, server: str, *, connector: Doc | None = None, mode: str | None = None
    ) -> Doc:
        """Create an attachment, which reserves a volume for a server.

        connector: if given, also connect the volume to this host. Raises VolumeNotFound and VolumeUnusable.
        """
        body: Doc = {"volume_uuid": volume, "instance_uuid": server}
        if connector is not None:
            body["connector"] = connector
        version = VERSION
        if mode is not None:
            body["mode"], version = mode, "3.54"
        result = self._call(ctx, "POST", "/attachments", {"attachment": body}, _VOLUME, version, volume=volume)
        return self._describe_connection(ctx, result["attachment"])

    def update_attachment(self, ctx: Context | None, attachment: str, connector: Doc) -> Doc:
        """Connect a reserved volume to a host; returns the attachment with its connection_info.

        Raises AttachmentNotFound.
        """
        path = f"/attachments/{quote_segment(attachment)}"
        body = {"attachment": {"connector": connector}}
        result = self._call(ctx, "PUT", path, body, {404: AttachmentNotFound}, attachment=attachment)
        return self._describe_connection(ctx, result["attachment"])

    def _describe_connection(self, ctx: Context | None, attachment: Doc) -> Doc:
        """Add to an attachment's connection_info what the hypervisor must know of the volume, and Cinder omits.

        That is `multiattach`; `encryption`, which has the id of the key; and `shared_targets` with `service_uuid`.
        """
        connection, volume = attachment.get("connection_info"), attachment.get("volume_id", "")
        if not connection:
            return attachment
        path = f"/volumes/{quote_segment(volume)}"
        added: Doc = {}
        if connection.get("driver_volume_type") not in _WITHOUT_TARGETS:
            record = self._show_with_targets(ctx, volume)
            added = {name: record[name] for name in ("multiattach", "shared_targets", "service_uuid") if name in record}
        elif "multiattach" not in connection:
            added = {"multiattach": bool(self.show(ctx, volume).get("multiattach"))}
        if (connection.get("data") or connection).get("encrypted"):
            added["encryption"] = self._call(ctx, "GET", f"{path}/encryption", None, _VOLUME, volume=volume)
        return attachment | {"connection_info": added | connection}

    def _show_with_targets(self, ctx: Context | None, volume: str) -> Doc:
        """Return a volume with `shared_targets`. Only from 3.69 on is it None where a lock is always needed."""
        rest, path = self._rest.as_user(ctx), _scope_path(ctx, f"/volumes/{quote_segment(volume)}")
        response = rest.request("GET", path, version="3.69")
        if response.status == 406:
            response = rest.request("GET", path, version="3.48")
        return dict(rest.expect(response, {404: VolumeNotFound}, volume=volume)["volume"])

    def complete_attachment(self, ctx: Context | None, attachment: str) -> None:
        """Mark an attachment as complete, which makes the volume in-use. Raises AttachmentNotFound."""
        path = f"/attachments/{quote_segment(attachment)}/action"
        self._call(ctx, "POST", path, {"os-complete": None}, {404: AttachmentNotFound}, attachment=attachment)

    def delete_attachment(self, ctx: Context | None, attachment: str) -> bool:
        """Delete an attachment, which frees the volume. Returns False if it does not exist."""
        return self._delete(ctx, f"/attachments/{quote_segment(attachment)}", {})

    def show_snapshot(self, ctx: Context | None, snapshot: str) -> Doc:
        """Return one snapshot. Raises SnapshotNotFound."""
        return self._show(ctx, "snapshot", snapshot, {404: SnapshotNotFound}, snapshot=snapshot)

    def list_snapshots(self, ctx: Context | None, **filters: Any) -> list[Doc]:
        """Return the matching snapshots with details. filters: Cinder's query parameters."""
        return pagination.read_all(
            self._build_getter(ctx), "/snapshots/detail", "snapshots", _scope_filters(ctx, filters)
        )

    def create_snapshot(self, ctx: Context | None, volume: str, *, force: bool = False, **fields: Any) -> Doc:
        """Begin to create a snapshot. Raises VolumeNotFound, VolumeUnusable and VolumeQuotaExceeded."""
        body = {"snapshot": {"volume_id": volume, "force": force, **fields}}
        errors = {**_VOLUME, 413: VolumeQuotaExceeded}
        return dict(self._call(ctx, "POST", "/snapshots", body, errors, volume=volume)["snapshot"])

    def delete_snapshot(self, ctx: Context | None, snapshot: str) -> bool:
        """Begin to delete a snapshot. Returns False if it does not exist."""
        return self._delete(ctx, f"/snapshots/{quote_segment(snapshot)}", {})

    def report_snapshot(self, ctx: Context | None, snapshot: str, status: str) -> None:
        """Report the outcome of the hypervisor's part of an assisted snapshot to Cinder. Raises SnapshotNotFound.

        status: `creating` or `deleting` on success, after which Cinder completes the operation; otherwise `error` or
        `error_deleting`.
        """
        body = {"os-update_snapshot_status": {"status": status, "progress": "90%"}}
        path = f"/snapshots/{quote_segment(snapshot)}/action"
        self._call(ctx, "POST", path, body, {404: SnapshotNotFound}, snapshot=snapshot)

    def list_types(self, ctx: Context | None) -> list[Doc]:
        """Return all volume types."""
        return pagination.read_all(self._build_getter(ctx), "/types", "volume_types")

    def _call(
        self,
        ctx: Context | None,
        method: str,
        path: str,
        body: Any = None,
        errors: Errors | None = None,
        version: str = VERSION,
        **details: Any,
    ) -> Any:
        rest = self._rest.as_user(ctx)
        return rest.call(method, _scope_path(ctx, path), json=body, errors=errors, version=version, **details)

    def _build_getter(self, ctx: Context | None) -> pagination.Get:
        return partial(self._call, ctx, "GET")

    def _show(self, ctx: Context | None, noun: str, key: str, errors: Errors, **details: Any) -> Doc:
        try:
            path = f"/{noun}s/{quote_segment(key)}"
        except NotFound:
            raise errors[404](**details) from None
        return dict(self._call(ctx, "GET", path, None, errors, **details)[noun])

    def _delete(self, ctx: Context | None, path: str, errors: Errors, **details: Any) -> bool:
        rest = self._rest.as_user(ctx)
        response = rest.request("DELETE", _scope_path(ctx, path), version=VERSION)
        if response.status == 404:
            return False
        rest.expect(response, errors, **details)
        return True


_VOLUME: Errors = {404: VolumeNotFound, 400: VolumeUnusable, 409: VolumeUnusable}


def _scope_path(ctx: Context | None, path: str) -> str:
    """Add the user's project to a path if the user's own token is sent."""
    return f"/{quote_segment(ctx.project_id)}{path}" if ctx is not None and ctx.auth_token and ctx.project_id else path


def _scope_filters(ctx: Context | None, filters: Doc) -> Doc:
    """Restrict the filters of a Cinder list request to the caller's project, if the service user's token is used.

    That token would otherwise list all projects.
    """
    if ctx is None or ctx.auth_token or not ctx.project_id:
        return filters
    return {"all_tenants": True, "project_id": ctx.project_id, **filters}
