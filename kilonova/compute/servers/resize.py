"""Resize and cold migration of a server, and their confirmation or revert.

While a server changes its flavor, it counts against quotas with the larger of the two.
"""

from __future__ import annotations

from typing import Final

import msgspec

from kilonova.compute import flavors, hosts, images, quotas, way_back
from kilonova.compute.accelerators import get_profile_name
from kilonova.compute.api_context import ApiContext
from kilonova.compute.crash_safe_call import begin_call
from kilonova.compute.servers import actions, flavor_image_validation, migration_setup, unconfirmed_resize
from kilonova.compute.servers.action_start import start_action
from kilonova.compute.servers.guest_features import SHARES
from kilonova.compute.servers.key_access import has_tpm
from kilonova.compute.servers.lookup import FoundServer, require_cell
from kilonova.compute.servers.migration_setup import Move
from kilonova.compute.servers.quota_refund import refund
from kilonova.core import ids, states
from kilonova.core.context import Context
from kilonova.core.errors import Conflict, Invalid
from kilonova.core.scheduling.request_spec import FlavorSpec, RequestSpec
from kilonova.core.server import Server
from kilonova.db.queries import build_requests, migrations, servers
from kilonova.db.queries.migrations import Migration
from kilonova.db.queries.workflows.new_workflow import NO_PARAMS, NoParams
from kilonova.sql.connection import Connection

_POWER_STATES_OF_USERS: Final = {states.PAUSED: states.POWER_PAUSED, states.SUSPENDED: states.POWER_SUSPENDED}

CROSS_CELL_RULE: Final = "compute:servers:resize:cross_cell"
"""The policy rule that lets a resize or cold migration choose a host in another cell."""


class HostInOtherCell(Invalid):
    """The requested destination of a cold migration is in a cell to which the server may not move."""

    code, message = "destination_in_other_cell", "Instance {server} cannot move to the cell of host {host}: {why}."


class ResizeInvalid(Invalid):
    """The server cannot be resized to this flavor."""

    code, message = "resize_invalid", "Instance {server} cannot be resized to flavor {flavor}: {why}."


class DiskShrinkInvalid(Invalid):
    """The new flavor has a smaller local disk, on which the guest's data may not fit."""

    code = "disk_shrinks"
    message = "Unable to resize disk down: the {disk} disk has {old} GiB, and flavor {flavor} allows {new} GiB."


class NotResized(Invalid):
    """The server has no migration record that waits for a confirmation."""

    code, message = "not_resized", "Instance {server} has not been resized."


class SourceHostDown(Conflict):
    """The source host of the resize is down."""

    code, message = "source_down", "The compute service on the host that instance {server} comes from is down"


def resize(
    api: ApiContext,
    ctx: Context,
    found: FoundServer,
    flavor_ref: str,
    disk_config: str | None,
    *,
    cross_cell: bool = False,
) -> None:
    """Start resizing a server. Raises ResizeInvalid, flavor and quota errors, and those of `start_action`.

    cross_cell: the policy allows a move to another cell.
    """
    server, _ = require_cell(found)
    actions.check(api, actions.ROWS["resize"], server, ctx)
    flavor, spec = flavors.get_for_boot(api, ctx, flavor_ref), migration_setup.load_request_spec(api, server)
    _check_flavor(server, spec, flavor)
    images.check_use(spec.image, is_bfv=spec.is_bfv, resized=disk_config == "AUTO")
    images.check_fits(spec.image, flavor, root_gb=None if spec.is_bfv else flavor.root_gb)
    check_disks(spec.flavor, flavor, is_bfv=spec.is_bfv)
    aliases = api.settings.pci_aliases
    pci_requests = flavor_image_validation.check(flavor, spec.image, aliases, strict=server.strict_hardware)
    way_back.check_memory_encryption(api, flavor.extra_specs, spec.image.properties)
    move = Move(
        ids.new_uuid(),
        stopped=server.vm_state == states.STOPPED,
        flavor=flavor,
        pci_requests=pci_requests,
        auto_disk_config=None if disk_config is None else disk_config == "AUTO",
        same_host=api.settings.allow_resize_to_same_host,
        cross_cell=cross_cell and can_change_cell(api, server),
    )
    call = begin_call(
        api, ctx, found, "resize", lambda c: migration_setup.add_record(c, ctx, server, move, "resize", "pre-migrating")
    )
    with call.guard(refused=lambda connection: migrations.delete(connection, move.migration)):
        _charge_quota(api, server, flavor)
    call.proceed(move, remove=lambda: refund(call))


def can_change_cell(api: ApiContext, server: Server) -> bool:
    """Return whether a server can move to another cell. With shares it cannot: each cell tracks their usage."""
    return not SHARES.used_by(api, server)


def _check_flavor(server: Server, spec: RequestSpec, flavor: FlavorSpec) -> None:
    for refused, why in (
        ((flavor.id, flavor.flavorid) == (spec.flavor.id, spec.flavor.flavorid), "it has this flavor already"),
        (not flavor.root_gb and server.root_gb and not spec.is_bfv, "only volume-backed servers can have zero disk"),
        (get_profile_name(flavor.extra_specs) is not None, "a server gets accelerators only when it is created"),
        (_changes_tpm_owner(server, spec.flavor, flavor), "hw:tpm_secret_security cannot change to or from deployment"),
    ):
        if refused:
            raise ResizeInvalid(server=server.uuid, flavor=flavor.name, why=why)


def _changes_tpm_owner(server: Server, *flavors: FlavorSpec) -> bool:
    """Return whether the key of a TPM would pass between the server's project and the service user."""
    with_tpm = (flavor.extra_specs for flavor in flavors if has_tpm(flavor.extra_specs, server.image_properties))
    return len({specs.get("hw:tpm_secret_security") == "deployment" for specs in with_tpm}) > 1


def check_disks(old: FlavorSpec, new: FlavorSpec, *, is_bfv: bool) -> None:
    """Raise DiskShrinkInvalid if the new flavor has a smaller local root or ephemeral disk."""
    if new.root_gb < old.root_gb and not is_bfv:
        raise DiskShrinkInvalid(disk="root", old=old.root_gb, flavor=new.name, new=new.root_gb)
    if new.ephemeral_gb < old.ephemeral_gb:
        raise DiskShrinkInvalid(disk="ephemeral", old=old.ephemeral_gb, flavor=new.name, new=new.ephemeral_gb)


def _charge_quota(api: ApiContext, server: Server, flavor: FlavorSpec) -> None:
    """Charge a resizing server's quota for the larger of its old and new vCPUs, and likewise for memory.

    Raises ServersOverQuota and LimitExceeded.
    """
    old = migration_setup.load_request_spec(api, server)
    owner = Context(user_id=server.user_id, project_id=server.project_id, overwrite=False)
    fit = quotas.build_quota_check(api, owner, msgspec.structs.replace(old, flavor=flavor), replaced=old)
    with api.cells.api.write() as connection:
        build_requests.lock_mapping(connection, server.uuid)  # before the project's usage: same order as delete
        fit(connection, 1, 1)
        size = (max(server.vcpus, flavor.vcpus), max(server.memory_mb, flavor.memory_mb))
        build_requests.set_size(connection, server.uuid, *size)


def migrate(api: ApiContext, ctx: Context, found: FoundServer, host: str | None, *, cross_cell: bool = False) -> str:
    """Start a cold migration and return its UUID.

    cross_cell: the policy allows a move to another cell.
    Raises HostNotFound, HostInOtherCell, SameHostInvalid, and the errors of `start_action`.
    """
    server, cell = require_cell(found)
    actions.check(api, actions.ROWS["migrate"], server, ctx)
    migration_setup.check_destination(api, server, host)
    crosses = cross_cell and can_change_cell(api, server)
    if host is not None and not crosses and hosts.get_cell(api, host).uuid != cell:
        why = "it has shares" if cross_cell else f"the policy rule {CROSS_CELL_RULE} does not allow it"
        raise HostInOtherCell(server=server.uuid, host=host, why=why)
    move = Move(ids.new_uuid(), to_host=host, stopped=server.vm_state == states.STOPPED, cross_cell=crosses)
    start_action(
        api,
        ctx,
        found,
        "migrate",
        lambda c: migration_setup.add_record(c, ctx, server, move, "migration", "pre-migrating"),
    )
    return move.migration


def confirm(
    api: ApiContext, ctx: Context, found: FoundServer, action: str = "confirmResize", *, if_healthy: bool = False
) -> None:
    """Start confirming a resize, which deletes the original guest, if the server's host says that it has the copy.

    if_healthy: the copy must also work, as is required of a confirmation that no user has asked for.
    Raises NotResized, SourceHostDown, DestinationDown, CopyMissing, and the errors of `start_action`.
    """
    migration = _get_unconfirmed_migration(api, ctx, found, action)
    copy = unconfirmed_resize.require_copy(api, found.server, migration)
    if if_healthy:
        _check_power_state(found.server, migration, copy.power_state)

    def decide(connection: Connection) -> NoParams:
        _claim_migration(connection, migration, action, "confirming")
        return NO_PARAMS

    start_action(api, ctx, found, action, decide, host=migration.source_compute)


def confirm_if_healthy(api: ApiContext, ctx: Context, found: FoundServer, action: str = "confirmResize") -> None:
    """Confirm a resize automatically, if the server's host says that the new guest works.

    It must run, unless the server was stopped before the resize, or has been paused or suspended since a reset of its
    state. Raises the errors of `confirm`.
    """
    confirm(api, ctx, found, action, if_healthy=True)


def _check_power_state(server: Server, migration: Migration, power_state: int) -> None:
    stopped = msgspec.convert(migration.revert, Move).stopped
    expected = states.SHUTDOWN if stopped else _POWER_STATES_OF_USERS.get(server.vm_state)
    if power_state not in (states.RUNNING, expected):
        name = states.POWER_NAMES[power_state].lower()
        raise actions.WrongState(action="confirmResize", server=server.uuid, what="power state", value=name)


def revert(api: ApiContext, ctx: Context, found: FoundServer) -> None:
    """Start reverting a resize. After a reset of the server's state, that is possible only if the copy is lost.

    Raises NotResized, SourceHostDown, DestinationDown, quota errors and those of `start_action`.
    """
    server, action = found.server, "revert-after-reset" if _has_lost_copy(api, found) else "revertResize"
    migration = _get_unconfirmed_migration(api, ctx, found, action)
    agent = hosts.get_agent_uncached(api, server.host or "")
    if agent is not None and not (agent.alive or agent.forced_down):
        raise unconfirmed_resize.DestinationDown(server=server.uuid)
    move = msgspec.convert(migration.revert, Move)
    assert move.destination is not None
    move = msgspec.structs.replace(move, flavor=(flavor := move.destination.flavor))

    def decide(connection: Connection) -> Move:
        _claim_migration(connection, migration, action, "reverting")
        return move

    def roll_back(connection: Connection) -> None:
        migrations.update(connection, migration.uuid, {"status": "finished"})

    call = begin_call(api, ctx, found, action, decide)
    with call.guard(refused=roll_back):
        _charge_quota(api, found.server, flavor)
    call.proceed(move, remove=lambda: refund(call))


def _has_lost_copy(api: ApiContext, found: FoundServer) -> bool:
    """Return whether a server was reset after a resize, and has lost the copy. Raises DestinationDown."""
    server, cell = require_cell(found)
    if server.vm_state == states.RESIZED:
        return False
    with api.cells.database(cell).read() as connection:
        migration = migrations.find_unconfirmed(connection, server.uuid)
    if migration is None:
        return False
    if unconfirmed_resize.is_lost(hosts.get_agent_uncached(api, server.host or "")):
        return True
    try:
        unconfirmed_resize.require_copy(api, server, migration)
    except unconfirmed_resize.CopyMissing:
        return True
    return False


def _get_unconfirmed_migration(api: ApiContext, ctx: Context, found: FoundServer, action: str) -> Migration:
    """Return the migration that awaits confirmation or revert, after checking that the action is allowed."""
    server, cell = require_cell(found)
    actions.check(api, actions.ROWS[action], server, ctx)
    with api.cells.database(cell).read() as connection:
        migration = migrations.find_unconfirmed(connection, server.uuid)
        current = servers.read(connection, server.uuid) if migration is None else None
    if migration is None:
        actions.check(api, actions.ROWS[action], current or server, ctx)  # a concurrent request may have won
        raise NotResized(server=server.uuid)
    agent = hosts.get_agent_uncached(api, migration.source_compute or "")
    if action != "confirm-after-reset" and (agent is None or not agent.up):
        raise SourceHostDown(server=server.uuid)
    return migration


def _claim_migration(connection: Connection, migration: Migration, action: str, status: str) -> None:
    """Set the migration's status to confirming or reverting; raise WrongState if a concurrent request won.

    A confirmation sets no task_state, so the migration's status is what serializes the two requests.
    """
    servers.lock(connection, migration.instance_uuid)
    if not migrations.update(connection, migration.uuid, {"status": status}, statuses=("finished",)):
        current = migrations.get(connection, migration.uuid) or migration
        action_name = actions.ROWS[action].action
        raise actions.WrongState(
            action=action_name, server=current.instance_uuid, what="migration status", value=current.status
        )
