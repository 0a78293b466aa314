"""Decides which commands carry the user's token to an agent, which needs it to read keys and certificates."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from msgspec.structs import replace

from kilonova.bus.guest import Disk, GuestSpec
from kilonova.bus.guest_commands import CommandId, DeviceChange, MigrateDiskAndPowerOff, Power, Rebuild, Rescue, Spawn
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.password_encryption import PasswordUnreadable
from kilonova.core import json
from kilonova.core.server import Server
from kilonova.db.queries import block_devices, servers
from kilonova.db.queries.workflows.new_workflow import ActionRecord


def has_tpm(extra_specs: Mapping[str, Any], image_properties: Mapping[str, Any]) -> bool:
    """Return whether a flavor and an image ask for an emulated TPM."""
    return bool(extra_specs.get("hw:tpm_version") or image_properties.get("hw_tpm_version"))


def is_signed(image_properties: Mapping[str, Any]) -> bool:
    """Return whether an image names a certificate in the key manager."""
    return "img_signature_certificate_uuid" in image_properties


def choose_certificates(api: ApiContext, requested: list[str] | None, *, is_bfv: bool) -> list[str] | None:
    """Return the trusted certificates to store for a server: the requested ones, or else the cloud's default."""
    settings = api.settings
    if requested or is_bfv or not (settings.verify_glance_signatures and settings.enable_certificate_validation):
        return requested
    return list(settings.default_trusted_certificate_ids) or None


def may_have_keys(server: Server) -> bool:
    """Return whether a start of the server may need a secret. Its row does not show which volumes are encrypted."""
    return bool(server.attachments) or is_signed(server.image_properties) or _has_tpm(server)


def add_token(api: ApiContext, order: ActionRecord, request: Any) -> Any:
    """Return a command for an agent with the workflow's user token, if the agent may need it for this command."""
    if order.sealed_token is None or not _needs_token(api, order.row, request):
        return request
    try:
        return replace(request, ticket=replace(request.ticket, user_token=api.passwords.open(order.sealed_token)))
    except PasswordUnreadable:
        return request  # the agent says which key it cannot read


def _needs_token(api: ApiContext, action: str | None, request: Any) -> bool:
    match request:
        case Spawn() | Rebuild() if is_signed(request.guest.image.properties):
            return True
        case Rescue() if is_signed(request.image.properties):
            return True
        case DeviceChange(attach=True, disk=Disk() as disk):
            return _has_encrypted([disk])
        case Power() if action in ("resume", "reboot-soft"):  # the host has the keys of attached volumes
            return _needs_stored_keys(api, request.ticket, volumes=False)
        case MigrateDiskAndPowerOff():
            return _needs_stored_keys(api, request.ticket, volumes=True)
    guest: GuestSpec | None = getattr(request, "guest", None)
    return guest is not None and (
        _has_encrypted(guest.disks) or has_tpm(guest.flavor.get("extra_specs") or {}, guest.image.properties)
    )


def _needs_stored_keys(api: ApiContext, ticket: CommandId, *, volumes: bool) -> bool:
    database = api.cells.database(ticket.database)
    if (server := servers.get(database, ticket.server)) is None:
        return False
    devices = block_devices.list_for_server(database, server.uuid) if volumes and server.attachments else ()
    disks = (Disk(connection=json.loads(device.connection_info or "{}")) for device in devices)
    return _has_tpm(server) or _has_encrypted(disks)


def _has_tpm(server: Server) -> bool:
    return has_tpm(server.flavor.get("extra_specs") or {}, server.image_properties)


def _has_encrypted(disks: Iterable[Disk]) -> bool:
    return any(disk.connection_data.get("encrypted") for disk in disks)
