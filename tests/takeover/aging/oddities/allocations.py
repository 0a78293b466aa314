"""Oddities of Placement's allocations, consumers and providers."""

from tests.takeover.aging.catalogue import is_deleted, is_offloaded, is_placed, of_cloud, of_server
from tests.takeover.aging.old_cloud import LONG_AGO, ZERO_UUID

_VCPU, _MEMORY_MB, _DISK_GB = range(3)


def _find_provider(cloud, host):
    return cloud.placement.select("resource_providers", name=host)[0]["id"]


def _allocate(cloud, consumer, host, amounts=((_VCPU, 1), (_MEMORY_MB, 512))):
    placement = cloud.placement
    if not placement.select("consumers", uuid=consumer):
        placement.insert_like("consumers", placement.select("consumers")[0], uuid=consumer)
    for kind, used in amounts:
        row = {"resource_provider_id": _find_provider(cloud, host), "resource_class_id": kind, "used": used}
        placement.insert("allocations", consumer_id=consumer, created_at=LONG_AGO, **row)


@of_server("allocations", is_placed)
def no_allocations(server):
    server.cloud.placement.delete("allocations", consumer_id=server.uuid)
    server.cloud.placement.delete("consumers", uuid=server.uuid)


@of_server("allocations", is_placed)
def allocations_on_two_hosts(server):
    """Before Queens, a move doubled them."""
    _allocate(server.cloud, server.uuid, server.find_other_node()["host"])


@of_server("allocations", is_placed)
def allocations_on_former_host(server):
    provider = _find_provider(server.cloud, server.find_other_node()["host"])
    server.cloud.placement.update("allocations", {"consumer_id": server.uuid}, resource_provider_id=provider)


@of_server("allocations", is_placed)
def allocations_of_two_flavors(server):
    """A resize on one host added them up."""
    server.cloud.placement.sql("UPDATE allocations SET used = used * 2 WHERE consumer_id = :uuid", uuid=server.uuid)


@of_server("allocations", is_placed)
def allocations_of_a_failed_migration(server):
    uuid, hosts = server.cloud.new_uuid(), dict.fromkeys(("source_compute", "source_node"), server.host)
    server.insert("migrations", uuid=uuid, migration_type="live-migration", status="error", hidden=0, **hosts)
    _allocate(server.cloud, uuid, server.host)


@of_server("allocations", lambda server: is_placed(server) and not server.row["image_ref"])
def disk_allocation_for_a_root_volume(server):
    """Nova counted it until Rocky."""
    _allocate(server.cloud, server.uuid, server.host, [(_DISK_GB, 1)])


@of_server("allocations", lambda server: is_deleted(server) or is_offloaded(server))
def allocations_without_guest(server):
    _allocate(server.cloud, server.uuid, server.find_other_node()["host"])


@of_server("allocations", is_placed)
def consumer_without_owner(server):
    """Placement gave allocations from before Pike a placeholder."""
    placement, owner = server.cloud.placement, {}
    for kind in ("project", "user"):
        rows = placement.select(f"{kind}s", external_id=ZERO_UUID)
        owner[f"{kind}_id"] = rows[0]["id"] if rows else placement.insert(f"{kind}s", external_id=ZERO_UUID)
    placement.update("consumers", {"uuid": server.uuid}, **owner)


@of_cloud()
def allocations_of_an_archived_server(cloud):
    _allocate(cloud, cloud.new_uuid(), cloud.nodes[cloud.cell][0]["host"])


@of_cloud()
def consumer_without_allocations(cloud):
    cloud.placement.insert_like("consumers", cloud.placement.select("consumers")[0], uuid=cloud.new_uuid())


@of_cloud()
def provider_of_a_removed_host(cloud):
    """Until Rocky, deleting a service left it."""
    placement = cloud.placement
    provider = placement.insert("resource_providers", uuid=cloud.new_uuid(), name="removed.example", generation=9)
    placement.update("resource_providers", {"id": provider}, root_provider_id=provider)
    for row in placement.select("inventories", resource_provider_id=_find_provider(cloud, "sim-0001")):
        placement.insert_like("inventories", row, resource_provider_id=provider)
