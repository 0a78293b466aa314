"""Image records: creation, patches, tags and deletion."""

import uuid

from tests.differential.services.glance.resources import BYTES, DATA, LONG, MISSING, PATCH, create_image, patch

_READ_ONLY = {
    "status": "active", "size": 1, "virtual_size": 1, "checksum": "c", "os_hash_algo": "sha512", "os_hash_value": "v",
    "created_at": "2040-01-01T00:00:00Z", "updated_at": "2040-01-01T00:00:00Z", "self": "s", "file": "f", "schema": "s",
    "direct_url": "u", "locations": [], "stores": "s", "location": "l", "deleted": "d", "deleted_at": "d",
    "os_glance_x": "x",
}  # fmt: skip
_INVALID = {
    "name": (LONG, 1, "😀"),
    "visibility": ("x", None),
    "protected": ("true", None),
    "os_hidden": ("true", None),
    "min_disk": (-1, "1", None, 1.5, 2**31),
    "min_ram": (-1, 2**31),
    "disk_format": ("x", "RAW", "gpt"),
    "container_format": ("x",),
    "tags": ("t", None, [1], [LONG], ["😀"]),
    "owner": (LONG, 1),
    "custom": (1, None, True, ["x"], "😀"),
    "😀": ("v",),
}


def case_create(run):
    for body in (
        {},
        dict.fromkeys(("name", "disk_format", "container_format")),
        {"name": " i ", "tags": ["b", "a", "b", ""], "min_disk": 1, "min_ram": 2**31 - 1, "protected": True},
        {"name": "", "os_hidden": True, "visibility": "community", "disk_format": "aki", "container_format": "ova"},
        {"visibility": "private", "owner": run.project, "custom": "", "with space/é": "x" * 1000, LONG[1:]: "v"},
        {"kernel_id": "x", "architecture": "x", "description": "d", "os_distro": ""},
        {"": "v"},
    ):
        run.member.post("/images", body)
    for fields in ({"visibility": "public"}, {"owner": run.other_project}, {"owner": None}, {"owner": ""}):
        for client in (run.member, run.admin):
            client.post("/images", fields)
    for client in (run.reader, run.service, run.anonymous):
        client.post("/images", {})
    chosen = run.name(uuid.uuid4(), "chosen id")
    for key in ("x", None, run.name(chosen.hex, "plain id"), str(chosen), str(chosen)):
        run.member.post("/images", {"id": key})
    run.member.delete(f"/images/{chosen}")
    run.member.post("/images", {"id": str(chosen)})


def case_invalid_create(run):
    for name, values in _INVALID.items():
        for value in values:
            run.admin.post("/images", {name: value})
    for name, value in _READ_ONLY.items():
        run.member.post("/images", {name: value})
    for body in ({"status": "x"}, {"size": "x"}, {LONG: "v"}, [], b"{", None):
        run.member.post("/images", body)


def case_limits(run):
    for count in (128, 129):
        names = [f"n{number}" for number in range(count)]
        run.member.post("/images", {"tags": names})
        run.member.post("/images", dict.fromkeys(names, "v"))
    image = create_image(run.member, tags=names[:128], **dict.fromkeys(names[:128], "v"))
    for name in ("n0", "more"):
        run.member.put(f"{image}/tags/{name}")
        patch(run.member, image, "add", f"/{name}", "w")
    patch(run.member, image, "replace", "/tags", names)


def case_invalid_patch(run):
    image = create_image(run.member)
    for name, values in _INVALID.items():
        for value in values:
            patch(run.admin, image, "add", f"/{name}", value)
    for name, value in (_READ_ONLY | {"id": MISSING}).items():
        patch(run.member, image, "replace", f"/{name}", value)
    patch(run.member, image, "add", f"/{LONG}", "v")
    patch(run.member, image, "add", "/locations/-", {"url": "file:///x", "metadata": {}})
    run.member.get(image)


def case_patch_syntax(run):
    image = create_image(run.member, custom="v")
    for pointer in ("name", "", "/", "/a/", "/a/b", "//a", "/a~", "/a~2", "/tags/-", "/a~1b~0", "/ padded "):
        patch(run.member, image, "add", pointer, "v")
    for body in (
        *({}, ["x"], [{}], [{"op": "add", "value": "v"}], [{"op": "add", "path": "/a"}], [], None),
        *([{"op": operation, "path": "/name", "value": "v"}] for operation in ("test", "move", "ADD")),
        [{"op": "add", "path": "/a", "value": "1"}, {"op": "remove", "path": "/missing"}],
        [{"op": "add", "path": "/b", "value": "1", "other": 1}, {"op": "replace", "path": "/b", "value": "2"}],
        [{"op": "remove", "path": "/missing"}, {"op": "add", "path": "/min_ram", "value": "x"}],
    ):
        run.member.patch(image, body, PATCH)
    for media_type in ("application/json", "application/json-patch+json"):
        run.member.patch(image, [], {"Content-Type": media_type})
    for operation in (
        *({name: "/old", "value": "v"} for name in ("replace", "add", "add", "replace")),
        *({"add": "/name", "value": "v"}, {"remove": "/old"}, {"add": "/a", "remove": "/a"}, {"op": "add"}),
    ):
        run.member.patch(image, [operation], {"Content-Type": "application/openstack-images-v2.0-json-patch"})


def case_patch(run):
    image = create_image(run.member, name="i", custom="v", tags=["t"])
    changes = {
        "name": ("new", None),
        "tags": (["a", "a", "b"], []),
        "min_disk": (3,),
        "os_hidden": (True,),
        "visibility": ("private", "community", "public"),
        "disk_format": (None, "raw"),
        "owner": (run.project, run.other_project),
        "custom": ("",),
        "missing": ("v",),
    }
    for name, values in changes.items():
        for value in values:
            patch(run.member, image, "replace", f"/{name}", value)
    for name in ("name", "tags", "status", "custom", "custom", "os_glance_x"):
        patch(run.member, image, "remove", f"/{name}")
    run.member.put(f"{image}/file", DATA, BYTES)
    for name, value in (("disk_format", "raw"), ("disk_format", "qcow2"), ("container_format", "ovf")):
        patch(run.member, image, "replace", f"/{name}", value)
    for client, path in ((run.reader, image), (run.other, image), (run.member, f"/images/{MISSING}")):
        patch(client, path, "add", "/k", "v")
        client.patch(path, [], PATCH)
    for client in (run.admin, run.member):
        patch(client, image, "replace", "/visibility", "public")
    patch(run.member, image, "replace", "/name", "public")
    patch(run.member, image, "add", "/owner", run.other_project)
    for owner in (run.other_project, None):
        patch(run.admin, image, "replace", "/owner", owner)
        patch(run.other, image, "replace", "/name", "other")


def case_tags(run):
    image = create_image(run.member, tags=["t"], visibility="community")
    for tag in ("a", "a", "A", "with%20space", "%C3%A9", "%F0%9F%98%80", LONG, LONG[1:]):
        run.member.put(f"{image}/tags/{tag}")
    for tag in ("t", "t", "with%20space"):
        run.member.delete(f"{image}/tags/{tag}")
    for client, path in ((run.reader, image), (run.other, image), (run.member, f"/images/{MISSING}")):
        client.put(f"{path}/tags/x")
        client.delete(f"{path}/tags/a")
    run.member.get(image)


def case_access_and_deletion(run):
    for visibility in ("private", "shared", "community", "public"):
        image = create_image(run.admin, DATA, visibility=visibility)
        for client in (run.reader, run.service, run.other):
            client.get(image)
            client.get(f"{image}/file")
            client.delete(image)
        run.other.get(f"{image}/tasks")
        run.member.delete(image)
    image = create_image(run.member, protected=True)
    for client in (run.member, run.admin):
        client.delete(image)
    patch(run.member, image, "replace", "/protected", False)
    for path in (image, image, "/images/x"):
        run.member.delete(path)
        run.admin.get(path)
    run.anonymous.get(image)
