"""Snapshots of volumes."""

from tests.differential.services.cinder.resources import (
    LONG,
    MISSING,
    act,
    attach,
    create_snapshot,
    create_volume,
    get_id,
    reset,
    settle,
    wait_until_gone,
)


def _try(client, volume, **fields):
    response = client.post("/snapshots", {"snapshot": {"volume_id": get_id(volume)} | fields})
    if response.status == 202:
        settle(client, f"/snapshots/{response.body['snapshot']['id']}")


def case_create(run):
    volume = create_volume(run.member)
    refused = {
        "volume_id": (MISSING, "x", None),
        "name": (LONG, f" {LONG[1:]}", 1),
        "description": (LONG, "a\tb", 1),
        "display_description": ("d",),
        "force": (None, "x", 1),
        "metadata": ("x", {"k": 1}, {"": "v"}, {"k": LONG}),
        "unknown": (1,),
    }
    for name, values in refused.items():
        for value in values:
            _try(run.member, volume, **{name: value})
    run.member.post("/snapshots", {"snapshot": {}})
    _try(run.member, volume, name=" s ", description=" d ", metadata={"a/b": "c"}, force="n")
    _try(run.member.at("3.68"), volume, name=None, description=None, metadata=None)
    _try(run.admin.at("3.41"), volume, display_name="old")
    _try(run.member.at("3.66"), volume, force=False)
    for client in (run.reader, run.other):
        _try(client, volume)


def case_status_of_the_volume(run):
    volume = create_volume(run.member)
    for status in ("error", "maintenance", "reserved"):
        reset(run, volume, status)
        _try(run.member, volume, force=True)
    act(run.admin, volume, "os-reset_status", {"status": "available", "migration_status": "migrating"})
    _try(run.member, volume)
    act(run.admin, volume, "os-reset_status", {"migration_status": "none"})
    attach(run.member, volume)
    for version, fields in (("3.65", {}), ("3.65", {"force": True}), ("3.66", {}), ("3.66", {"force": "t"})):
        _try(run.member.at(version), volume, **fields)


def case_update_and_delete(run):
    snapshot = create_snapshot(run.member, create_volume(run.member), name="s")
    changes = {
        "name": (" new ", None, "", LONG),
        "description": ("d", None, LONG, "a\tb"),
        "display_name": ("old",),
        "display_description": ("old",),
        "metadata": ({"a": "b"},),
        "status": ("error",),
    }
    for name, values in changes.items():
        for value in values:
            run.member.put(snapshot, {"snapshot": {name: value}})
    run.member.put(snapshot, {"snapshot": {}})
    run.member.at("3.68").put(snapshot, {"snapshot": {"name": "n"}})
    for client, path in ((run.reader, snapshot), (run.other, snapshot), (run.member, f"/snapshots/{MISSING}")):
        client.get(path)
        client.put(path, {"snapshot": {"name": "n"}})
        client.delete(path)
    for status in ("creating", "error_deleting", "error"):
        reset(run, snapshot, status)
        run.member.delete(snapshot)
    wait_until_gone(run.member, snapshot)


def case_actions(run):
    snapshot = create_snapshot(run.member, create_volume(run.member))
    act(run.member, snapshot, "os-reset_status", {"status": "error"})
    act(run.member, snapshot, "os-update_snapshot_status", {"status": "error"})
    for body in ({}, {"status": "x"}, {"status": None}, {"status": "backing-up"}, {"status": "CREATING"}):
        act(run.admin, snapshot, "os-reset_status", body)
    for progress in ("x", "101%", "50", "50%", "", None):
        act(run.member, snapshot, "os-update_snapshot_status", {"status": "creating", "progress": progress})
    for status in ("deleting", "x", "error"):
        act(run.member, snapshot, "os-update_snapshot_status", {"status": status})
    run.member.get(snapshot)
    reset(run, snapshot, "deleting")
    for status in ("available", "error_deleting"):
        act(run.member, snapshot, "os-update_snapshot_status", {"status": status})
    act(run.member, snapshot, "unknown")
    for client in (run.member, run.other, run.admin):
        act(client, snapshot, "os-force_delete")
    wait_until_gone(run.member, snapshot)
