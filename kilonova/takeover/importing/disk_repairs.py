"""Repairs a server's block device mappings from Cinder and from its domain, in Nova's form and in memory."""

from __future__ import annotations

from kilonova.takeover.formats.guest_features import LOCAL_DISK, build_local_disk
from kilonova.takeover.importing import repairs
from kilonova.takeover.importing.neighbours import CinderCache
from kilonova.takeover.importing.repairs import ServerRepairs
from kilonova.takeover.importing.server_reading import NovaServer
from kilonova.takeover.rows import Row, group_by
from kilonova.virt.libvirt.nova.guest_facts import GuestFacts


def repair(
    server: NovaServer, cinder: CinderCache, guest: GuestFacts | None, notes: ServerRepairs, *, may_have_guest: bool
) -> NovaServer:
    """Return a server with one mapping for each disk that it has. Raises the errors of Cinder's client.

    guest: what its host has reported, unless the server has changed since.
    may_have_guest: it is on a host with libvirt.
    """
    rows = server.rows["block_device_mapping"]
    volumes = group_by((row for row in rows if row["volume_id"] and not row["no_device"]), "volume_id")
    listed = cinder.list_attachments(server.uuid) if volumes else None
    kept = [row for row in rows if not row["volume_id"] or row["no_device"]]
    for volume, mappings in volumes.items():
        row = max(mappings, key=lambda row: _rank(row, (volume, row["attachment_id"]) in (listed or ())))
        if len(mappings) > 1:
            notes.add(repairs.VOLUME_REPEATED, f"volume {volume}")
        if listed is None or (volume, row["attachment_id"]) in listed:
            kept.append(row)
        elif found := cinder.find_attachments(volume, server.uuid, server.instance["host"]):
            if row["attachment_id"] not in found:
                notes.add(repairs.ATTACHMENT, f"volume {volume}")
            kept.append(row if row["attachment_id"] in found else row | {"attachment_id": found[0]})
        elif _may_be_needed(row, guest, is_shown=found is not None, may_have_guest=may_have_guest):
            notes.add(repairs.VOLUME_KEPT, f"volume {volume}")
            kept.append(row)
        else:
            notes.add(repairs.VOLUME_FREED, f"volume {volume}")
    kept.sort(key=lambda row: row["id"])
    return server.with_rows(block_device_mapping=_repair_ephemeral(server, kept, guest, notes) if guest else kept)


def _rank(row: Row, is_attached: bool) -> tuple[object, ...]:
    return row["boot_index"] == 0, is_attached, row["connection_info"] not in (None, "", "null"), -row["id"]


def _may_be_needed(row: Row, guest: GuestFacts | None, *, is_shown: bool, may_have_guest: bool) -> bool:
    """Return whether to keep a volume that has no attachment. is_shown: else Cinder may only hide it from this user."""
    if row["boot_index"] == 0:
        return True
    if guest is not None:
        return row["volume_id"] in guest.volumes
    if not row["attachment_id"] and row["connection_info"] in (None, "", "null"):  # it was never connected
        return False
    return may_have_guest or not is_shown


def _repair_ephemeral(server: NovaServer, rows: list[Row], guest: GuestFacts, notes: ServerRepairs) -> list[Row]:
    """Give the ephemeral disks the device names that they have. Nova numbers their files in the order of the rows."""
    targets = [target for name, target in sorted(guest.local_disks.items()) if name.startswith("disk.eph")]
    mapped = [row for row in rows if _is_ephemeral(row)]
    if (target := guest.local_disks.get(LOCAL_DISK)) and not mapped:
        return [*rows, build_local_disk(server.instance, f"/dev/{target}")]
    if len(targets) == 1 and not mapped and server.instance["ephemeral_gb"]:
        mapped = [{"id": "ephemeral", "volume_size": server.instance["ephemeral_gb"], "delete_on_termination": True}]
        rows = [*rows, *mapped]
    elif len(targets) != len(mapped):
        return rows
    corrected = {
        row["id"]: f"/dev/{target}"
        for row, target in zip(mapped, targets, strict=True)
        if (row.get("device_name") or "").rpartition("/")[2][2:] != target[2:]
    }
    for name in corrected.values():
        notes.add(repairs.DISK, name)
    return [row | {"device_name": corrected[row["id"]]} if row["id"] in corrected else row for row in rows]


def _is_ephemeral(row: Row) -> bool:
    is_blank = (row["source_type"], row["destination_type"]) == ("blank", "local")
    return is_blank and row["guest_format"] != "swap" and bool(row["volume_size"]) and not row["no_device"]
