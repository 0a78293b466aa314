"""Oddities of a server's block device mappings, and of its volumes in Cinder."""

import json

from tests.takeover.aging.catalogue import is_placed, of_server

TABLE = "block_device_mapping"


def has_volume(server):
    return is_placed(server) and bool(server.data_volume)


def has_local_root(server):
    return is_placed(server) and bool(server.row["image_ref"])


def _update(server, **values):
    server.cell.update(TABLE, {"id": server.data_volume["id"]}, **values)


def _insert_like_volume(server, **values):
    return server.cell.insert_like(TABLE, server.data_volume, uuid=server.cloud.new_uuid(), **values)


def _expect_no_volume(server):
    volume = server.data_volume["volume_id"]
    del server.expected["volumes"][volume]
    return volume


@of_server("volume.attachment", has_volume)
def volumes_without_attachment_id(server):
    """They were attached before Queens."""
    server.update(TABLE, attachment_id=None)


@of_server("volume.attachment", has_volume)
def former_attachment_id(server):
    """The rollback of a live migration has left the destination's id."""
    _update(server, attachment_id=server.cloud.new_uuid())


@of_server("volume", has_volume)
def duplicate_mapping(server):
    """Nova bug 1937375: a request to attach has timed out, and was repeated."""
    _insert_like_volume(server, attachment_id=None, connection_info=None, device_name="/dev/sdx")


@of_server("volume", has_volume)
def duplicate_mapping_before_the_attached_one(server):
    _insert_like_volume(server)
    _update(server, attachment_id=None, connection_info=None, device_name="/dev/sdx")


@of_server("volume", has_volume)
def volume_freed_in_cinder(server):
    """Nova bug 2019078: `os-reset_status` leaves the mapping."""
    server.cloud.neighbours.free_volume(_expect_no_volume(server))


@of_server("volume", has_volume)
def volume_deleted_in_cinder(server):
    server.cloud.neighbours.delete_volume(_expect_no_volume(server))


@of_server("volume", has_volume)
def mapping_of_a_failed_attachment(server):
    _update(server, attachment_id=None, connection_info=None)
    server.cloud.neighbours.free_volume(_expect_no_volume(server))


@of_server("volume.attachment", has_volume)
def second_attachment_in_cinder(server):
    """A failed migration has left its reservation."""
    server.cloud.neighbours.add_attachment(server.data_volume["volume_id"], server.cloud.new_uuid(), server.uuid)
    server.operable = False


@of_server("volume.attachment", has_volume)
def volume_detaching_in_cinder(server):
    server.cloud.neighbours.set_volume_status(server.data_volume["volume_id"], "detaching")
    server.operable = False


@of_server("volume.connection", has_volume)
def iscsi_connection_of_kilo(server):
    """It has neither the serial number nor the volume's UUID."""
    target = {"target_iqn": "iqn.2010-10.org.openstack:volume-1", "target_portal": "192.0.2.5:3260", "target_lun": "1"}
    data = target | {"volume_id": 1, "target_discovered": False, "device_path": "/dev/disk/by-path/former"}
    _update(server, connection_info=json.dumps({"driver_volume_type": "iscsi", "data": data}))


@of_server("volume.connection", has_volume)
def rbd_connection_with_connector(server):
    """From Mitaka to Pike, Nova kept the connector there."""
    ceph = {"name": "volumes/volume-1", "hosts": ["192.0.2.5"], "ports": ["6789"], "keyring": None, "qos_specs": None}
    login = {"auth_enabled": True, "auth_username": "cinder", "secret_type": "ceph", "secret_uuid": server.uuid}
    others = {"connector": {"host": "former", "ip": "192.0.2.6"}, "serial": server.data_volume["volume_id"]}
    _update(server, connection_info=json.dumps({"driver_volume_type": "rbd", "data": ceph | login} | others))


@of_server("volume.connection", has_volume)
def connection_info_of_json_null(server):
    """A failed live migration has stored the text `null`."""
    _update(server, connection_info="null")


@of_server("volume.columns", has_volume)
def mapping_with_null_columns(server):
    _update(server, volume_size=None, boot_index=None, delete_on_termination=None, no_device=None, device_type=None)


@of_server("volume.name", has_volume)
def device_name_without_directory(server):
    _update(server, device_name="vdq")


@of_server("volume.name", has_volume)
def null_device_name(server):
    _update(server, device_name=None)


@of_server(suits=has_volume)
def earlier_mappings_of_the_volume(server):
    for _ in range(3):
        server.cell.soft_delete(TABLE, id=_insert_like_volume(server, attachment_id=server.cloud.new_uuid()))


@of_server("volume.uuid", is_placed)
def mappings_without_uuid(server):
    server.update(TABLE, uuid=None, encrypted=None)


@of_server("root", has_local_root)
def no_mapping_of_the_image(server):
    """The server is older than such mappings."""
    server.delete(TABLE, source_type="image", destination_type="local")


@of_server(suits=is_placed)
def suppressed_device(server):
    server.insert(TABLE, uuid=server.cloud.new_uuid(), device_name="/dev/sdy", no_device=1, delete_on_termination=0)


@of_server("extra.flavor ephemeral", lambda server: has_local_root(server) and not server.row["ephemeral_gb"])
def ephemeral_disk_without_mapping(server):
    """A resize to a flavor with an ephemeral disk creates the disk, and no mapping."""
    server.set(ephemeral_gb=1)
    with server.edit("instance_extra", "flavor") as flavors:
        flavors["cur"]["nova_object.data"]["ephemeral_gb"] = 1
    server.expect(ephemeral_gb=1)
