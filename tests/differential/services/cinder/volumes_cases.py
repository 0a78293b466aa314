"""Volumes: creation from each source, updates, deletion and metadata."""

import json

from tests.differential.services.cinder.resources import (
    LONG,
    MISSING,
    act,
    attach,
    create_image,
    create_snapshot,
    create_type,
    create_volume,
    get_id,
    reset,
    set_quotas,
    settle,
    try_volume,
    volume_body,
    wait_until_gone,
)


def case_views(run):
    for client in (run.member, run.admin.at("3.68")):
        volume = try_volume(client, name=" v ", description=" d ", metadata={"a": "b"})
    for version in (None, "3.12", "3.13", "3.21", "3.48", "3.61", "3.63", "3.65", "3.68"):
        for client in (run.member, run.admin):
            client.at(version).get(volume)
    for client in (run.reader, run.other, run.service, run.anonymous):
        client.get(volume)
    for path in (f"/{run.project}{volume}", f"/{run.other_project}{volume}", f"/volumes/{MISSING}", "/volumes/v"):
        run.member.get(path)
    for version in ("3.999", "2.0", "x"):
        run.member.at(version).get(volume)
    created = run.member.create("/volumes", {"volume": {"size": 1}})
    settle(run.member.unrecorded, f"/volumes/{created['id']}")


def case_invalid_create(run):
    refused = {
        "size": (0, -1, "0", "x", "", "+1", " 1", 1.5, True, 2**31, [1], None),
        "name": (LONG, 1, ["v"]),
        "description": (LONG, 1),
        "display_name": (LONG,),
        "metadata": ("x", [], {"": "v"}, {LONG: "v"}, {"k": LONG}, {"k": 1}, {"k": None}, {"k!": "v"}, {"é": "v"}),
        "volume_type": ("missing", MISSING, LONG, 1),
        "availability_zone": ("missing", "", LONG, 1),
        "snapshot_id": (MISSING, "x", "", 1),
        "source_volid": (MISSING, "x", ""),
        "imageRef": (MISSING, "missing", LONG, 1),
        "image_id": (MISSING,),
        "multiattach": (True, "true", "x", None),
        "consistencygroup_id": (MISSING, "x"),
        "group_id": (MISSING,),
        "backup_id": (MISSING,),
    }
    for name, values in refused.items():
        for value in values:
            run.member.post("/volumes", volume_body(**{name: value}))
    for name in ("unknown", "status", "user_id", "project_id", "attach_status", "source_replica", "scheduler_hints"):
        run.member.at("3.53").post("/volumes", volume_body(**{name: None}))
    run.member.at("3.47").post("/volumes", volume_body(backup_id="x"))
    for body in ({}, {"volume": None}, {"volume": []}, volume_body() | {"other": 1}, b"{", b"[]"):
        run.member.post("/volumes", body)
    for hints in ("x", {"same_host": "x"}, {"different_host": [MISSING, MISSING]}, {"local_to_instance": "x"}):
        run.member.post("/volumes", volume_body() | {"OS-SCH-HNT:scheduler_hints": hints})
    for client in (run.reader, run.anonymous):
        client.post("/volumes", volume_body())
    run.member.get("/volumes")


def case_optional_fields(run):
    set_quotas(run)
    nullable = (
        "name description display_name display_description metadata snapshot_id source_volid consistencygroup_id "
        "availability_zone image_id imageRef group_id backup_id"
    )
    try_volume(run.member.at("3.68"), **dict.fromkeys(nullable.split()))
    try_volume(run.member, size="2", multiattach="f", name="", description="", availability_zone="nova")
    try_volume(run.member, display_name="old", display_description="older", metadata={"a/b c": ""})
    try_volume(run.member, name="new", display_name="old", description="line\nbreak")
    try_volume(run.member, name=f" {'x' * 255} ", unknown=1, status="error", user_id="u", project_id="p", bootable=True)
    run.member.post("/volumes", volume_body() | {"OS-SCH-HNT:scheduler_hints": None})
    run.member.post("/volumes", volume_body(imageRef=""))


def case_from_image(run):
    name = run.unique("image")
    image = create_image(run.member, 2, name=name, min_ram=64, os_distro="debian", tags=["t"])
    for fields in ({"size": 1}, {"size": None}, {"snapshot_id": MISSING}):
        run.member.post("/volumes", volume_body(imageRef=image, **{"size": 2} | fields))
    run.other.post("/volumes", volume_body(imageRef=image, size=2))
    for fields in ({"imageRef": name}, {"image_id": image}, {"imageRef": f"http://images/{image}"}):
        volume = try_volume(run.member, size=2, **fields)
    snapshot = create_snapshot(run.member, volume)
    act(run.member, volume, "os-set_image_metadata", {"metadata": {"later": "yes"}})
    try_volume(run.member, size=None, snapshot_id=get_id(snapshot))
    try_volume(run.member, size=None, source_volid=get_id(volume))
    run.member.post("/volumes", volume_body(size=2, imageRef=image, source_volid=get_id(volume)))
    act(run.member, volume, "os-set_bootable", {"bootable": False})
    try_volume(run.member, size=None, source_volid=get_id(volume))
    create_image(run.member, name=name)
    run.member.post("/volumes", volume_body(imageRef=name, size=2))


def case_unusable_images(run):
    images = run.member.on("image")
    deactivated = create_image(run.member)
    images.ok("POST", f"/images/{deactivated}/actions/deactivate")
    for image in (create_image(run.member, min_disk=2), images.create("/images", {})["id"], deactivated):
        run.member.post("/volumes", volume_body(imageRef=image))
    create_type(run, "of-image")
    for kind in ("missing", run.unique("of-image")):
        try_volume(run.member, volume_type=None, imageRef=create_image(run.member, cinder_img_volume_type=kind))
    snapshot = get_id(create_snapshot(run.member, create_volume(run.member, size=2)))
    for source in (snapshot, MISSING):
        disks = [{"source_type": "snapshot", "boot_index": 0, "snapshot_id": source, "volume_size": 2}]
        image = create_image(run.member, data=b"", disk_format="raw", block_device_mapping=json.dumps(disks))
        for size in (1, None):
            try_volume(run.member.at("3.46"), imageRef=image, size=size)


def case_copies(run):
    set_quotas(run)
    source = create_volume(run.member, size=2, metadata={"a": "b"}, name="source")
    snapshot = create_snapshot(run.member, source)
    create_type(run, "other")
    for name, path in (("source_volid", source), ("snapshot_id", snapshot)):
        origin = {name: get_id(path)}
        for fields in ({"size": 1}, {"size": 3}, {"volume_type": None}, {"volume_type": run.unique("other")}):
            try_volume(run.member, **origin | {"size": None} | fields)
        run.other.post("/volumes", volume_body(size=2, **origin))
        for status in ("error", "creating"):
            reset(run, path, status)
            run.member.post("/volumes", volume_body(size=2, **origin))
        reset(run, path, "available")
    run.member.post("/volumes", volume_body(size=2, source_volid=get_id(source), snapshot_id=get_id(snapshot)))
    attach(run.member, source)
    try_volume(run.member, size=2, source_volid=get_id(source))


def case_copies_with_another_type(run):
    for name, backend in (("first", "one"), ("second", "one"), ("third", "two")):
        create_type(run, name, {"volume_backend_name": backend})
    source = create_volume(run.member, volume_type=run.unique("first"))
    snapshot = create_snapshot(run.member, source)
    for origin in ({"source_volid": get_id(source)}, {"snapshot_id": get_id(snapshot)}):
        for name in ("second", "third"):
            try_volume(run.member, volume_type=run.unique(name), **origin)
    act(run.member, source, "os-retype", {"new_type": run.unique("second")})
    settle(run.member, source)
    try_volume(run.member, volume_type=None, snapshot_id=get_id(snapshot))


def case_extra_specs_of_the_type(run):
    specs = {
        "sized": {"provisioning:min_vol_size": "2", "provisioning:max_vol_size": "3"},
        "near": {"RESKEY:availability_zones": "far, nova"},
        "far": {"RESKEY:availability_zones": "far"},
        "shared": {"multiattach": "<is> True"},
    }
    for name, entries in specs.items():
        create_type(run, name, entries)
    for size in (1, 4, 2):
        sized = try_volume(run.member, size=size, volume_type=run.unique("sized"))
    for size in (4, 3):
        act(run.member, sized, "os-extend", {"new_size": size})
    act(run.member, create_volume(run.member), "os-retype", {"new_type": run.unique("sized")})
    for name, zone in (("near", "nova"), ("near", "far"), ("far", None), ("far", "nova"), ("shared", None)):
        try_volume(run.member, volume_type=run.unique(name), availability_zone=zone)
    private = create_type(run, "private", public=False)
    for kind in (run.unique("private"), get_id(private)):
        try_volume(run.member, volume_type=kind)
    act(run.admin.unrecorded, private, "addProjectAccess", {"project": run.project})
    try_volume(run.member, volume_type=get_id(private))


def case_update(run):
    volume = create_volume(run.member, name="v", description="d", metadata={"a": "1"})
    act(run.member, volume, "os-set_image_metadata", {"metadata": {"k": "v"}})
    changes = {
        "name": (" new ", "", None, LONG, 1, "☃"),
        "description": (" new ", None, LONG, "a\tb"),
        "display_name": ("old",),
        "display_description": ("old",),
        "metadata": ({"b": "2"}, None, {"k": LONG}, {"": "v"}, {"k": 1}, {}),
        **dict.fromkeys(("size", "status", "bootable", "volume_type", "unknown"), ("1",)),
    }
    for name, values in changes.items():
        for value in values:
            run.member.put(volume, {"volume": {name: value}})
    run.member.put(volume, {"volume": {"name": "new", "display_name": "old"}})
    for client in (run.member, run.member.at("3.53")):
        client.put(volume, {"volume": {}})
    for client in (run.admin.at("3.68"), run.reader, run.other):
        client.put(volume, {"volume": {"name": "n"}})
    run.member.put(f"/volumes/{MISSING}", {"volume": {"name": "n"}})
    run.member.put(volume, {"name": "n"})
    for status in ("error", "maintenance"):
        reset(run, volume, status)
        run.member.put(volume, {"volume": {"name": status}})
    run.member.get(volume)


def case_delete(run):
    volume = create_volume(run.member)
    for client in (run.reader, run.other):
        client.delete(volume)
    for query in ("cascade=x", "force=x", "force=true"):
        run.member.at("3.23").delete(f"{volume}?{query}")
    run.member.delete(f"/volumes/{MISSING}")
    for status in ("creating", "attaching", "reserved", "maintenance", "error_deleting", "backing-up"):
        reset(run, volume, status)
        run.member.delete(volume)
    run.admin.at("3.22").delete(f"{volume}?force=true")
    run.admin.at("3.23").delete(f"{volume}?force=true")
    wait_until_gone(run.member, volume)
    for status in ("error", "error_extending", "error_restoring"):
        reset(run, volume := create_volume(run.member), status)
        run.member.delete(f"{volume}?force=true")
        wait_until_gone(run.member, volume)
    attach(run.member, volume := create_volume(run.member))
    run.member.delete(volume)
    run.admin.at("3.23").delete(f"{volume}?force=true")
    act(run.admin, volume, "os-force_delete")
    reset(run, volume, "available")
    run.member.delete(volume)


def case_delete_with_snapshots(run):
    snapshot = create_snapshot(run.member, volume := create_volume(run.member))
    for query in ("", "?cascade=false"):
        run.member.delete(volume + query)
    run.admin.at("3.23").delete(f"{volume}?force=true")
    for client in (run.member, run.admin):
        act(client, volume, "os-force_delete")
    reset(run, snapshot, "creating")
    run.member.delete(f"{volume}?cascade=true")
    run.admin.at("3.23").delete(f"{volume}?cascade=on&force=y")
    for path in (volume, snapshot):
        wait_until_gone(run.member, path)
    create_snapshot(run.admin, volume := create_volume(run.other))
    for client in (run.other, run.admin):
        client.delete(f"{volume}?cascade=True")
    wait_until_gone(run.other, volume)


def case_metadata(run):
    volume = create_volume(run.member, metadata={"a": "1"})
    for path in (f"{volume}/metadata", f"{create_snapshot(run.member, volume, metadata={'a': '1'})}/metadata"):
        for metadata in ({"b": "2", "a": ""}, {}, {"c/d": "3"}, None, {"k": None}, {"k": LONG}, {LONG: "v"}, {"": "v"}):
            run.member.post(path, {"metadata": metadata})
        run.member.post(path, {"metadata": {}, "other": 1})
        for meta in ({"b": "3"}, {"c": "3"}, {"b": "3", "c": "3"}, {}, {"b": 3}):
            run.member.put(f"{path}/b", {"meta": meta})
        for key in ("b", "missing"):
            run.member.get(f"{path}/{key}")
            run.member.delete(f"{path}/{key}")
        for client in (run.reader, run.other):
            client.get(path)
            client.post(path, {"metadata": {"r": "1"}})
            client.delete(f"{path}/a")
        for body in ({"metadata": {"z": "9"}}, {"meta": {}}, {"metadata": {}}):
            run.member.put(path, body)
        run.member.get(path)


def case_metadata_conditions(run):
    path = f"{(volume := create_volume(run.member, metadata={'a': '1'}))}/metadata"
    tag = run.member.at("3.15").get(path).headers.get("etag", "none")
    for version, value in (("3.15", "stale"), ("3.15", tag), ("3.15", tag), ("3.14", "stale")):
        run.member.at(version).put(path, {"metadata": {"a": "2"}}, {"If-Match": value})
    run.member.at("3.15").put(f"{path}/a", {"meta": {"a": "3"}}, {"If-Match": tag})
    act(run.member, volume, "os-set_image_metadata", {"metadata": {"k": "v"}})
    for status in ("maintenance", "uploading", "error"):
        reset(run, volume, status)
        run.member.post(path, {"metadata": {"b": "1"}})
        run.member.put(path, {"metadata": {"a": "1"}})
        run.member.delete(f"{path}/a")
        act(run.member, volume, "os-set_image_metadata", {"metadata": {"l": "v"}})
        act(run.member, volume, "os-unset_image_metadata", {"key": "k"})
