"""Volume types, with their extra specs, access lists and encryption."""

from urllib.parse import quote

from tests.differential.services.cinder.resources import LONG, MISSING, act, create_type, create_volume, get_id

_PUBLIC = "os-volume-type-access:is_public"
_ENCRYPTION = {"provider": "luks", "control_location": "front-end"}


def case_create(run):
    refused = {
        "name": ("", " ", None, LONG, 1, "__DEFAULT__"),
        "description": (LONG, "a\tb", 1),
        "extra_specs": (None, "x", {"": "v"}, {"k!": "v"}, {"k": 1}, {"k": LONG}),
        _PUBLIC: (None, "x"),
        "is_public": (True,),
    }
    for name, values in refused.items():
        for value in values:
            run.admin.post("/types", {"volume_type": {"name": run.unique("t"), name: value}})
    run.admin.post("/types", {"volume_type": {}})
    run.member.post("/types", {"volume_type": {"name": run.unique("t")}})
    for fields in (
        {"name": run.unique("plain"), "description": None},
        {"name": f" {run.unique('full')} ", "description": " d ", "extra_specs": {"a/b c": None, "multiattach": "x"}},
        {"name": run.unique("private"), _PUBLIC: "f"},
    ):
        path = f"/types/{run.admin.create('/types', {'volume_type': fields})['id']}"
        for client in (run.admin, run.member, run.reader):
            client.get(path)
    for path in (f"/types/{MISSING}", "/types/__DEFAULT__", "/types/default"):
        run.member.get(path)


def case_update_and_delete(run):
    kind = create_type(run, "t", {"k": "v"})
    for fields in (
        {"description": "d"},
        {"name": None, "description": "x"},
        {"name": run.unique("new"), "description": None},
        {"name": run.unique("new")},
        {"description": ""},
        {"is_public": "no"},
        {"is_public": True},
        *({"name": name} for name in (None, "", " ", LONG, "__DEFAULT__")),
        *({name: None} for name in ("description", "is_public")),
        *({}, {_PUBLIC: False}, {"extra_specs": {}}, {"description": LONG}),
    ):
        run.admin.put(kind, {"volume_type": fields})
    for client, path in ((run.member, kind), (run.admin, f"/types/{MISSING}"), (run.admin, "/types/default")):
        client.put(path, {"volume_type": {"description": "d"}})
        client.delete(path)
    unused = create_type(run, "unused")
    create_volume(run.member, volume_type=get_id(kind))
    run.admin.put(kind, {"volume_type": {"name": run.unique("used"), "is_public": False}})
    run.member.get("/volumes/detail")
    for path in (kind, unused, unused):
        run.admin.delete(path)


def case_extra_specs(run):
    path = f"{(kind := create_type(run, 't'))}/extra_specs"
    for specs in (
        {"a": "1", "multiattach": "<is> True", "n": None},
        {"a": ""},
        {},
        {"cacheable": "<is> True"},
        *(None, {"a b": "v"}, {"a/b": "v"}, {"": "v"}, {LONG: "v"}, {"k": LONG}, {"k": 1}),
        {"image_service:store_id": "missing"},
    ):
        run.admin.post(path, {"extra_specs": specs})
    for body in ({"a": "2"}, {"b": "2"}, {"a": "2", "b": "2"}, {}, {"a": None}, {"a": 1}):
        run.admin.put(f"{path}/a", body)
    for client in (run.admin, run.member, run.reader):
        for key in ("", "/n", "/multiattach", "/missing"):
            client.get(path + key)
    run.member.post(path, {"extra_specs": {"k": "v"}})
    run.member.put(f"{path}/a", {"a": "v"})
    for client in (run.member, run.admin, run.admin):
        client.delete(f"{path}/a")
    for missing in (MISSING, run.unique("t")):
        run.admin.get(f"/types/{missing}/extra_specs")
        run.admin.post(f"/types/{missing}/extra_specs", {"extra_specs": {}})
    create_volume(run.member, volume_type=get_id(kind))
    run.admin.post(path, {"extra_specs": {"k": "v"}})
    run.admin.put(f"{path}/n", {"n": "v"})
    run.admin.delete(f"{path}/n")


def case_access(run):
    private, public = create_type(run, "private", public=False), create_type(run, "public")
    for path in (public, f"/types/{MISSING}", private, private):
        act(run.admin, path, "addProjectAccess", {"project": run.project})
        run.admin.get(f"{path}/os-volume-type-access")
    for body in ({}, {"project": ""}, {"project": None}, {"project": LONG}, {"project": "unknown"}):
        act(run.admin, private, "addProjectAccess", body)
    for client in (run.member, run.other):
        for below in ("", "/extra_specs", "/os-volume-type-access"):
            client.get(private + below)
        for action in ("addProjectAccess", "removeProjectAccess"):
            act(client, private, action, {"project": run.other_project})
    for path in (public, private, private):
        act(run.admin, path, "removeProjectAccess", {"project": run.project})
    run.member.get(private)


def case_lists(run):
    specs = {"replication_enabled": run.unique("mark")}
    kinds = [create_type(run, name, specs | {"k": name}, public=name == "a") for name in "abc"]
    act(run.admin, kinds[1], "addProjectAccess", {"project": run.project})
    own = f"/types?extra_specs={quote(repr(specs))}"
    for query in ("", "&is_public=None", "&is_public=false", "&is_public=yes", "&is_public=x", "&unknown=1"):
        for client in (run.admin, run.member):
            client.at("3.52").get(own + query)
    run.other.at("3.52").get(own)
    for query in ("sort=name:asc", "sort=name&limit=1", f"sort=name:asc&marker={get_id(kinds[0])}", "sort=unknown"):
        run.admin.at("3.52").get(f"{own}&is_public=none&{query}")
    run.admin.at("3.52").get(f"{own}&marker={MISSING}")
    for client in (run.admin, run.member):
        client.at("3.52").get(f"/types?name={run.unique('a')}")
        client.at("3.52").get(f"/types?extra_specs={quote(repr(specs | {'k': 'a'}))}")


def case_encryption(run):
    path = f"{create_type(run, 't')}/encryption"
    run.admin.get(path)
    run.admin.put(f"{path}/provider", {"encryption": {"cipher": "c"}})
    run.admin.delete(f"{path}/provider")
    for fields in (
        *({"provider": value} for value in (None, LONG)),
        *({"key_size": value} for value in (-1, "x", 2**31)),
        *({"control_location": "x"}, {"cipher": 1}),
    ):
        run.admin.post(path, {"encryption": _ENCRYPTION | fields})
    run.admin.post(path, {"encryption": {"provider": "luks"}})
    for client in (run.member, run.admin, run.admin):
        client.post(path, {"encryption": _ENCRYPTION | {"key_size": "256"}})
    for fields in ({"cipher": "aes-xts-plain64", "key_size": None}, {"control_location": "x"}, {}):
        run.admin.put(f"{path}/provider", {"encryption": fields})
    for key in ("", "/cipher", "/missing"):
        run.admin.get(path + key)
    for client in (run.member, run.admin):
        client.delete(f"{path}/provider")
        client.get(path)
    for missing in (MISSING, "default"):
        run.admin.get(f"/types/{missing}/encryption")
    create_volume(run.member, volume_type=path.split("/")[2])
    run.admin.post(path, {"encryption": _ENCRYPTION})
