"""Filters, sorting and pages of the list of images."""

from urllib.parse import quote

from tests.differential.services.glance.resources import DATA, MISSING, create_image


def _create_images(run):
    return [
        create_image(run.member, DATA, name="beta", tags=["x", "y"], min_ram=64, os_distro="debian", protected=True),
        create_image(run.member, DATA * 2, name="alpha", tags=["x"], visibility="private", container_format="ovf"),
        create_image(run.member, DATA * 3, name="c,d:e", visibility="community", disk_format="aki"),
        create_image(run.member, name="hidden", os_hidden=True),
    ]


def _list(run, client, query):
    client.get(f"/images?owner={run.project}&{quote(query, safe='=&:,')}")


def case_filters(run):
    first = _create_images(run)[0].rpartition("/")[2]
    queries = (
        "name=beta", "name=eq:beta", 'name=in:alpha,"c,d:e"', 'name=in:a"b', 'name=in:"a', "name=c,d:e",
        "name=eq:c,d:e", "name=neq:beta", "name=", "name=alpha&name=beta", f"id=in:{first},{MISSING}", "status=active",
        "status=x", "disk_format=in:aki,ami", "container_format=ovf", "tag=x", "tag=x&tag=y", "tag= y ", "size=20",
        "size_min=20", "size_min=11&size_max=20", "size_min=-1", "size_max=x", "min_ram=64", "min_ram_min=1",
        "os_distro=debian", "unknown=1", "unknown_max=x", "protected=true", "protected=True", "os_hidden=True",
        "os_hidden=x", "checksum=781e5e245d69b566979b86e28d23f2c7", "os_hash_algo=sha512", "created_at=gt:2020-01-01",
        "updated_at=gte:2040-01-01T00:00:00Z", "created_at=x:2020-01-01", "created_at=gt:x", "changes-since=2020-01-01",
        "member_status=x", "visibility=x", "visibility=", "deleted=true",
    )  # fmt: skip
    for query in queries:
        _list(run, run.member, query)


def case_visibility(run):
    _create_images(run)
    create_image(run.admin, name="public", visibility="public")
    for client in (run.reader, run.other, run.admin):
        for visibility in ("public", "private", "shared", "community", "all"):
            _list(run, client, f"visibility={visibility}")
        _list(run, client, "")
    create_image(run.other, visibility="community")
    for client in (run.member, run.admin):
        client.get(f"/images?owner={run.other_project}")
    for client in (run.service, run.anonymous):
        _list(run, client, "")


def case_pages(run):
    first, *_, hidden = (path.rpartition("/")[2] for path in _create_images(run))
    foreign = create_image(run.other).rpartition("/")[2]
    queries = (
        "sort=name", "sort=name:asc", "sort=disk_format:asc,size:desc", "sort_key=size", "sort_key=size&sort_dir=asc",
        "sort_key=status&sort_key=name&sort_dir=asc",
        "sort_key=container_format&sort_key=size&sort_dir=asc&sort_dir=desc",
        "sort_key=name&sort_dir=asc&sort_dir=desc", "sort=name:up", "sort_dir=up", "sort=name&sort_dir=asc", "sort=",
        *(f"sort_key={name}" for name in ("unknown", "visibility", "owner", "min_disk", "min_ram")),
        *(f"sort=name&limit={limit}" for limit in (0, 2, 3, 4, 5000, -1, "x", "")),
        *(f"sort=name:asc&marker={marker}" for marker in (first, hidden, foreign, MISSING, "x")),
    )  # fmt: skip
    for query in queries:
        _list(run, run.member, query)
    for path in ("/tasks", "/schemas/unknown", "/metadefs/namespaces/missing", "/unknown"):
        run.member.get(path)
