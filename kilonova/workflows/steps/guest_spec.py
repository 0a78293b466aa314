"""Builds the `GuestSpec` that hypervisors get, from the server's rows and the current state of ports and volumes."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from kilonova.bus.guest import Disk, GuestSpec, Image, Vif
from kilonova.compute.accelerators import has_devices
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.lookup import ServerNotFound
from kilonova.core.instance_names import format_instance_name
from kilonova.core.pci.requests import from_json
from kilonova.core.server import DISK_POOL, OWNER_PROJECT_NAME, OWNER_USER_NAME, BlockDevice, Server, ServerExtra
from kilonova.db.queries import block_devices, servers
from kilonova.db.queries.workflows import journal
from kilonova.sql.connection import Connection
from kilonova.workflows.engine import state_machine
from kilonova.workflows.engine.step import AnyRun, Parked
from kilonova.workflows.steps import accelerators, disks, guest_shares, ports

_NOTE = "connections"


def get_server(api: ApiContext, run: AnyRun) -> Server:
    """Return the workflow's server. Raises ServerNotFound if it was deleted."""
    server = servers.get(api.cells.database(run.database), run.subject)
    if server is None:
        raise ServerNotFound(server=run.subject)
    return server


def build_guest(
    api: ApiContext,
    server: Server,
    extra: ServerExtra,
    vifs: Sequence[dict[str, Any]],
    disks: Sequence[Disk],
    password: str | None = None,
) -> GuestSpec:
    """Build the `GuestSpec` of a server with the given interfaces and disks.

    vifs: in the form that `workflows.steps.ports` returns.
    """
    return describe_guest(api.settings.instance_name_template, server, extra, vifs, disks, password)


def describe_guest(
    name_template: str,
    server: Server,
    extra: ServerExtra,
    vifs: Sequence[dict[str, Any]],
    disks: Sequence[Disk],
    password: str | None = None,
) -> GuestSpec:
    """Return what `build_guest` does, without a cloud. name_template: `[DEFAULT] instance_name_template`."""
    return GuestSpec(
        uuid=server.uuid,
        name=server.display_name,
        hostname=server.hostname,
        project_id=server.project_id,
        user_id=server.user_id,
        vcpus=server.vcpus,
        memory_mb=server.memory_mb,
        root_gb=server.root_gb,
        ephemeral_gb=server.ephemeral_gb,
        swap_mb=int(server.flavor.get("swap") or 0),
        image=Image(server.image_ref, server.image_properties),
        flavor=server.flavor,
        vifs=msgspec.convert(tuple(vifs), tuple[Vif, ...]),
        disks=tuple(disks),
        metadata=server.metadata,
        admin_password=password,
        user_data=extra.user_data,
        key_data=server.key_data,
        config_drive=server.config_drive,
        pci_requests=from_json(extra.pci_requests) if extra.pci_requests else (),
        strict=server.strict_hardware,
        instance_name=format_instance_name(name_template, server),
        user_name=server.system_metadata.get(OWNER_USER_NAME, ""),
        project_name=server.system_metadata.get(OWNER_PROJECT_NAME, ""),
        disk_pool=server.system_metadata.get(DISK_POOL, ""),
    )


def store_choices(connection: Connection, uuid: str, choices: Mapping[str, str] | None) -> None:
    """Add what a host has chosen for a guest to its server's system metadata: see `virt.guest_specs.Choices`."""
    if choices:
        servers.lock(connection, uuid)
        if (server := servers.read(connection, uuid)) is not None:
            servers.update(connection, uuid, {"system_metadata": server.system_metadata | dict(choices)})


def with_root_image(guest: GuestSpec, image: Image) -> GuestSpec:
    """Return the guest with a root disk that is made from another image."""
    changed = (
        msgspec.structs.replace(disk, image_id=image.id) if disk.boot_index == 0 and disk.source == "image" else disk
        for disk in guest.disks
    )
    return msgspec.structs.replace(guest, image=image, disks=tuple(changed))


def refresh_connections(api: ApiContext, run: AnyRun) -> Parked | None:
    """Fetch the current port bindings, volume connection_info, accelerators and shares of a workflow's server.

    They are fetched once per workflow. Returns a wait instead while Manila restores the access to a share.

    Raises AttachmentNotFound, AcceleratorsMissing or Unavailable.
    """
    if _NOTE in run.notes:
        return None
    unconfirmed = _list_unconfirmed_ports(api, run)  # before the server: a refusal deletes both in one transaction
    server = servers.get(api.cells.database(run.database), run.subject)
    if server is None:
        return None
    if (pause := guest_shares.load_for_start(api, run)) is not None:
        return pause
    mapped = _list_devices_to_connect(api, run)
    attachments = {
        device.uuid: api.volumes.show_attachment(None, device.attachment_id)  # an administrator's project has no rights
        for device in mapped
        if device.attachment_id
    }
    # Of a volume that Nova has attached before Queens, only the block device has the connection.
    attachments = {
        key: row for key, row in attachments.items() if row.get("connection_info") or row["status"] != "attached"
    }
    connections: dict[str, Any] = {
        "vifs": ports.get_current_vifs(api, server, unconfirmed),
        "disks": msgspec.to_builtins([disks.to_disk(device, attachments.get(device.uuid)) for device in mapped]),
        "volumes": {uuid: disks.dump_connection_info(attachment) for uuid, attachment in attachments.items()},
    }
    if has_devices(server):
        connections["accelerators"] = accelerators.describe_bound(api, server)
    run.note(_NOTE, connections)
    return None


def _list_unconfirmed_ports(api: ApiContext, run: AnyRun) -> set[str]:
    """Return the ports that are being attached, but that Neutron is not known to have given to the server."""
    database, tables = api.database(run.database)
    with database.read() as connection:
        attaches = journal.read_live_params(connection, tables, run.subject, "attach_interface").values()
    return {params["vif"]["id"] for params in attaches if params.get("vif") and not params.get("answered", True)}


def _list_devices_to_connect(api: ApiContext, run: AnyRun) -> list[BlockDevice]:
    """Return the block devices of a starting guest.

    A volume is left out once Cinder has accepted its detach, because it may be released already.
    """
    database, tables = api.database(run.database)
    with database.read() as connection:  # before the devices: a detach deletes its device when it ends
        detaches = journal.read_live_params(connection, tables, run.subject, "detach_volume")
        rows = [journal.Journal(database, tables, me="").load(connection, id_) for id_ in detaches]
    undone = {row.id for row in rows if row is not None and state_machine.decode(row.log).back is not None}
    leaving = {
        params["device"]["uuid"]
        for id_, params in detaches.items()
        if params.get("answered", True) and id_ not in undone
    }
    devices = block_devices.list_for_server(database, run.subject)
    return [device for device in devices if device.uuid not in leaving and not _is_unreserved(device)]


def _is_unreserved(device: BlockDevice) -> bool:
    """Return whether a volume is being attached, and has no attachment yet. If that fails, nothing is detached."""
    return bool(device.volume_id) and not (device.attachment_id or device.connection_info or device.boot_index == 0)


def has_refreshed_connections(run: AnyRun) -> bool:
    """Return whether this workflow has called `refresh_connections`."""
    return _NOTE in run.notes


def get_current_vifs(run: AnyRun) -> list[dict[str, Any]]:
    """Return the interfaces that `refresh_connections` has read."""
    vifs: list[dict[str, Any]] = run.notes[_NOTE]["vifs"]
    return vifs


def build_current_guest(
    api: ApiContext, run: AnyRun, password: str | None = None, *, verify_image: bool = False
) -> GuestSpec:
    """Return the guest with the connections that `refresh_connections` has read.

    verify_image: include the server's trusted certificates, for a guest that gets a new root disk.
    """
    database = api.cells.database(run.database)
    server = get_server(api, run)
    extra = servers.get_extras(database, [run.subject]).get(run.subject, ServerExtra())
    connections = run.notes[_NOTE]
    guest = build_guest(
        api, server, extra, connections["vifs"], msgspec.convert(connections["disks"], tuple[Disk, ...]), password
    )
    return msgspec.structs.replace(
        guest,
        accelerators=tuple(connections.get("accelerators", ())),
        shares=guest_shares.get_loaded(run),
        trusted_certs=tuple(extra.trusted_certs or ()) if verify_image else (),
    )


def build_stored_guest(api: ApiContext, run: AnyRun) -> GuestSpec:
    """Return a guest's spec with the port bindings and volume connection_info stored at its last start.

    With this spec, the guest can be restarted while Neutron or Cinder is unreachable.
    """
    server = get_server(api, run)
    extra = servers.get_extras(api.cells.database(run.database), [run.subject]).get(run.subject, ServerExtra())
    guest_shares.load(api, run, keys=True)
    guest = build_guest(api, server, extra, server.network_info, get_stored_disks(api, run))
    return msgspec.structs.replace(guest, shares=guest_shares.get_loaded(run))


def get_stored_disks(api: ApiContext, run: AnyRun) -> tuple[Disk, ...]:
    """Return a guest's disks with the volume connection_info stored at its last start, for destroying the guest."""
    mapped = block_devices.list_for_server(api.cells.database(run.database), run.subject)
    return tuple(disks.to_disk(device) for device in mapped)


def store_connections(run: AnyRun, connection: Connection) -> None:
    """Store the networks and the volume connections with which the guest was started."""
    ports.store_networks(connection, run.subject, run.notes.get(_NOTE, {}).get("vifs", ()))
    for device, text in run.notes.get(_NOTE, {}).get("volumes", {}).items():
        block_devices.update(connection, device, connection_info=text)
