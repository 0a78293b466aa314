"""The step `connect` of a migration or resize: gives the destination access to shares, volumes and ports.

Volumes get a second attachment, so that they stay reserved for the server whichever of the two is deleted later.
"""

from __future__ import annotations

from functools import partial
from typing import Final

from msgspec.structs import replace

from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.network.port_binding import Vif, refresh_vif_networks
from kilonova.compute.servers.storage import boot_devices
from kilonova.core.pci.ports import with_device
from kilonova.core.server import BlockDevice, Server, ServerShare
from kilonova.db.queries import block_devices
from kilonova.workflows.engine.step import TRIES, Done, Outcome, Step
from kilonova.workflows.moves.state import (
    MoveRun,
    MoveState,
    MoveStep,
    get_destination,
    get_destination_host,
    get_selection,
    get_source,
    get_source_host,
)
from kilonova.workflows.moves.sync_services import bind_ports, sync_if_lease_lost, sync_volumes
from kilonova.workflows.steps import agent_commands, disks, guest_shares, port_devices, ports, share_access
from kilonova.workflows.steps.guest_spec import get_server

_SHARE_ADDRESS: Final = "share_address"  # key of the note with the destination's address


def connect(api: ApiContext, run: MoveRun) -> Outcome[MoveState]:
    """Connect the server's shares, volumes and ports to the destination host.

    Raises AccessRefused, BindingFailed, NoPortDevice or HostUnreachable if a share, a port or the host fails.
    """
    shares = _get_destination_shares(api, run)
    if pending := [share for share in shares if not share_access.grant(api, share)]:
        return share_access.wait(api, run, pending[0], "not active yet")
    server = with_port_devices(api, run, build_destination_server(api, run))
    devices = attach_volumes(api, run, server)
    vifs = bind_ports(api, server, refresh_vif_networks(api, server.network_info))
    ports.check_bound(vifs)
    mounts = tuple(guest_shares.describe_with_key(api, share) for share in shares)
    return Done(MoveState(vifs=tuple(vifs), devices=devices, shares=shares, mounts=mounts))


def disconnect(api: ApiContext, run: MoveRun) -> None:
    """Bind the ports to the source again, and disconnect volumes and shares from the destination."""
    server = get_server(api, run)
    bind_ports(api, server, server.network_info)
    sync_volumes(api, run)
    if _SHARE_ADDRESS in run.notes:
        revoke_shares(api, run, _get_destination_shares(api, run), kept=run.state.source_shares)
        run.note(_SHARE_ADDRESS, None)


def build_destination_server(api: ApiContext, run: MoveRun) -> Server:
    """Return the server as it will be after migration: with the destination's host, flavor and port resources."""
    server, destination = get_server(api, run), get_destination(run)
    vifs = [_set_resources(vif, destination.ports.get(vif["id"], {})) for vif in server.network_info]
    return replace(server, network_info=vifs, **destination.columns)


def with_port_devices(api: ApiContext, run: MoveRun, server: Server) -> Server:
    """Return the destination's server with the functions that its SR-IOV and vDPA ports have on that host.

    The original guest of a resize has kept its functions, and a server without a host has none.
    """
    destination = get_destination(run)
    devices = destination.port_devices
    missing = [vif for vif in server.network_info if "pci_request" in vif and vif["id"] not in devices]
    if missing and server.host:
        selection = get_selection(run) if run.state.selections else None
        requests = destination.pci_requests if selection else None
        devices = devices | port_devices.choose(api, run, server, missing, selection, requests)
    vifs = [
        vif | {"profile": with_device(vif["profile"], devices.get(vif["id"], {}))} if "pci_request" in vif else vif
        for vif in server.network_info
    ]
    return replace(server, network_info=vifs)


def _set_resources(vif: Vif, port: Vif) -> Vif:
    profile = {key: value for key, value in vif["profile"].items() if key != "allocation"}
    if port:
        profile["allocation"] = port["allocation"]
    return vif | {"profile": profile, "resources": port.get("resources", {})}


def attach_volumes(api: ApiContext, run: MoveRun, server: Server) -> tuple[BlockDevice, ...]:
    """Attach the volumes to `server.host`, or only reserve them if it is None. Returns the updated block devices."""
    devices = block_devices.list_for_server(api.cells.database(run.database), run.subject)
    if get_destination(run).flavor.swap != get_source(run).flavor.swap:
        devices = boot_devices.replace_swap(devices, get_destination(run).flavor.swap)
    if server.host == get_source_host(run):  # the volume service refuses a second attachment to the same host
        return tuple(devices)
    sync_volumes(api, run)  # an earlier call may have left attachments
    volumes = [device for device in devices if device.volume_id]
    attached = {one.uuid: one for one in api.call_all([partial(_attach, api, run, server, one) for one in volumes])}
    return tuple(attached.get(device.uuid, device) for device in devices)


def _attach(api: ApiContext, run: MoveRun, server: Server, device: BlockDevice) -> BlockDevice:
    attachment = disks.attach(api, run.ctx, server, device.volume_id or "", device.device_name, may_exist=False)
    return replace(device, attachment_id=attachment["id"], connection_info=disks.dump_connection_info(attachment))


def _get_destination_shares(api: ApiContext, run: MoveRun) -> tuple[ServerShare, ...]:
    """Return a migrating server's Manila shares, with the access rules that the destination host needs.

    An NFS rule names a host's address, so it changes. A CEPHFS rule names a user that belongs to the server, so it
    stays the same.
    """
    shares, host = run.state.source_shares, get_destination_host(run)
    if shares and host and _SHARE_ADDRESS not in run.notes:
        run.note(_SHARE_ADDRESS, share_access.get_host_address(api, run.ctx, host))
    return tuple(
        replace(share, access_to=run.notes.get(_SHARE_ADDRESS)) if share.share_proto == "NFS" else share
        for share in shares
    )


def revoke_shares(
    api: ApiContext, run: MoveRun, shares: tuple[ServerShare, ...], kept: tuple[ServerShare, ...]
) -> None:
    """Start revoking a host's access to a migrating server's Manila shares.

    kept: the access rules to leave in place, because they are still needed.
    """
    for share in shares:
        if share not in kept:
            share_access.revoke(api, api.cells.database(run.database), share)


CONNECT: Final[MoveStep] = Step(
    "connect",
    sync_if_lease_lost(agent_commands.retry_while_unreachable(connect, get_destination_host)),
    sync_if_lease_lost(disconnect),
    why="No guest runs while ports, volumes and shares change their host. The undo keeps the source's attachments.",
    tries=TRIES,
)
