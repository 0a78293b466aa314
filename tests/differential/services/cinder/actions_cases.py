"""The actions of volumes."""

from tests.differential.services.cinder.resources import (
    CONNECTOR,
    LONG,
    MISSING,
    OTHER_SERVER,
    SERVER,
    act,
    attach,
    create_image,
    create_snapshot,
    create_type,
    create_volume,
    reset,
    settle,
)

_UPLOAD = "os-volume_upload_image"
_ATTACH = {"instance_uuid": SERVER, "mountpoint": "/dev/vdb"}


def case_access(run):
    volume = create_volume(run.member)
    bodies = {
        **{name: {} for name in ("os-reserve", "os-unreserve", "os-begin_detaching", "os-roll_detaching", "os-detach")},
        "os-attach": _ATTACH,
        "os-extend": {"new_size": 2},
        "os-set_bootable": {"bootable": True},
        "os-update_readonly_flag": {"readonly": True},
        "os-retype": {"new_type": "__DEFAULT__"},
        "os-initialize_connection": {"connector": CONNECTOR},
        "os-terminate_connection": {"connector": CONNECTOR},
        "os-set_image_metadata": {"metadata": {"k": "v"}},
        "os-show_image_metadata": {},
        _UPLOAD: {"image_name": "i"},
    }
    for action, body in bodies.items():
        for client in (run.reader, run.other):
            act(client, volume, action, body)
    for action, body in (
        ("os-reset_status", {"status": "error"}),
        ("os-force_detach", {}),
        ("os-migrate_volume", {"host": "h"}),
        ("os-migrate_volume_completion", {"new_volume": MISSING}),
    ):
        act(run.member, volume, action, body)
        act(run.other, volume, action, body)
        act(run.admin, f"/volumes/{MISSING}", action, body)
    for body in ({}, {"unknown": {}}, {"os-reserve": {}, "os-unreserve": {}}):
        run.member.post(f"{volume}/action", body)


def case_flags(run):
    volume = create_volume(run.member)
    for action, name in (("os-set_bootable", "bootable"), ("os-update_readonly_flag", "readonly")):
        for body in ({}, None, {name: None}, {name: "x"}, {name: 1}, {name: True, "other": 1}):
            act(run.member, volume, action, body)
        for value in ("y", False):
            act(run.member, volume, action, {name: value})
            run.member.get(volume)
        for status in ("error", "maintenance", "available"):
            reset(run, volume, status)
            act(run.member, volume, action, {name: True})
    run.member.get(f"{volume}/metadata")
    run.member.put(volume, {"volume": {"metadata": {"readonly": "no"}}})
    run.member.get("/volumes/detail")


def case_image_metadata(run):
    volume = create_volume(run.member)
    act(run.member, volume, "os-show_image_metadata")
    for metadata in ({"a": "1"}, {"a": "2", "b/c": LONG}, {}, None, {"k": 1}, {"": "v"}, {"k": "é" * 32768}):
        run.member.post(f"{volume}/action", {"os-set_image_metadata": {"metadata": metadata}})
    run.member.get(volume)
    for body in ({"key": "a"}, {"key": "a"}, {"key": ""}, {}, {"key": "b/c"}):
        act(run.member, volume, "os-unset_image_metadata", body)
    act(run.member, volume, "os-show_image_metadata", "anything")
    run.member.get(volume)


def case_extend(run):
    volume = create_volume(run.member, size=2)
    for size in (2, 1, 0, -1, "x", "+3", None, 2.5, 2**31):
        act(run.member, volume, "os-extend", {"new_size": size})
    act(run.member, volume, "os-extend", {})
    for status in ("error", "reserved", "maintenance"):
        reset(run, volume, status)
        act(run.member.at("3.42"), volume, "os-extend", {"new_size": 3})
    reset(run, volume, "available")
    snapshot = create_snapshot(run.member, volume)
    act(run.member, volume, "os-extend", {"new_size": "3"})
    settle(run.member, volume)
    run.member.get(snapshot)
    act(run.member, volume, "os-attach", {"host_name": "h", "mountpoint": "/dev/vdb"})
    for version in ("3.41", "3.42"):
        act(run.member.at(version), volume, "os-extend", {"new_size": 4})
    settle(run.member, volume)


def case_retype(run):
    for name, specs in (("plain", {}), ("second", {}), ("shared", {"multiattach": "<is> True"})):
        create_type(run, name, {"volume_backend_name": "one"} | specs)
    volume = create_volume(run.member, volume_type=run.unique("plain"))
    for kind in ("missing", MISSING, "", None, run.unique("plain")):
        act(run.member, volume, "os-retype", {"new_type": kind})
    for policy in ("x", "", None):
        act(run.member, volume, "os-retype", {"new_type": run.unique("second"), "migration_policy": policy})
    for body in ({"status": "error"}, {"status": "available", "migration_status": "starting"}):
        act(run.admin, volume, "os-reset_status", body)
        act(run.member, volume, "os-retype", {"new_type": run.unique("second")})
    act(run.admin, volume, "os-reset_status", {"migration_status": "none"})
    for name in ("shared", "plain"):
        act(run.member, volume, "os-retype", {"new_type": run.unique(name), "migration_policy": "on-demand"})
        settle(run.member, volume)
    attach(run.member, volume)
    for name in ("shared", "second"):
        act(run.member, volume, "os-retype", {"new_type": run.unique(name), "migration_policy": "never"})
        settle(run.member, volume)


def case_reset_status(run):
    volume = create_volume(run.member)
    changes = {
        "status": ("x", "", None, "deleting", "in-use", "ERROR", "error_managing", "awaiting-transfer", "available"),
        "attach_status": ("x", "DETACHED"),
        "migration_status": ("x", None, "migrating", "Success", "none"),
    }
    for name, values in changes.items():
        for value in values:
            if act(run.admin, volume, "os-reset_status", {name: value}).status == 202:
                run.admin.get(volume)
    for body in ({}, {"unknown": 1}, {"status": "available", "attach_status": None, "migration_status": None}):
        act(run.admin, volume, "os-reset_status", body)
    attach(run.member, volume)
    for body in ({"status": "error"}, {"status": "in-use", "attach_status": "attached"}, {"attach_status": "detached"}):
        act(run.admin, volume, "os-reset_status", body)
        run.member.get(volume)
    act(run.admin, volume, "os-reset_status", {"attach_status": "attached"})
    act(run.admin.unrecorded, volume, "os-reset_status", {"attach_status": "detached"})


def case_reserve_and_attach(run):
    volume = create_volume(run.member)
    for body in (
        {"mountpoint": "/dev/vdb"},
        {"instance_uuid": SERVER},
        *(_ATTACH | wrong for wrong in ({"instance_uuid": "x"}, {"instance_uuid": None}, {"host_name": None})),
        *(_ATTACH | wrong for wrong in ({"mode": "x"}, {"mountpoint": ""}, {"other": 1})),
    ):
        act(run.member, volume, "os-attach", body)
    steps = (
        *((name, {}) for name in ("os-unreserve", "os-begin_detaching", "os-roll_detaching", "os-detach")),
        *((name, None) for name in ("os-reserve", "os-reserve", "os-unreserve", "os-reserve")),
        ("os-attach", _ATTACH),
        ("os-attach", _ATTACH),
        ("os-attach", _ATTACH | {"instance_uuid": OTHER_SERVER}),
        *((name, {}) for name in ("os-reserve", "os-begin_detaching", "os-begin_detaching", "os-roll_detaching")),
        *(("os-detach", body) for body in ({"attachment_id": "x"}, {"attachment_id": MISSING}, {"connector": {}})),
        ("os-detach", {"attachment_id": None}),
    )
    for action, body in steps:
        act(run.member, volume, action, body)
        run.member.get(volume)
    act(run.member, volume, "os-update_readonly_flag", {"readonly": True})
    for mode in ("rw", "ro"):
        act(run.member, volume, "os-attach", {"host_name": "Some_Host", "mountpoint": "/mnt", "mode": mode})
    run.admin.get(volume)
    run.member.at("3.27").get("/attachments/detail")
    reset(run, volume, "maintenance")
    act(run.member, volume, "os-attach", _ATTACH | {"mode": "ro"})
    act(run.member, volume, "os-detach", {})
    reset(run, volume, "error")
    act(run.admin, volume, "os-force_detach", {"connector": None, "attachment_id": None})
    run.member.get(volume)


def case_several_attachments(run):
    create_type(run, "shared", {"multiattach": "<is> True"})
    volume, other = create_volume(run.member, volume_type=run.unique("shared")), create_volume(run.member)
    for server in (SERVER, OTHER_SERVER):
        act(run.member, volume, "os-reserve")
        act(run.member, volume, "os-attach", _ATTACH | {"instance_uuid": server})
    attached = {row["server_id"]: row["attachment_id"] for row in run.member.get(volume).body["volume"]["attachments"]}
    act(run.member, volume, "os-reserve")
    act(run.member, volume, "os-attach", {"host_name": "h", "mountpoint": "/mnt", "mode": "ro"})
    act(run.member, volume, "os-unreserve")
    act(run.member, volume, "os-detach", {})
    act(run.member, volume, "os-terminate_connection", {"connector": CONNECTOR})
    act(run.admin, volume, "os-force_detach", {"attachment_id": attached[SERVER]})
    act(run.member, other, "os-detach", {"attachment_id": attached[SERVER]})
    for server in (SERVER, OTHER_SERVER):
        act(run.member, volume, "os-detach", {"attachment_id": attached[server]})
        run.member.get(volume)


def case_connections(run):
    volume = create_volume(run.member)
    for action in ("os-initialize_connection", "os-terminate_connection"):
        for body in ({}, {"connector": None}, {"connector": 1}, {"connector": {}}, {"connector": CONNECTOR}):
            act(run.member, volume, action, body)
    act(run.member, volume, "os-update_readonly_flag", {"readonly": True})
    act(run.member, volume, "os-reserve")
    act(run.member, volume, "os-initialize_connection", {"connector": CONNECTOR | {"enforce_multipath": True}})
    act(run.member, volume, "os-terminate_connection", {"connector": CONNECTOR})
    run.member.get(volume)
    reset(run, volume, "maintenance")
    for action in ("os-initialize_connection", "os-terminate_connection"):
        act(run.member, volume, action, {"connector": CONNECTOR})


def case_upload(run):
    volume = create_volume(run.member, description="d")
    small = {"image_name": "i", "disk_format": "qcow2"}
    refused = {
        "image_name": ("", None, LONG),
        "disk_format": ("iso", "x", None),
        "container_format": ("x", ""),
        "force": ("x", None),
        "visibility": ("x", "public"),
        "protected": ("x",),
        "unknown": (1,),
    }
    for name, values in refused.items():
        for value in values:
            act(run.member.at("3.1"), volume, _UPLOAD, small | {name: value})
    for fields in ({"visibility": "private"}, {"protected": False}):
        act(run.member, volume, _UPLOAD, small | fields)
    for client, fields in (
        (run.member, {"force": True}),
        (run.member.at("3.1"), {"container_format": "ovf"}),
        (run.member.at("3.1"), {"visibility": "community", "protected": "true"}),
    ):
        image = act(client, volume, _UPLOAD, small | fields).body[_UPLOAD]["image_id"]
        run.delete_later(f"/images/{image}", "image")
        settle(run.member, volume)
    reset(run, volume, "error")
    act(run.member, volume, _UPLOAD, small | {"force": True})
    reset(run, volume, "available")
    attach(run.member, volume)
    for force in (False, True):
        act(run.member, volume, _UPLOAD, small | {"force": force})


def case_reimage(run):
    volume, member = create_volume(run.member), run.member.at("3.68")
    image = create_image(run.member, name="first", os_distro="debian")
    act(run.member.at("3.67"), volume, "os-reimage", {"image_id": image})
    for body in ({}, {"image_id": "x"}, {"image_id": MISSING}, {"image_id": image, "reimage_reserved": "x"}):
        act(member, volume, "os-reimage", body)
    for unfit in (create_image(run.member, 2), create_image(run.member, min_disk=2), create_image(run.other)):
        act(member, volume, "os-reimage", {"image_id": unfit})
    for client in (run.reader, run.other):
        act(client.at("3.68"), volume, "os-reimage", {"image_id": image})
    for status in ("reserved", "maintenance"):
        reset(run, volume, status)
        act(member, volume, "os-reimage", {"image_id": image})
    for status, new in (("available", image), ("error", create_image(run.member))):
        reset(run, volume, status)
        act(member, volume, "os-reimage", {"image_id": new})
        settle(run.member, volume)
    reset(run, volume, "available")
    attach(run.member, volume)
    act(member, volume, "os-reimage", {"image_id": image, "reimage_reserved": True})


def case_migrate(run):
    volume, other = create_volume(run.member), create_volume(run.member)
    for body in ({}, {"host": "missing@backend#pool"}, {"host": None}, {"host": "h", "lock_volume": "x"}):
        act(run.admin, volume, "os-migrate_volume", body)
    for body in ({"cluster": "missing"}, {"host": "h", "cluster": "c"}, {"host": None}):
        act(run.admin.at("3.16"), volume, "os-migrate_volume", body)
    for body in ({}, {"new_volume": "x"}, {"new_volume": MISSING}):
        act(run.admin, volume, "os-migrate_volume_completion", body)
    act(run.admin, volume, "os-reset_status", {"migration_status": "migrating"})
    act(run.admin, volume, "os-migrate_volume_completion", {"new_volume": other.rpartition("/")[2]})
    run.member.delete(volume)
    act(run.admin, volume, "os-force_delete")
