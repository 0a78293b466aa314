"""Lists the resources of a test cloud and asserts that they are exactly those the surviving servers need."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import Any, Final

import msgspec
import sqlalchemy as sa

from kilonova.compute.accelerators import has_devices
from kilonova.compute.servers.migration_setup import Move
from kilonova.compute.servers.storage import volume_backed_snapshot
from kilonova.compute.servers.storage.block_device_volumes import DEVICE_METADATA_KEY
from kilonova.core import json, states
from kilonova.core.pci.ports import get_arq
from kilonova.core.server import BlockDevice, Server, boots_from_volume
from kilonova.db import api_schema, cell_schema
from kilonova.db.queries import block_devices, build_requests, host_recoveries, migrations, quota_usage, servers, shares
from kilonova.embedded.images.tables import IMAGES
from kilonova.embedded.network.tables import INACTIVE_BINDINGS, PORTS
from kilonova.embedded.volumes.tables import ATTACHMENTS, SNAPSHOTS, VOLUMES
from kilonova.placement.store import schema as placement
from kilonova.virt.simulated.snapshots import is_frozen
from tests.workflows.cloud import Cloud
from tests.workflows.harness import live_rows

STABLE: Final[dict[str, tuple[int, ...]]] = {
    states.ACTIVE: (states.RUNNING,),
    states.PAUSED: (states.POWER_PAUSED,),
    states.SUSPENDED: (states.POWER_SUSPENDED,),
    states.STOPPED: (states.SHUTDOWN,),
    states.RESCUED: (states.RUNNING,),
    states.RESIZED: (states.RUNNING, states.SHUTDOWN),
    states.SOFT_DELETED: (states.SHUTDOWN,),
    states.SHELVED: (states.SHUTDOWN,),
    states.SHELVED_OFFLOADED: (states.SHUTDOWN,),
}  # fmt: skip
"""The vm_states in which a server may stay, with the power states that its guest may have then. ERROR allows any."""


def get_live_servers(cloud: Cloud) -> dict[str, tuple[str, Server]]:
    """Return the servers that are not deleted, as {uuid: (cell database name, server)}."""
    found = {}
    for name in ("cell0", "cell1"):
        with cloud.files[name].read() as c:
            for row in c.execute(sa.select(*servers.COLUMNS).where(cell_schema.instances.c.deleted == sa.false())):
                server = servers.from_row(row)
                assert server.uuid not in found, f"{server.uuid} is in two cells"
                found[server.uuid] = (name, server)
    return found


def get_server(cloud: Cloud, uuid: str) -> Server:
    """Return a server that is not deleted."""
    return get_live_servers(cloud)[uuid][1]


def _rows(cloud: Cloud, name: str, statement: Any) -> list[Any]:
    with cloud.files[name].read() as c:
        return list(c.execute(statement))


def allocations(cloud: Cloud) -> set[tuple[str, str, str, int]]:
    """Return all allocations as (consumer, provider, resource class, used) tuples."""
    a, consumer, provider = placement.allocations.c, placement.consumers.c, placement.resource_providers.c
    kind = placement.resource_classes.c
    statement = sa.select(consumer.uuid, provider.uuid, kind.name, a.used).where(
        a.consumer_id == consumer.id, a.provider_id == provider.id, a.class_id == kind.id
    )
    return {(str(row[0]), str(row[1]), row[2], row[3]) for row in _rows(cloud, "placement", statement)}


def providers(cloud: Cloud) -> tuple[int, int]:
    """Return the number of resource providers and the total number of their aggregate memberships."""
    every, joined = placement.resource_providers, placement.provider_aggregates
    return len(_rows(cloud, "placement", sa.select(every.c.id))), len(_rows(cloud, "placement", sa.select(joined)))


def is_usage_consistent(cloud: Cloud) -> bool:
    """Return whether Placement's usage counters agree with its allocations."""
    a, i = placement.allocations.c, placement.inventories.c
    total = sa.select(sa.func.coalesce(sa.func.sum(a.used), 0)).scalar_subquery()
    return bool(_rows(cloud, "placement", sa.select(sa.func.sum(i.used) == total))[0][0])


def group_hosts(cloud: Cloud) -> set[tuple[str, str]]:
    """Return the (server, host) reservations of all server group members."""
    held = api_schema.instance_group_host.c
    return {(row[0], row[1]) for row in _rows(cloud, "api", sa.select(held.instance_uuid, held.host))}


def violated_groups(cloud: Cloud) -> dict[str, Counter[str]]:
    """Return the server groups whose policy is violated, with the number of members on each host."""
    group, policy, held = api_schema.instance_groups, api_schema.instance_group_policy, api_schema.instance_group_host
    joined = sa.select(group.c.uuid, policy.c.policy, policy.c.rules, held.c.host, held.c.instance_uuid)
    hosts: dict[tuple[str, str, int], Counter[str]] = {}
    members: dict[str, set[str]] = {}  # the only member of an affinity group has two hosts while it moves
    for row in _rows(cloud, "api", joined.join(policy).join(held)):
        members.setdefault(row.uuid, set()).add(row.instance_uuid)
        most = json.loads(row.rules).get("max_server_per_host", 1)
        hosts.setdefault((row.uuid, row.policy, most), Counter())[row.host] += 1
    return {
        uuid: count
        for (uuid, policy, most), count in hosts.items()
        if (policy == "anti-affinity" and max(count.values()) > most)
        or (policy == "affinity" and len(count) > 1 and len(members[uuid]) > 1)
    }


def ports(cloud: Cloud) -> dict[str, tuple[str, str]]:
    """Return the ports owned by servers, as {id: (device, host)}."""
    found = _rows(cloud, "network", sa.select(PORTS).where(PORTS.c.device_owner.like("compute:%")))
    return {row.id: (row.device_id, row.binding_host_id) for row in found}


def attachments(cloud: Cloud) -> dict[str, tuple[str, str]]:
    """Return all volume attachments, as {id: (volume, server)}."""
    return {row.id: (row.volume_id, row.instance_uuid) for row in _rows(cloud, "volumes", sa.select(ATTACHMENTS))}


def volumes(cloud: Cloud) -> dict[str, tuple[str, str | None]]:
    """Return all volumes, as {id: (status, the block device it was created for)}."""
    found = _rows(cloud, "volumes", sa.select(VOLUMES))
    return {row.id: (row.status, row.metadata.get(DEVICE_METADATA_KEY)) for row in found}


def snapshots(cloud: Cloud) -> dict[str, Any]:
    """Return the image rows of all server snapshots, by ID."""
    with cloud.files["images"].read() as c:
        return {row["id"]: row for row in IMAGES.find(c, {}) if "instance_uuid" in row["properties"]}


def guests(cloud: Cloud) -> set[tuple[str, str]]:
    """Return all guests as (server, host) pairs."""
    return {(guest.server, host) for host in cloud.driver.hosts() for guest in cloud.guests_on(host)}


def assert_stable(
    cloud: Cloud,
    *,
    kept_volumes: frozenset[str] = frozenset(),
    guestless: frozenset[str] = frozenset(),
    failed: frozenset[str] = frozenset(),
    broken: frozenset[str] = frozenset(),
) -> dict[str, Server]:
    """Assert that all servers and guests are in a stable state, and that no resource is leaked or missing.

    kept_volumes: the user's own volumes, which may exist without a server. guestless: servers that have lost their
    guest but kept everything else. failed: servers with a failed action, whose guest may have changed. broken: servers
    in ERROR, which may have lost their guest.
    """
    alive = get_live_servers(cloud)
    assert live_rows(cloud.api) == []
    for name, server in alive.values():
        _assert_settled(cloud, name, server, any_power=server.uuid in guestless | failed)
    on_hosts = [server for _, server in alive.values() if server.host]
    originals = _originals(cloud, alive)
    left = {(server.uuid, server.host) for server in originals.values()}
    assert allocations(cloud) == {
        (migration, *one[1:]) for migration, server in originals.items() for one in _needed(cloud, server)
    } | {one for server in on_hosts for one in (*_needed(cloud, server), *cloud.cyborg.used_by(server.uuid))}
    assert {arq["instance_uuid"] for arq in cloud.cyborg.arqs.values()} == {
        server.uuid for server in on_hosts if has_devices(server)
    }
    named = [row[0].get("arq_uuid") for row in _rows(cloud, "network", sa.select(PORTS.c.binding_profile))]
    stored = [get_arq(vif) for server in on_hosts for vif in server.network_info if "accelerator" in vif["vnic_type"]]
    assert sorted(filter(None, named)) == sorted(stored), "the ports name other ARQs than their servers"
    assert set(stored) <= cloud.cyborg.arqs.keys()
    assert all(arq["state"] == "Bound" for arq in cloud.cyborg.arqs.values())
    assert is_usage_consistent(cloud)
    members = set(_rows(cloud, "api", sa.select(api_schema.instance_group_member.c.instance_uuid)))
    used = left | {(server.uuid, server.host) for server in on_hosts}
    assert group_hosts(cloud) == {(server, host) for server, host in used if (server,) in members}
    assert violated_groups(cloud) == {}
    assert _rows(cloud, "network", sa.select(INACTIVE_BINDINGS)) == []
    assert not any("migrating_to" in row[0] for row in _rows(cloud, "network", sa.select(PORTS.c.binding_profile)))
    connected = [server for _, server in alive.values() if server.host or server.vm_state == states.SHELVED_OFFLOADED]
    assert ports(cloud) == {
        vif["id"]: (server.uuid, server.host or "") for server in connected for vif in server.network_info
    }
    there = {(server, host) for server, host in guests(cloud) if server not in broken}
    assert there == {(server, host) for server, host in used if server not in guestless | broken}
    for server in on_hosts:
        if (server.uuid, server.host) in there:
            nics = cloud.driver.diagnostics(str(server.host), server.uuid).nics
            assert {nic.mac_address for nic in nics} == {vif["mac"] for vif in server.network_info}
    _assert_images(cloud, on_hosts)
    _assert_snapshots(cloud, [server for _, server in alive.values()])
    _assert_volumes(cloud, connected, kept_volumes)
    _assert_shares(cloud, [server for _, server in alive.values()], failed)
    _assert_api(cloud, alive)
    _assert_journal(cloud)
    return {uuid: server for uuid, (_, server) in alive.items()}


def _originals(cloud: Cloud, alive: dict[str, tuple[str, Server]]) -> dict[str, Server]:
    """Return the pre-resize state of each server with an unconfirmed resize, by migration ID.

    Asserts that no other migration is in progress.
    """
    assert running_twice(cloud) == []
    with cloud.files["cell1"].read() as connection:
        found = migrations.list_unfinished(connection)
    if any(one.status == "done" for one in found):  # the old host of an evacuation deletes its guest
        cloud.rounds.run("migrations")
    originals = {}
    for one in found:
        if one.status != "done":
            assert one.status == "finished", f"a migration is {one.status}"
            source, (_, server) = msgspec.convert(one.revert, Move).destination, alive[one.instance_uuid]
            assert source is not None
            originals[one.uuid] = msgspec.structs.replace(
                server, network_info=list(source.ports.values()), **source.columns
            )
    waiting = {uuid for uuid, (_, server) in alive.items() if server.vm_state == states.RESIZED}
    assert waiting <= {server.uuid for server in originals.values()}, "VERIFY_RESIZE without a migration"
    if not hasattr(cloud, "process") or cloud.process.agent is not None:  # simulated hypervisors outlive their agent
        aside = sum(server.host == alive[server.uuid][1].host for server in originals.values())
        counted = sum(usage.guests for usage in cloud.driver.usage(cloud.driver.hosts()).values())
        assert counted == len(guests(cloud)) + aside, "a host has kept a second version of a guest, or lost it"
    return originals


def running_twice(cloud: Cloud) -> list[str]:
    """The servers of which more than one guest runs."""
    every = [guest for host in cloud.driver.hosts() for guest in cloud.guests_on(host)]
    running = Counter(guest.server for guest in every if guest.power_state == states.RUNNING)
    return [server for server, count in running.items() if count > 1]


def _assert_settled(cloud: Cloud, name: str, server: Server, *, any_power: bool) -> None:
    assert server.vm_state in (*STABLE, states.ERROR), server.vm_state
    assert server.task_state is None, server.task_state
    if server.vm_state == states.ERROR:
        fault = servers.get_faults(cloud.files[name], [server.uuid]).get(server.uuid)
        assert fault is not None, "an ERROR without a fault"
        assert fault.message
        # a server that was never ACTIVE holds nothing, one that was keeps all it had
        assert bool(server.host) == bool(server.launched_at), (server.host, server.launched_at)
        assert server.host or (server.network_info, server.attachments) == ([], [])
        return
    assert (name, bool(server.launched_at)) == ("cell1", True)
    assert bool(server.host and server.node) == (server.vm_state != states.SHELVED_OFFLOADED)
    if server.power_state == states.NOSTATE and _is_left_behind(cloud, server):
        assert server.uuid in {guest.server for guest in cloud.guests_on(server.host)}, "it has lost its guest"
    elif not any_power and server.host:
        power = {guest.server: guest.power_state for guest in cloud.guests_on(server.host)}
        assert power.get(server.uuid, states.NOSTATE) == server.power_state, "the guest is not as its server"
        assert server.power_state in STABLE[server.vm_state], (server.vm_state, server.power_state)


def _is_left_behind(cloud: Cloud, server: Server) -> bool:
    """Whether an incomplete recovery has left an ACTIVE server on its fenced host, where its power state is unknown."""
    with cloud.files["cell1"].read() as connection:
        recovery = host_recoveries.find_latest(connection, server.host or "")
    return server.vm_state == states.ACTIVE and recovery is not None and recovery.status == "incomplete"


def _needed(cloud: Cloud, server: Server) -> list[tuple[str, str, str, int]]:
    wanted = {"VCPU": server.vcpus, "MEMORY_MB": server.memory_mb, "DISK_GB": server.root_gb + server.ephemeral_gb}
    if boots_from_volume(block_devices.list_for_server(cloud.files["cell1"], server.uuid)):
        wanted["DISK_GB"] = server.ephemeral_gb
    held = [(str(server.compute_id), wanted), *(row for vif in server.network_info for row in vif["resources"].items())]
    return [(server.uuid, host, name, amount) for host, row in held for name, amount in row.items() if amount]


def _assert_images(cloud: Cloud, on_hosts: list[Server]) -> None:
    """A server, its request spec, its root disk on record and its guest have the same image."""
    specs = build_requests.get_specs(cloud.files["api"], [server.uuid for server in on_hosts])
    with cloud.files["images"].read() as connection:
        bootable = {row["id"] for row in IMAGES.find(connection, {}) if not row["name"].endswith("-shelved")}
    for server in on_hosts:
        guest = cloud.driver._store.get(str(server.host), server.uuid)
        devices = block_devices.list_for_server(cloud.files["cell1"], server.uuid)
        local = [device.image_id for device in devices if device.boot_index == 0 and device.destination_type == "local"]
        images = {specs[server.uuid].image.id, server.system_metadata["image_base_image_ref"], *local}
        if guest is not None and server.image_ref:
            unshelved = guest.spec.image.id not in bootable  # from an image of its own root disk
            images |= {
                guest.spec.image.properties["base_image_ref"] if unshelved else guest.spec.image.id,
                server.image_ref,
            }
        assert specs[server.uuid].flavor.id == server.instance_type_id
        assert len(images) == 1, images


def _snapshots_for_images(cloud: Cloud) -> list[Any]:
    return [
        row
        for row in _rows(cloud, "volumes", sa.select(SNAPSHOTS))
        if volume_backed_snapshot.IMAGE_METADATA_KEY in row.metadata
    ]


def _assert_snapshots(cloud: Cloud, alive: list[Server]) -> None:
    """Assert that no image is incomplete, no guest is frozen, and no shelve image or volume snapshot leaks."""
    found = snapshots(cloud)
    assert {row["status"] for row in found.values()} <= {"active"}, "an image without data"
    mappings = [json.loads(row["properties"].get("block_device_mapping", "[]")) for row in found.values()]
    named = {entry["snapshot_id"] for entries in mappings for entry in entries} - {None}
    assert {row.id for row in _snapshots_for_images(cloud)} == named, "snapshots without an image"
    for server in alive:
        guest = cloud.driver._store.get(server.host, server.uuid) if server.host else None
        assert guest is None or not is_frozen(cloud.driver._store, guest), "a guest is left frozen"
    shelved = {server.system_metadata.get("shelved_image_id") for server in alive} - {None, ""}
    assert {image for image, row in found.items() if row["name"].endswith("-shelved")} == shelved


def _assert_volumes(cloud: Cloud, on_hosts: list[Server], kept: frozenset[str]) -> None:
    devices: list[tuple[Server, BlockDevice]] = [
        (server, device)
        for server in on_hosts
        for device in block_devices.list_for_server(cloud.files["cell1"], server.uuid)
        if device.destination_type == "volume"
    ]
    assert attachments(cloud) == {
        str(device.attachment_id): (device.volume_id, server.uuid) for server, device in devices
    }
    for server, device in devices:
        assert device.volume_id in {entry["id"] for entry in server.attachments}
        assert device.connection_info
    hosts = {row.id: row.attached_host for row in _rows(cloud, "volumes", sa.select(ATTACHMENTS))}
    assert hosts == {device.attachment_id: server.host for server, device in devices}, "a volume is on another host"
    hostless = {device.volume_id for server, device in devices if server.host is None}
    there = volumes(cloud)
    used = {str(device.volume_id) for _, device in devices}
    kept |= {row.volume_id for row in _snapshots_for_images(cloud)}  # a volume with snapshots cannot be deleted
    assert set(there) == used | kept, "volumes without a server"
    for volume, (status, _) in there.items():
        if not (volume in hostless and status == "reserved"):
            assert status == ("in-use" if volume in used else "available"), (volume, status)


def _assert_shares(cloud: Cloud, alive: Iterable[Server], failed: frozenset[str]) -> None:
    """Assert that access rules and mounts match the shares attached to the servers.

    A share in "error" may have access or not, and the guest of a server of which an action has failed may run or not.
    """
    for _ in range(2 if cloud.manila.rules else 0):  # an access rule takes a moment to go
        cloud.rounds.run("shares")
    found = [(server, share) for server in alive for share in shares.list_for_server(cloud.files["cell1"], server.uuid)]
    for server, share in found:
        if server.uuid not in failed:
            mounted = share.share_id in cloud.driver._store.list_mounted_shares(str(server.host), server.uuid)
            assert share.status in ("active" if mounted else "inactive", "error")
            assert mounted == (server.power_state == states.RUNNING)
    needed = {(share.share_id, share.access_to) for _, share in found if share.status != "error"}
    given = {(rule["share"], rule["access_to"]) for rule in cloud.manila.rules.values() if "deny" not in rule["state"]}
    assert needed <= given <= {(share.share_id, share.access_to) for _, share in found}


def _assert_api(cloud: Cloud, alive: dict[str, tuple[str, Server]]) -> None:
    assert _rows(cloud, "api", sa.select(api_schema.build_requests)) == []
    mapped = _rows(cloud, "api", sa.select(api_schema.instance_mappings))
    assert all(row.cell_uuid for row in mapped)
    counted = {row.instance_uuid for row in mapped if not row.queued_for_delete}
    needed = [server for _, server in alive.values() if server.vm_state != states.SOFT_DELETED]
    assert counted == {server.uuid for server in needed}, "what counts against the quota is not what there is"
    _assert_usage(cloud, needed)


def _assert_usage(cloud: Cloud, alive: Iterable[Server]) -> None:
    """Assert that the quota usage of each project and user equals the sum over its servers."""
    sums: Counter[tuple[str, str, str]] = Counter()
    for server in alive:
        for user in (quota_usage.ALL_USERS, server.user_id):
            for resource, amount in (("instances", 1), ("cores", server.vcpus), ("ram", server.memory_mb)):
                sums[server.project_id, user, resource] += amount
    recorded = _rows(cloud, "api", sa.select(api_schema.quota_usages))
    resources = quota_usage.Usage._fields
    assert sums == Counter({(row[0], row[1], name): getattr(row, name) for row in recorded for name in resources})


def _assert_journal(cloud: Cloud) -> None:
    for name in ("cell0", "cell1"):
        assert _rows(cloud, name, sa.select(cell_schema.workflow_events)) == []
        open_actions = sa.select(cell_schema.instance_actions).where(
            cell_schema.instance_actions.c.finish_time.is_(None)
        )
        open_events = sa.select(cell_schema.instance_actions_events).where(
            cell_schema.instance_actions_events.c.finish_time.is_(None)
        )
        assert _rows(cloud, name, open_actions) == []
        assert _rows(cloud, name, open_events) == []
