"""Oddities of a server's row in `instances`, its metadata, and its mapping."""

import base64

from tests.takeover.aging.catalogue import exists, is_active, is_deleted, is_offloaded, is_placed, of_server
from tests.takeover.aging.old_cloud import LONG_AGO


def has_image(server):
    return is_placed(server) and bool(server.row["image_ref"])


@of_server("node", is_placed)
def null_compute_id(server):
    server.set(compute_id=None)


@of_server("node", is_placed)
def node_with_former_domain(server):
    """The host's domain has changed, so the migration that fills `compute_id` has found no node."""
    server.set(node=f"{server.host}.old.example", compute_id=None)


@of_server("node", is_placed)
def former_node_name_with_compute_id(server):
    server.set(node=f"{server.host}.old.example")


@of_server("node", is_placed)
def null_node(server):
    server.set(node=None, compute_id=None)


@of_server("node", is_placed)
def compute_id_of_deleted_node(server):
    """The host's service was deleted and has registered again."""
    (node,) = server.cell.select("compute_nodes", id=server.row["compute_id"])
    former = server.cell.insert_like("compute_nodes", node, uuid=server.cloud.new_uuid(), deleted=-server.row["id"])
    server.cell.soft_delete("compute_nodes", id=former)
    server.set(compute_id=former)


@of_server("node", is_offloaded)
def offloaded_with_node_and_zone(server):
    server.set(compute_id=server.find_other_node()["id"], availability_zone="nova")


@of_server("zone", is_placed)
def null_zone(server):
    server.set(availability_zone=None)


@of_server("zone", is_placed)
def zone_that_its_host_has_left(server):
    server.set(availability_zone="former-zone")


@of_server(suits=exists)
def null_flags(server):
    """Columns that were added without a default."""
    server.set(hidden=None, auto_disk_config=None, shutdown_terminate=None, disable_terminate=None, cleaned=None)


@of_server()
def null_numbers(server):
    server.set(progress=None, launch_index=None)


@of_server(suits=exists)
def null_texts(server):
    server.set(kernel_id=None, ramdisk_id=None, display_description=None, launched_on=None, architecture=None)


@of_server("ephemeral", lambda server: exists(server) and not server.row["ephemeral_gb"])
def null_ephemeral_size(server):
    server.set(ephemeral_gb=None)


@of_server("root", has_image)
def null_root_device_name(server):
    server.set(root_device_name=None)


@of_server("lock")
def null_lock(server):
    server.set(locked=None, locked_by=None)


@of_server("lock state")
def locked_without_owner(server):
    server.set(locked=1, locked_by=None)
    server.expect(is_locked=True)
    server.operable = False


@of_server("config_drive")
def config_drive_as_number(server):
    """MySQL has stored True as 1."""
    server.set(config_drive="1")
    server.expect(config_drive=True)


@of_server("config_drive")
def null_config_drive(server):
    server.set(config_drive=None)
    server.expect(config_drive=False)


@of_server()
def columns_of_removed_features(server):
    server.set(cell_name="top!child", internal_id=4711, vm_mode="hvm", os_type="linux", default_swap_device="/dev/vdz")


@of_server("state", is_active)
def state_set_by_sql(server):
    """An operator has written the status in place of the state."""
    server.set(vm_state="shutoff")
    server.expect(has_known_state=True)
    del server.expected["vm_state"]


@of_server("state", is_active)
def active_without_power_state(server):
    server.set(power_state=0)


@of_server("state", is_active)
def active_without_launch_time(server):
    """A build has failed late, and an administrator has reset the state."""
    server.set(launched_at=None)
    server.operable = False  # Nova also refuses most requests


@of_server()
def never_updated(server):
    server.set(created_at=LONG_AGO, updated_at=None)


@of_server()
def hostname_with_dots(server):
    server.set(hostname="web.example.2017")
    server.expect(hostname="web.example.2017")


@of_server()
def binary_user_data_in_lines(server):
    server.set(user_data=base64.encodebytes(bytes(range(256))).decode())


@of_server("owner mapping spec.owner")
def deleted_project(server):
    project = server.cloud.new_uuid().replace("-", "")
    server.set(project_id=project)
    server.update("instance_mappings", project_id=project)
    with server.edit_spec() as spec:
        spec["project_id"] = project
    server.expect(project_id=project)
    server.operable = False


@of_server("owner mapping spec.owner")
def user_named_by_ldap(server):
    """Keystone once used the directory's names as ids."""
    server.set(user_id="Jane Doe")
    server.update("instance_mappings", user_id="Jane Doe")
    with server.edit_spec() as spec:
        spec["user_id"] = "Jane Doe"
    server.expect(user_id="Jane Doe")


@of_server("metadata")
def duplicate_metadata(server):
    """Two requests have set a new key at once."""
    for _ in range(2):
        server.insert("instance_metadata", key="twice", value="same")
    server.expected["metadata"]["twice"] = "same"


@of_server("metadata")
def deleted_metadata(server):
    server.cell.soft_delete("instance_metadata", id=server.insert("instance_metadata", key="role", value="former"))


@of_server("metadata")
def metadata_with_odd_keys(server):
    """The API did not always restrict keys."""
    for key, value in {"a/b (c)": "", "größe": "x" * 255}.items():
        server.insert("instance_metadata", key=key, value=value)
        server.expected["metadata"][key] = value


@of_server("image")
def duplicate_system_metadata(server):
    for row in server.select("instance_system_metadata"):
        server.cell.insert_like("instance_system_metadata", row)


@of_server()
def flavor_in_system_metadata(server):
    """Before Kilo, the flavor was stored there."""
    old = {"name": "m1.former", "memory_mb": "64", "vcpus": "9", "flavorid": "9", "vcpu_weight": None, "swap": "0"}
    server.set_system_metadata(**{f"instance_type_{key}": value for key, value in old.items()})


@of_server()
def password_in_chunks(server):
    server.set_system_metadata(password_0="A" * 255, password_1="B" * 89, password_2="", password_3="")


@of_server("state", is_active)
def leftovers_of_shelving_and_resizing(server):
    image = server.cloud.new_uuid()
    server.set_system_metadata(shelved_at="2017-03-01T10:00:00.000000", shelved_image_id=image, shelved_host="former")
    server.set_system_metadata(old_vm_state="stopped", clean_attempts="5")


@of_server("image")
def no_image_properties(server):
    for row in server.select("instance_system_metadata"):
        if row["key"].startswith("image_"):
            server.delete("instance_system_metadata", id=row["id"])


@of_server("image.reference", has_image)
def deleted_image(server):
    image = server.cloud.new_uuid()
    server.set(image_ref=image)
    server.set_system_metadata(image_base_image_ref=image)
    server.expect(image_ref=image)


@of_server("image.names")
def legacy_image_property_names(server):
    server.set_system_metadata(image_hypervisor_type="kvm", image_auto_disk_config="Disabled", image_owner_id="someone")
    server.set_system_metadata(image_bdm_v2="True", image_cache_in_nova="True", image_xenapi_use_agent="false")
    server.operable = False  # no simulated host is of that type


@of_server("image.values")
def legacy_image_property_values(server):
    """Nova maps each of these to a present value."""
    server.set_system_metadata(image_architecture="amd64", image_vm_mode="hv", image_os_type="Linux")


@of_server("image.devices")
def image_with_old_devices(server):
    server.set_system_metadata(image_hw_disk_bus="ide", image_hw_vif_model="rtl8139", image_hw_video_model="cirrus")
    server.set_system_metadata(image_hw_qemu_guest_agent="yes", image_hw_machine_type="pc-i440fx-2.5")


@of_server("image mapping spec", has_image)
def image_property_of_xen(server):
    """Nova operates the running guest, and would fail to define it again."""
    server.set_system_metadata(image_hw_disk_bus="xen")
    server.supported_property = ("hw_disk_bus", "virtio")


@of_server("image.sizes")
def image_with_null_properties(server):
    server.set_system_metadata(image_min_ram=None, image_kernel_id=None, image_disk_format=None, image_ramdisk_id=None)


@of_server("image.snapshot")
def image_properties_of_a_snapshot(server):
    """Values were cut at 255 characters."""
    mappings = ('[{"guest_format": null, "boot_index": 0, "no_device": null, "snapshot_id": "' + "0" * 255)[:255]
    server.set_system_metadata(image_block_device_mapping=mappings, image_mappings="[]", image_image_type="snapshot")
    server.set_system_metadata(image_instance_uuid=server.cloud.new_uuid(), image_image_state="available")


@of_server("mapping")
def mapping_without_cell(server):
    """Nova bug 1784074. Nova lists the server, and cannot show it alone."""
    server.update("instance_mappings", cell_id=None)
    server.only_listed = True


@of_server("mapping", exists)
def mapping_before_stein(server):
    server.update("instance_mappings", user_id=None, queued_for_delete=None)


@of_server("mapping")
def mapping_queued_for_delete(server):
    """A deletion has failed, and the server was reset."""
    server.update("instance_mappings", queued_for_delete=1)


@of_server("mapping", is_deleted)
def deleted_server_without_mapping(server):
    """It was deleted before cells were mapped."""
    server.delete("instance_mappings")


@of_server("mapping", is_deleted)
def deleted_server_not_queued_for_delete(server):
    server.update("instance_mappings", queued_for_delete=None, user_id=None)


@of_server("state", is_deleted)
def deleted_server_that_seems_active(server):
    """An operator has set only `deleted`."""
    server.set(vm_state="active", task_state="deleting", power_state=1, terminated_at=None)
    for table in ("block_device_mapping", "instance_extra", "instance_info_caches"):
        server.update(table, deleted=0, deleted_at=None)


@of_server(suits=is_deleted)
def deleted_server_without_time(server):
    server.set(deleted_at=None)


@of_server("extra", is_placed)
def deleted_duplicate_in_cell0(server):
    """A conductor has buried a build that another then completed."""
    cell0 = server.cloud.cell0
    buried = {"vm_state": "deleted", "host": None, "node": None, "compute_id": None, "launched_at": None}
    cell0.soft_delete("instances", id=cell0.insert_like("instances", server.row, **buried))
    cell0.soft_delete("instance_extra", id=cell0.insert_like("instance_extra", server.select("instance_extra")[0]))
