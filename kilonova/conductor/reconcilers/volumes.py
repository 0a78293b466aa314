"""Reconciler of volumes: compares the volume service's attachments with the servers' block devices.

Attachments of deleted servers, and attachments that a workflow has leaked, are deleted, which frees the volume. If an
agent confirms that a guest has a volume which is available, it is attached again, so that no other server can take
it. Unfinished attaches and detaches without a workflow are completed or rolled back. Volumes are never deleted.

An operator must apply the other repairs, because they rely on something being absent: a volume that the volume service
does not show, or shows as another server's, and an attachment that is not in its server's block devices.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from functools import partial

from kilonova.cells.cell_databases import Cell
from kilonova.clients.rest import Doc, EndpointNotFound, RemoteForbidden
from kilonova.clients.volumes import VolumeNotFound
from kilonova.compute import host_evidence
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.storage.block_device_volumes import DEVICE_METADATA_KEY, list_attachments
from kilonova.conductor.reconcilers import leak_evidence
from kilonova.conductor.reconcilers import volume_repairs as repairs
from kilonova.conductor.reconcilers.findings import Finding, apply_objection
from kilonova.conductor.reconcilers.idle_servers import find_idle_servers, is_deleted_or_failed, is_gone
from kilonova.conductor.reconcilers.single_checks import isolate
from kilonova.conductor.reconcilers.state_between_runs import ReconcilerState
from kilonova.core import states
from kilonova.db.queries import block_devices, hosts, reconciliation, servers
from kilonova.db.queries.reconciliation import ServerStateRow, VolumeAttachmentRow
from kilonova.workflows.evidence import removals

_INCOMPLETE_STATUSES = ("reserved", "attaching")
_HINT = "Does the service user have the admin role, and is this the right endpoint?"


def find(api: ApiContext, state: ReconcilerState) -> Iterator[Finding]:
    """Yield a problem to repair for each volume attachment that disagrees with the servers' block devices.

    Yields nothing in a cloud without a volume service.
    """
    listed_ids: set[str] = set()
    try:
        for page in api.volumes.iter_attachment_pages(None, all_tenants=True):
            listed_ids |= {row["id"] for row in page}
            yield from _check_attachments(api, state, page)
            if state.pause(0):
                return
        for volume in api.volumes.list_volumes(None, all_tenants=True, status="detaching"):
            yield from isolate(f"Volume {volume['id']}", _check_detaching(api, volume["id"]))
    except EndpointNotFound:
        return
    for attachment in state.facts.keys() - listed_ids:
        del state.facts[attachment]
    yield from _check_block_devices(api, state, listed_ids)


def _check_detaching(api: ApiContext, volume: str) -> Iterator[Finding]:
    if repairs.can_roll_back(api, volume):
        text = f"Volume {volume} was being detached, and nobody does it; it stays with its server"
        yield Finding(f"detaching {volume}", text, partial(repairs.roll_back, api, volume))


def _check_attachments(api: ApiContext, state: ReconcilerState, page: list[Doc]) -> Iterator[Finding]:
    """Check one page of Cinder's attachments against the servers, and yield the problems to repair."""
    with_server = [row for row in page if row.get("instance")]
    idle = find_idle_servers(api, {row["instance"] for row in with_server})
    mapped = leak_evidence.filter_mapped(api, [uuid for uuid, row in idle.items() if row is None])
    known: set[tuple[str, str]] = set()
    for cell in api.cells:
        with cell.database.read() as connection:
            known |= reconciliation.get_attachments(
                connection, [uuid for uuid, row in idle.items() if not is_gone(row)]
            )
    for row in with_server:
        if row["instance"] not in idle:
            continue
        facts = {"is_mapped": row["instance"] in mapped, "is_known": (row["instance"], row["id"]) in known}
        yield from isolate(
            f"Attachment {row['id']}", _check_attachment(api, state, row, idle[row["instance"]], **facts)
        )


def _check_attachment(
    api: ApiContext, state: ReconcilerState, row: Doc, server: ServerStateRow | None, *, is_mapped: bool, is_known: bool
) -> Iterator[Finding]:
    if server is None and row["status"] == "reserved" and leak_evidence.was_never_built(api, row["instance"]):
        server = ServerStateRow(row["instance"], None, True, states.DELETED, False)
    if server is None and not is_mapped and not api.settings.only_compute_service:
        yield from _check_unknown_server(api, state, row)
    elif not is_known:
        if (finding := _build_removal(api, row, server)).repair or not _is_recorded(api, row):
            yield finding  # otherwise `_check_block_devices` gives its block device an attachment first
    elif (
        row["status"] in _INCOMPLETE_STATUSES
        and server is not None
        and server.host is not None
        and _is_usable(api, row)
    ):
        text = f"Server {row['instance']} has volume {row['volume_id']}, whose attachment was not completed; it is now"
        yield Finding(f"half {row['id']}", text, partial(repairs.complete, api, row))


def _is_recorded(api: ApiContext, attachment: Doc) -> bool:
    users = (block_devices.list_servers_with_volume(cell.database, attachment["volume_id"]) for cell in api.cells)
    return any(attachment["instance"] in uuids for uuids in users)


def _is_usable(api: ApiContext, attachment: Doc) -> bool:
    """Return whether the attachment's volume exists and is neither being reimaged nor in error."""
    try:
        return api.volumes.show(None, attachment["volume_id"])["status"] not in ("downloading", "error")
    except VolumeNotFound:
        return False


def _build_removal(api: ApiContext, attachment: Doc, server: ServerStateRow | None) -> Finding:
    uuid = attachment["instance"]
    proven = server is not None and (
        is_deleted_or_failed(server) or _is_leaked(api, attachment) or _is_replaced(api, attachment)
    )
    why = "is in no cell" if server is None else "is deleted" if server.deleted else "does not have it"
    subject = f"Volume {attachment['volume_id']} is attached to server {uuid}, which {why}"
    text = f"{subject}. Repair: delete attachment {attachment['id']}"
    repair = partial(repairs.delete_attachment, api, attachment)
    finding = Finding(f"stray {attachment['id']}", text, repair, unproven=not proven, affects=None if proven else uuid)
    return finding if is_gone(server) else apply_objection(finding, _check_removal(api, attachment))


def _check_removal(api: ApiContext, attachment: Doc) -> removals.Objection | None:
    """Ask the hosts about an attachment. The guest loses the volume with it, unless its block device has another."""
    uuid, volume = attachment["instance"], attachment["volume_id"]
    shown = (row for row in api.volumes.show(None, volume)["attachments"] if row["attachment_id"] == attachment["id"])
    named = {each.attachment_id for cell in api.cells for each in block_devices.list_for_server(cell.database, uuid)}
    has_another = any(each["id"] in named for each in list_attachments(api, volume, uuid))
    host = next((row.get("host_name") for row in shown), None)
    return removals.check_release(api, uuid, host, volume="" if has_another else volume)


def _is_leaked(api: ApiContext, attachment: Doc) -> bool:
    """Return whether a volume attachment was leaked by a workflow of a server that still exists.

    If the workflow was interrupted before it recorded the attachment's id, the attachment is still incomplete.
    """
    server = attachment["instance"]
    if attachment["status"] in _INCOMPLETE_STATUSES and any(
        entry.state != "done" for entry in leak_evidence.list_workflows(api, server)
    ):
        return True
    named = attachment["volume_id"] if attachment["status"] in _INCOMPLETE_STATUSES else attachment["id"]
    return leak_evidence.is_unreleased(api, server, attachment["id"]) or leak_evidence.is_in_journal(api, server, named)


def _is_replaced(api: ApiContext, attachment: Doc) -> bool:
    """Return whether the server's block devices name another attachment of the volume, which is complete."""
    server, own = attachment["instance"], set[tuple[str, str]]()
    for cell in api.cells:
        with cell.database.read() as connection:
            own |= reconciliation.get_attachments(connection, [server])
    listed = list_attachments(api, attachment["volume_id"], server) if own else []
    return any((server, entry["id"]) in own and entry["status"] == "attached" for entry in listed)


def _check_unknown_server(api: ApiContext, state: ReconcilerState, attachment: Doc) -> Iterator[Finding]:
    """Yield the problem, if any, for a volume attachment whose server is in no database.

    Another Compute deployment may use the same Cinder. So the attachment is reported only if it is connected to one of
    this cloud's hosts. It can be repaired only if Kilonova also created the volume.
    """
    if state.facts.get(attachment["id"]) == attachment["status"]:  # an earlier run has seen it on another host
        return
    try:
        volume = api.volumes.show(None, attachment["volume_id"])
    except VolumeNotFound:
        return
    matches = [row for row in volume["attachments"] if row["attachment_id"] == attachment["id"]]
    with api.cells.api.read() as connection:
        ours = hosts.get_cells(connection, [row["host_name"] for row in matches if row.get("host_name")])
    if not ours:
        state.facts[attachment["id"]] = attachment["status"]
    elif DEVICE_METADATA_KEY in (volume.get("metadata") or {}):
        yield _build_removal(api, attachment, None)
    else:
        text = f"Volume {volume['id']} is attached on host {min(ours)} to the unknown server {attachment['instance']}"
        yield Finding(f"foreign {attachment['id']}", text, None)


def _check_block_devices(api: ApiContext, state: ReconcilerState, listed_ids: set[str]) -> Iterator[Finding]:
    """Yield a problem to repair for each block device whose attachment the volume service does not list."""
    for cell in api.cells:
        after = 0
        while not state.pause(0):
            with cell.database.read() as connection:
                batch = reconciliation.list_volume_page(connection, after)
            if not batch:
                break
            after = batch[-1].id
            for row in batch:
                if row.attachment not in listed_ids and not state.pause(0):
                    findings = isolate(f"Volume {row.volume}", _check_missing_attachment(api, cell, row))
                    yield from (one for one in findings if not (row.is_failed and one.unproven))  # ERROR is no news


def _check_missing_attachment(api: ApiContext, cell: Cell, row: VolumeAttachmentRow) -> Iterator[Finding]:
    subject = f"Server {row.server} has volume {row.volume}"
    try:
        volume = api.volumes.show(None, row.volume)
    except (VolumeNotFound, RemoteForbidden):
        yield _build_loss(api, cell, row, f"{subject}, which the volume service does not show")
        return
    listed = api.volumes.list_attachments(None, all_tenants=True, volume_id=row.volume)
    if any(entry["id"] == row.attachment for entry in listed):  # it was created after the full listing
        return
    users = {entry["instance"] for entry in listed}
    if any(entry["attachment_id"] == row.attachment for entry in volume["attachments"]):
        text = f"{subject}, whose attachment the volume service shows but does not list. {_HINT}"
        yield Finding(f"unlisted {row.device}", text, None)
    elif row.server in users and (len(users) == 1 or volume.get("multiattach")):
        yield _build_restoration(api, cell, row, f"{subject} without an attachment; it gets one")
    elif volume["status"] == "available" or (volume.get("multiattach") and users):
        yield _check_freed_volume(api, cell, row, subject)
    else:
        yield _build_loss(api, cell, row, f"{subject}, which is {volume['status']} and not attached to it")


def _check_freed_volume(api: ApiContext, cell: Cell, row: VolumeAttachmentRow, subject: str) -> Finding:
    """Return the repair for a volume that the volume service has freed, which depends on whether the guest has it."""
    server = servers.get(cell.database, row.server)
    guest = host_evidence.ask(api, server.host, row.server).guest if server and server.host else None
    if guest is None or guest.volumes is None:
        text = f"{subject} without an attachment, and no agent confirms that a guest has it. Repair: attach it again"
        return replace(_build_restoration(api, cell, row, text), unproven=True)
    if row.volume in guest.volumes:
        return _build_restoration(api, cell, row, f"{subject} without an attachment; it gets one")
    return _build_loss(api, cell, row, f"{subject}, which neither its guest nor the volume service shows as attached")


def _build_restoration(api: ApiContext, cell: Cell, row: VolumeAttachmentRow, text: str) -> Finding:
    return Finding(f"unattached {row.device} {row.attachment}", text, partial(repairs.restore, api, cell, row))


def _build_loss(api: ApiContext, cell: Cell, row: VolumeAttachmentRow, subject: str) -> Finding:
    is_root = any(
        entry.uuid == row.device and entry.boot_index == 0
        for entry in block_devices.list_for_server(cell.database, row.server)
    )
    text = (
        f"{subject}. Repair: {'set the server to ERROR, as this is its root disk' if is_root else 'detach the volume'}"
    )
    repair = partial(repairs.remove_lost, api, cell, row)
    return Finding(f"lost {row.device} {row.attachment}", text, repair, unproven=True, affects=row.server)
