"""Oddities of a server's state: tasks and migrations that have never ended."""

import json

from tests.takeover.aging.catalogue import is_active, is_deleted, is_placed, of_cloud, of_server
from tests.takeover.aging.old_cloud import LONG_AGO, get_fields, serialize


def _add_migration(server, kind, status, *, arrived=False, **columns):
    """arrived: the server is on the destination."""
    other, flavor = server.find_other_node()["host"], server.row["instance_type_id"]
    source, destination = (other, server.host) if arrived else (server.host, other)
    row = {
        "uuid": server.cloud.new_uuid(), "migration_type": kind, "status": status, "updated_at": LONG_AGO,
        "source_compute": source, "source_node": source, "dest_compute": destination, "dest_node": destination,
        "old_instance_type_id": flavor, "new_instance_type_id": flavor, "hidden": 0, "cross_cell_move": 0,
    }  # fmt: skip
    return server.insert("migrations", **row | columns)


def _stick(server, task, **columns):
    """Half of the servers have been stuck for years. Users have sent requests to the others lately."""
    server.set(task_state=task, updated_at=LONG_AGO, **columns)
    if server.cloud.random.getrandbits(1):
        server.set(created_at=LONG_AGO)
        for action in server.select("instance_actions"):
            times = dict.fromkeys(("created_at", "updated_at", "start_time"), LONG_AGO)
            server.cell.update("instance_actions", {"id": action["id"]}, **times)
            server.cell.update("instance_actions_events", {"action_id": action["id"]}, **times)
    del server.expected["vm_state"]  # a remedy may reset it


@of_server("state", is_active)
def stuck_powering_off(server):
    _stick(server, "powering-off")


@of_server("state", is_active)
def stuck_uploading_an_image(server):
    _stick(server, "image_uploading")


@of_server("state", is_active)
def stuck_deleting(server):
    _stick(server, "deleting")


@of_server("state", is_active)
def stuck_migrating(server):
    _stick(server, "migrating")
    _add_migration(server, "live-migration", "running")


@of_server("state", is_active)
def stuck_resizing(server):
    _stick(server, "resize_migrating")
    _add_migration(server, "migration", "migrating")


@of_server("state", lambda server: server.cell is server.cloud.cell0 and not server.deleted)
def stuck_scheduling(server):
    _stick(server, "scheduling", vm_state="building")


@of_server("state", is_active)
def stuck_building_without_task(server):
    _stick(server, None, vm_state="building", launched_at=None)
    server.operable = False  # Nova also refuses most requests


@of_server("state", is_active)
def error_without_fault(server):
    server.set(vm_state="error")
    server.expect(vm_state="error")


@of_server("state", is_active)
def forgotten_in_rescue(server):
    server.set(vm_state="rescued")


@of_server("state", is_active)
def soft_deleted_and_never_reclaimed(server):
    """`reclaim_instance_interval` was set to 0 afterwards."""
    server.set(vm_state="soft-delete", power_state=4, deleted_at=LONG_AGO)
    server.expect(vm_state="soft-delete")
    server.operable = False


@of_server("state extra allocations node cache.type mapping spec", is_active)
def migration_never_confirmed(server):
    migration = _add_migration(server, "migration", "finished", arrived=True)
    server.set(vm_state="resized")
    server.set_system_metadata(old_vm_state="active")
    with server.edit("instance_extra", "flavor") as flavors:
        flavors["old"] = flavors["new"] = flavors["cur"]
    fields = {"instance_uuid": server.uuid, "migration_id": migration, "old_numa_topology": None}
    context = serialize("MigrationContext", "1.0", new_numa_topology=None, **fields)
    server.update("instance_extra", migration_context=json.dumps(context))


@of_server("state", is_active)
def resized_without_migration(server):
    """A confirmation has failed after it had changed the migration, so Nova refuses another."""
    _add_migration(server, "migration", "error", arrived=True)
    _stick(server, None, vm_state="resized")


@of_server("moves", is_placed)
def stale_pre_migrating(server):
    _add_migration(server, "resize", "pre-migrating")


@of_server("moves", is_placed)
def stale_live_migrations(server):
    for status in ("accepted", "queued", "preparing", "running"):
        _add_migration(server, "live-migration", status, dest_compute=None, dest_node=None)


@of_server("moves state", is_placed)
def stale_cold_migrations(server):
    """The server's state was reset each time."""
    for status in ("post-migrating", "finished", "confirming", "reverting"):
        _add_migration(server, "migration", status, arrived=True)


@of_server("moves", is_placed)
def evacuated_from_a_removed_host(server):
    _add_migration(server, "evacuation", "done", arrived=True, source_compute="removed", source_node="removed")


@of_server("moves", is_placed)
def stale_evacuation(server):
    _add_migration(server, "evacuation", "accepted", dest_compute=None, dest_node=None)


@of_server(suits=is_deleted)
def deleted_server_with_running_migration(server):
    _add_migration(server, "live-migration", "running")


@of_server(suits=is_placed)
def migration_of_kilo(server):
    """Nova derives the type from the flavors, and generates the UUID when it reads the row."""
    nulls = dict.fromkeys(("uuid", "hidden", "cross_cell_move"))
    _add_migration(server, None, "confirmed", arrived=True, old_instance_type_id=4711, **nulls)


@of_server(suits=is_placed)
def migrations_with_former_statuses(server):
    for status in ("failed", "cancelled", "completed"):
        _add_migration(server, "live-migration", status, old_instance_type_id=None, new_instance_type_id=None)


@of_server(suits=is_placed)
def hidden_and_deleted_migrations(server):
    _add_migration(server, "live-migration", "completed", arrived=True, hidden=1)
    server.cell.soft_delete("migrations", id=_add_migration(server, "resize", "migrating"))


def _build_request(server, uuid):
    """Return the columns of a build request for a server like this one."""
    names = ("project_id", "user_id", "image_ref", "vcpus", "memory_mb", "root_gb", "reservation_id", "hostname")
    flavor = json.loads(server.select("instance_extra")[0]["flavor"])["cur"]
    empty = (
        "host node launched_at terminated_at updated_at deleted_at key_name key_data user_data availability_zone "
        "access_ip_v4 access_ip_v6 display_description locked_by root_device_name old_flavor new_flavor trusted_certs"
    )
    instance = serialize("Instance", "2.3", uuid=uuid, flavor=flavor, **{name: server.row[name] for name in names})
    get_fields(instance).update(
        dict.fromkeys(empty.split()), display_name="never-scheduled", vm_state="building", task_state="scheduling",
        created_at="2017-03-01T10:00:00Z", power_state=0, progress=0, launch_index=0, ephemeral_gb=0, kernel_id="",
        ramdisk_id="", config_drive="", locked=False, auto_disk_config=False, deleted=False, metadata={},
        system_metadata={}, instance_type_id=get_fields(flavor)["id"],
        info_cache=serialize("InstanceInfoCache", "1.5", instance_uuid=uuid, network_info="[]"),
        security_groups=serialize("SecurityGroupList", "1.0", objects=[]),
    )  # fmt: skip
    devices = serialize("BlockDeviceMappingList", "1.17", objects=[])
    documents = {"instance": json.dumps(instance), "block_device_mappings": json.dumps(devices)}
    return {"instance_uuid": uuid, "project_id": server.row["project_id"], "created_at": LONG_AGO, **documents}


@of_cloud()
def build_request_that_no_conductor_took(cloud):
    uuid, model = cloud.new_uuid(), next(filter(is_active, cloud.servers))
    cloud.api.insert("build_requests", **_build_request(model, uuid))
    cloud.api.insert("instance_mappings", instance_uuid=uuid, project_id=model.row["project_id"], created_at=LONG_AGO)
