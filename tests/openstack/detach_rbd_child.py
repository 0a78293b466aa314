"""Removes an image in Glance's pool from its parent's children. Only the distribution's Python has these bindings."""

import struct
import sys

import rados
import rbd

with rados.Rados(conffile="") as client, client.open_ioctx("vms") as vms, client.open_ioctx("images") as images:
    with rbd.Image(images, sys.argv[1], read_only=True) as clone:
        (_, disk, snapshot), clone_id = clone.parent_info(), clone.id().encode()
    with rbd.Image(vms, disk, snapshot, read_only=True) as parent:
        # The snapshot's id, then a ChildImageSpec in encoding 2 (compatible with 1): pool, image, empty namespace
        child = struct.pack("<qI", images.get_pool_id(), len(clone_id)) + clone_id + bytes(4)
        request = struct.pack("<QBBI", parent.snap_get_id(snapshot), 2, 1, len(child)) + child
        vms.execute(f"rbd_header.{parent.id()}", "rbd", "child_detach", request)
        assert parent.list_children() == []
