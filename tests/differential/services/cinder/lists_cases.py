"""Filters, sorting and pages of the lists of volumes and snapshots."""

from urllib.parse import quote

from tests.differential.services.cinder.resources import MISSING, act, create_snapshot, create_volume, get_id, reset


def _create_volumes(run):
    volumes = [
        create_volume(run.member, name=name, size=size, description=f"about {name}", metadata={"k": name, "all": "1"})
        for name, size in (("beta", 1), ("alpha", 3), ("gamma", 2))
    ]
    act(run.member.unrecorded, volumes[0], "os-set_bootable", {"bootable": True})
    act(run.member.unrecorded, volumes[0], "os-set_image_metadata", {"metadata": {"os": "linux"}})
    reset(run, volumes[2], "error")
    return volumes


def _quote(query):
    return quote(query, safe="=&:,~")


def case_volume_filters(run):
    first, *_ = _create_volumes(run)
    for_all = (
        "name=alpha", "name=", "status=error", "status=['error','x']", "size=2", "bootable=true", "bootable=no",
        "bootable=x", "availability_zone=nova", "availability_zone=far", "metadata={'k':'beta'}",
        "metadata={'k':'beta','all':'2'}", "metadata=x", "migration_status=error", "name=alpha&size=1",
        "created_at=gt:2020-01-01T00:00:00", "created_at=gt:2020-01-01T00:00:00,lt:2021-01-01T00:00:00Z",
        "updated_at=gte:2040-01-01T00:00:00", "created_at=x:2020-01-01", "created_at=gt:x", "consumes_quota=false",
        "consumes_quota=true", f"group_id={MISSING}", "with_count=x", "with_count=1&status=available",
    )  # fmt: skip
    for query in for_all:
        run.member.at("3.68").get(f"/volumes?{_quote(query)}")
    for_admins = (
        "unknown=1", "display_name=alpha", "name~=mm", "description~=t al", "glance_metadata={'os':'linux'}",
        f"id={get_id(first)}", f"project_id={run.other_project}", f"user_id={run.member.user_id}", "multiattach=true",
    )  # fmt: skip
    for query in for_admins:
        for client in (run.member.at("3.30"), run.member.at("3.68"), run.admin.at("3.68")):
            client.get(f"/volumes?{_quote(query)}")
    for query in ("bootable=no", "with_count=true", "created_at=gt:2040-01-01T00:00:00", "name=alpha"):
        run.member.get(f"/volumes?{query}")
    for client in (run.member, run.member.at("3.68"), run.other, run.reader):
        client.get("/volumes?all_tenants=1")
    for value in ("1", "yes", "x"):
        run.admin.at("3.68").get(f"/volumes?all_tenants={value}&project_id={run.project}")


def case_volume_pages(run):
    _, second, _ = map(get_id, _create_volumes(run))
    queries = (
        "sort=name", "sort=name:asc", "sort=size:asc,name", "sort=status:asc,display_name:desc", "sort_key=size",
        "sort_key=name&sort_dir=asc", "sort_dir=asc", "sort=display_description:asc", "sort=bootable,size",
        "sort=name:up", "sort=unknown", "sort=description", "sort=name&sort_key=size", "sort_dir=up", "sort=",
        "limit=0", "limit=-1", "limit=x", "limit=", "limit=5000", "offset=-1", "offset=x", "offset=9",
        f"marker={MISSING}", "marker=x", f"marker={second}",
        *(f"sort=size:asc&{page}" for page in ("limit=2", "limit=3", "offset=1", "limit=1&offset=1")),
        f"sort=name:asc&marker={second}&limit=1",
    )  # fmt: skip
    for query in queries:
        run.member.get(f"/volumes?{query}")
    run.member.at("3.45").get("/volumes/detail?sort=size&limit=1&with_count=true")
    run.admin.get(f"/{run.project}/volumes/detail?sort=size&limit=1")
    for version in ("3.11", "3.12", "3.36"):
        run.member.at(version).get("/volumes/summary")
    for client in (run.other, run.reader):
        client.at("3.36").get("/volumes/summary?all_tenants=1")


def case_snapshots(run):
    volumes = [create_volume(run.member, size=size) for size in (1, 2)]
    first, second = (
        create_snapshot(run.member, volume, name=name, metadata={"k": name})
        for volume, name in zip(volumes, ("beta", "alpha"), strict=True)
    )
    reset(run, second, "error")
    queries = (
        "name=alpha", "status=error", f"volume_id={get_id(volumes[0])}", "metadata={'k':'beta'}", "metadata=x",
        "availability_zone=nova", "availability_zone=far", "consumes_quota=false", "unknown=1", "name~=lph",
        "sort=name:asc", "sort=display_name", "sort=volume_size", "sort=size", "with_count=true",
    )  # fmt: skip
    for query in queries:
        for client in (run.member.at("3.21"), run.member.at("3.68")):
            client.get(f"/snapshots?{_quote(query)}")
    for query in ("unknown=1", "name~=lph", "volume_size=2", f"all_tenants=1&project_id={run.project}"):
        run.admin.at("3.68").get(f"/snapshots?{query}")
    for query in ("sort=status&limit=1", f"marker={get_id(first)}", f"marker={MISSING}", "limit=x"):
        run.member.at("3.68").get(f"/snapshots/detail?{query}")
    for client in (run.other, run.reader):
        client.get("/snapshots/detail?all_tenants=1")
