"""Decides each removal that no user has just asked for: of a guest, its disks, volumes, attachments and port bindings.

The records only suggest a removal, because they may be older than the hosts. Each function here asks the hosts
concerned, and returns None if the removal may go ahead, or else an `Objection`. A host that is fenced or forced down
counts as off. Workflows that resume after a start or a restore first wait in `conductor.restores.guard`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from kilonova.bus.calls import Guest
from kilonova.bus.saved_records import HostStamp
from kilonova.compute.api_context import ApiContext
from kilonova.compute.host_evidence import Evidence, ask
from kilonova.compute.servers.shelve import SHELVED_IMAGE
from kilonova.core import states
from kilonova.core.errors import KilonovaError
from kilonova.core.server import BlockDevice, Server
from kilonova.db.queries import migrations
from kilonova.db.queries.migrations import Migration
from kilonova.workflows.evidence import history


class Objection(NamedTuple):
    """Why something is not removed.

    host: the silent host whose response is awaited; empty if an operator decides.
    in_use: a guest needs it, so not even an operator is offered the removal.
    """

    reason: str
    host: str = ""
    in_use: bool = False


def check_guest(api: ApiContext, guest: Guest) -> Objection | None:
    """Decide on a guest, with its local disks, whose server is recorded on another host or on none."""
    cell, server = history.find_servers(api, [guest.server]).get(guest.server, (None, None))
    if cell is None or server is None or server.host == guest.host:
        return Objection("its server's record does not show that it is left over")
    if server.deleted:
        return None
    evidence = ask(api, guest.host, guest.server)
    if objection := _check_current(api, evidence):
        return objection
    with cell.database.read() as connection:
        moves = migrations.list_for_server(connection, server.uuid)
    if evidence.has_guest and (objection := _check_moves(moves, guest.host)):
        return objection
    is_stamped = evidence.guest is not None and evidence.guest.stamp is not None
    if evidence.has_guest and not (is_stamped or _has_left(moves, guest.host)):
        return Objection("no command or migration explains it")
    if server.launched_at is None and server.host is None:
        return None  # the rollback of its build has left it
    return _check_data_elsewhere(api, server)


def check_power_off(api: ApiContext, guest: Guest) -> Objection | None:
    """Decide on powering off a guest whose server is recorded as stopped."""
    return _check_current(api, ask(api, guest.host, guest.server))


def check_expiry(api: ApiContext, server: Server) -> Objection | None:
    """Decide on removing the guest of a server whose time as a soft-deleted or shelved one is up."""
    evidence = ask(api, server.host, server.uuid) if server.host else Evidence("", off=True)
    if evidence.off:
        return None
    return Objection("its guest runs") if evidence.is_on else _check_current(api, evidence, needs_stamp=False)


def check_release(
    api: ApiContext, uuid: str, host: str | None, *, volume: str = "", port: str = ""
) -> Objection | None:
    """Decide on removing an attachment or a port binding of a server.

    host: the host that loses it, if any.
    volume, port: what the server's own guest loses with it, if anything.
    """
    _, server = history.find_servers(api, [uuid]).get(uuid, (None, None))
    if server.deleted if server else history.find_deleted(api, [uuid]):
        return None
    own = ask(api, server.host, uuid) if server is not None and server.host else Evidence("", off=True)
    if not own.off and (objection := _check_current(api, own, needs_stamp=False) or _check_devices(own, volume, port)):
        return objection
    if not host or host == own.host:
        return None
    other = ask(api, host, uuid)
    if other.silent and not own.is_on:
        return _wait_for(other)
    is_unused = own.is_on and _has_run(own) and not _has_run(other)
    if (other.is_on and not is_unused) or (other.has_guest and not own.has_guest and not _is_offloaded(server)):
        return Objection(f"host {host} has a guest of the server", in_use=True)
    return None


def check_rebinding(api: ApiContext, uuid: str, source: str, destination: str, *, explained: bool) -> Objection | None:
    """Decide on binding a port to its server's host. explained: by the records, a move has left it on `source`."""
    if (objection := check_release(api, uuid, source)) is not None or explained:
        return objection
    own, other = ask(api, destination, uuid), ask(api, source, uuid)
    return None if own.has_guest and own.stamped and not other.silent else Objection("no migration explains it")


def select_replaced(attachments: Sequence[Mapping[str, Any]], devices: Sequence[BlockDevice]) -> list[str]:
    """Decide which attachments of a server a move may delete: those whose volume keeps another one, or has left.

    If the volume service lacks the attachment that a block device names, it is older or newer than the cell, and the
    guest may use any of the others.
    """
    named, listed = {device.attachment_id for device in devices}, {row["id"] for row in attachments}
    uncertain = {device.volume_id for device in devices if device.attachment_id and device.attachment_id not in listed}
    return [row["id"] for row in attachments if row["id"] not in named and row["volume_id"] not in uncertain]


def check_undo(
    api: ApiContext, server: str, hosts: Sequence[str], *, may_run: bool, resumed: bool, late: bool
) -> Evidence | None:
    """Decide on the rollback of a workflow that creates a guest. Returns the evidence against it, or a silent host.

    hosts, may_run: see `undo_guards.guard`. resumed: another conductor has begun it.
    late: its journal has been restored, or it has waited for a silent host, so a guest may have worked for long.

    A guest that was only created paused has no data, and the journal suffices to tell. But an agent of an earlier
    release cannot reveal that the journal was restored.
    """
    for evidence in (ask(api, host, server) for host in (dict.fromkeys(hosts) if resumed else hosts[:1])):
        is_current, is_doubtful = evidence.host == hosts[0], late or (resumed and not evidence.stamped)
        if is_current and evidence.silent and (late or (evidence.served and (may_run or is_doubtful))):
            return evidence
        if is_doubtful and evidence.has_guest and _has_run(evidence):
            return evidence
        if is_current and evidence.off and evidence.unchecked and resumed:  # nobody knows how far it had come
            return evidence
    return None


def _check_devices(evidence: Evidence, volume: str, port: str) -> Objection | None:
    guest = evidence.guest
    for device, listed in ((volume, guest.volumes), (port, guest.ports)) if guest and evidence.has_guest else ():
        if device and listed is None:
            return _lack_release(evidence)
        if device in (listed or ()):
            return Objection("the guest has it", in_use=True)
    return None


def _is_offloaded(server: Server | None) -> bool:
    return server is not None and server.vm_state == states.SHELVED_OFFLOADED


def _has_run(evidence: Evidence) -> bool:
    """Return whether a new guest may have run. It starts paused, until its ports work."""
    return evidence.guest is not None and evidence.guest.power_state != states.POWER_PAUSED


def _check_current(api: ApiContext, evidence: Evidence, *, needs_stamp: bool = True) -> Objection | None:
    """Object unless a host has responded, and the records know the last command for its guest."""
    if not evidence.answered:
        return _wait_for(evidence)
    if not evidence.stamped:
        return _lack_release(evidence) if needs_stamp else None
    guest = evidence.guest
    if guest is None or guest.stamp is None:
        return None
    entry = HostStamp(guest.server, guest.host, guest.stamp)
    if guest.kept or history.classify(api, [entry])[entry] is not history.Standing.KNOWN:
        return Objection(f"host {guest.host} has run a command for it that the records lack")
    return None


def _check_moves(moves: list[Migration], host: str) -> Objection | None:
    """Object if the guest on a host may be the only one with the server's newest data. moves: the newest first."""
    for move in moves:
        if move.source_compute == host:
            is_original = move.migration_type in ("resize", "migration") and move.status != "confirmed"
            return Objection("it is the original of a resize that was not confirmed") if is_original else None
        if move.migration_type == "evacuation":
            return None
        if move.dest_compute == host:
            has_arrived = move.migration_type == "live-migration" and move.status == "error"
            return Objection("a live migration may have brought it there") if has_arrived else None
    return None


def _has_left(moves: list[Migration], host: str) -> bool:
    return bool(moves) and host in (moves[0].source_compute, moves[0].dest_compute)


def _check_data_elsewhere(api: ApiContext, server: Server) -> Objection | None:
    """Object unless the server's own host has its guest, or the image service the disk of an offloaded server."""
    if server.host is None:
        image = server.system_metadata.get(SHELVED_IMAGE)
        try:
            is_saved = not image or api.images.show(image)["status"] == "active"
        except KilonovaError:
            is_saved = False
        return None if _is_offloaded(server) and is_saved else Objection("its server has no other root disk")
    own = ask(api, server.host, server.uuid)
    if not own.answered:
        return _wait_for(own)
    return None if own.has_guest else Objection(f"the server's host {server.host} has no guest of it")


def _wait_for(evidence: Evidence) -> Objection:
    return Objection(f"host {evidence.host} does not respond", evidence.host)


def _lack_release(evidence: Evidence) -> Objection:
    return Objection(f"the agent of host {evidence.host} is too old to tell")
