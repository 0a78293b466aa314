"""Quotas, limits, and the lists of zones, services and pools."""

from tests.differential.services.cinder.resources import (
    act,
    create_snapshot,
    create_type,
    create_volume,
    get_id,
    set_quotas,
    settle,
    volume_body,
)


def case_set(run):
    path = f"/os-quota-sets/{run.project}"
    set_quotas(run)
    for limits in (
        *({"volumes": value} for value in (5, "6", -1, 0, -2, "x", None, 1.5, 2**31)),
        {"gigabytes": 5, "backups": 1, "backup_gigabytes": 2, "groups": 3, "per_volume_gigabytes": 4},
        {"volumes___DEFAULT__": 2, "tenant_id": "x", "id": "y"},
        *({}, {"unknown": 1}, {"volumes_missing": 1}, {"volumes": 1, "force": True}),
    ):
        run.admin.put(path, {"quota_set": limits})
    for query in ("", "?usage=true", "?usage=1", "?usage=False", "?usage=x"):
        run.member.get(path + query)
    for client in (run.reader, run.other):
        client.get(path)
        client.get(f"{path}/defaults")
    run.member.put(path, {"quota_set": {"volumes": 1}})
    for client in (run.member, run.admin):
        client.delete(path)
    run.member.get(path)


def case_classes(run):
    path = f"/os-quota-class-sets/{run.unique('class')}"
    for limits in (
        {"volumes": 1, "snapshots": "2"},
        {"gigabytes___DEFAULT__": -1, "groups": 3},
        {},
        *({"volumes": value} for value in (-2, "-1", "x", None, 2**31)),
        *({"unknown": 1}, {"class_name": "c"}),
    ):
        run.admin.put(path, {"quota_class_set": limits})
    run.member.put(path, {"quota_class_set": {"volumes": 1}})
    for client in (run.admin, run.member):
        client.get(path)


def case_enforcement(run):
    path, kind = f"/os-quota-sets/{run.project}", run.unique("t")
    create_type(run, "t")
    set_quotas(run)
    volume = create_volume(run.member, size=2, volume_type=kind)
    create_snapshot(run.member, volume)
    plain, snapshot = create_volume(run.member), {"snapshot": {"volume_id": get_id(volume)}}
    for name, limit in (("volumes", 2), ("gigabytes", 5), (f"volumes_{kind}", 1), (f"gigabytes_{kind}", 4)):
        set_quotas(run, **{name: limit})
        run.member.post("/volumes", volume_body(volume_type=kind))
        if "gigabytes" in name:
            act(run.member, volume, "os-extend", {"new_size": 3})
            run.member.post("/snapshots", snapshot)
        if kind in name:
            act(run.member, plain, "os-retype", {"new_type": kind})
        set_quotas(run, **{name: -1})
    for name in ("snapshots", f"snapshots_{kind}"):
        set_quotas(run, **{name: 1})
        run.member.post("/snapshots", snapshot)
    set_quotas(run, per_volume_gigabytes=2)
    run.member.post("/volumes", volume_body(size=3))
    for size in (3, 2):
        act(run.member, plain, "os-extend", {"new_size": size})
    settle(run.member, plain)
    run.member.get(f"{path}?usage=true")
    for limits in ({"volumes": 1}, {"gigabytes": 5}, {f"gigabytes_{kind}": 3}, {"per_volume_gigabytes": 1}):
        run.admin.put(path, {"quota_set": limits})
    run.admin.put(path, {"quota_set": {"volumes___DEFAULT__": 0}})
    for client in (run.member, run.reader):
        client.get("/limits")
    run.admin.unrecorded.ok("PUT", f"/os-quota-sets/{run.other_project}", {"quota_set": {"volumes": 7, "snapshots": 8}})
    for client in (run.admin.at("3.38"), run.admin.at("3.39"), run.member.at("3.39")):
        client.get(f"/limits?project_id={run.other_project}")


def case_deployment(run):
    for path in ("/os-availability-zone", "/os-services?host=missing", "/scheduler-stats/get_pools?detail=x"):
        for client in (run.admin, run.member, run.anonymous):
            client.get(path)
    run.admin.at("3.28").get("/scheduler-stats/get_pools?name=missing")
    for version in ("3.28", "3.31"):
        run.admin.at(version).get("/scheduler-stats/get_pools?unknown=1")
    for name in ("backups", "groups", "group_snapshots", "consistencygroups", "os-volume-transfer"):
        for version in (None, "3.68"):
            run.member.at(version).get(f"/{name}/detail")
    for path in ("/qos-specs", "/unknown"):
        run.member.at("3.68").get(path)
