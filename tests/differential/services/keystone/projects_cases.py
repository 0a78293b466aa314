"""Projects and domains."""

from tests.differential.services.keystone.accounts import (
    UNKNOWN,
    grant,
    make,
    try_creates,
    try_updates,
    vary,
)

_FIELDS = vary(
    name=["", " ", "x" * 65, None, 1],
    description=[None, "", "d" * 256, 1],
    enabled=[False, None, 1, "true"],
    tags=[["b", "a"], [], None, ["a", "a"], ["a,b"], ["a/b"], [""], ["t" * 256], list(map(str, range(81))), [" a "]],
    options=[{}, None, {"immutable": None}, {"immutable": False}, {"immutable": "no"}, {"other": True}],
    colour=["red", None],
)


def case_create(run):
    try_creates(run, "project", [{}, *_FIELDS, {"name": f" {run.unique('spaced')} "}, {"a-b:c": 1}, {"id": UNKNOWN}])
    places = vary(domain_id=[None, "", "no_such", UNKNOWN, run.project], parent_id=[None, "", UNKNOWN, "default"])
    try_creates(run, "project", [fields | {"name": run.unique(f"p{n}")} for n, fields in enumerate(places)])
    for body in ({"project": {"name": run.unique("n0")}}, {"project": {}}, {"project": {"name": "x"}, "other": 1}):
        run.admin.post("/projects", body)


def case_update(run):
    project = make(run, "project", "p")
    fixed = vary(id=[project, UNKNOWN], domain_id=["default", UNKNOWN, None], parent_id=["default", run.project, None])
    names = vary(name=[f" {run.unique('new')} ", run.unique("project")], is_domain=[False, True])
    try_updates(run.admin, "project", project, [{}, *_FIELDS, *fixed, *names])
    run.admin.patch(f"/projects/{UNKNOWN}", {"project": {"description": "x"}})
    run.admin.get(f"/projects/{UNKNOWN}")
    run.admin.delete(f"/projects/{UNKNOWN}")


def case_hierarchy(run):
    admin, domain = run.admin, make(run, "domain", "d")
    chain = [domain]
    for level in range(5):
        chain.append(make(run, "project", f"level{level}", domain_id=domain, parent_id=chain[-1]))
    for fields in ({"parent_id": chain[-1], "domain_id": domain}, {"parent_id": chain[1]}, {"parent_id": domain}):
        admin.post("/projects", {"project": {"name": run.unique("child")} | fields})
    for project in (chain[1], chain[4]):
        grant(run, f"projects/{project}", admin.user_id, "reader")
    for query in (
        *("parents_as_list", "parents_as_ids", "subtree_as_list", "subtree_as_ids", "parents_as_ids&subtree_as_ids"),
        *("parents_as_list&parents_as_ids", "subtree_as_list&subtree_as_ids", "parents_as_ids=0"),
        *("parents_as_ids=false", "subtree_as_list&include_limits", "fields=id"),
    ):
        admin.get(f"/projects/{chain[3]}?{query}")
    admin.get(f"/projects/{chain[5]}?subtree_as_ids")
    admin.get(f"/projects/{domain}?subtree_as_ids&parents_as_ids")
    admin.get(f"/projects?parent_id={chain[1]}")
    for level, enabled in ((4, False), (5, False), (4, False), (5, True)):
        admin.patch(f"/projects/{chain[level]}", {"project": {"enabled": enabled}})
    admin.patch(f"/projects/{chain[5]}", {"project": {"description": "below a disabled one"}})
    admin.post("/projects", {"project": {"name": run.unique("below"), "domain_id": domain, "parent_id": chain[4]}})
    admin.delete(f"/projects/{chain[4]}")
    admin.delete(f"/projects/{chain[5]}")
    admin.patch(f"/domains/{domain}", {"domain": {"enabled": False}})
    admin.post("/projects", {"project": {"name": run.unique("late"), "domain_id": domain}})
    admin.patch(f"/projects/{chain[4]}", {"project": {"enabled": True}})
    admin.delete(f"/domains/{domain}")
    admin.get(f"/projects/{chain[1]}")


def case_filters(run):
    domain = make(run, "domain", "d")
    for name, fields in (("Ab", {"tags": ["x", "y"]}), ("bc", {"tags": ["x"], "enabled": False}), ("cd", {})):
        make(run, "project", name, domain_id=domain, **fields)
    for query in (
        *("", "enabled", "enabled=false", "enabled=0", "enabled=no", "enabled=off", "enabled=y", "enabled=maybe"),
        *("tags=x", "tags=x,y", "tags-any=y,z", "not-tags=x,y", "not-tags-any=y,z", "tags=x&not-tags=y", "tags="),
        *(f"name={run.unique('bc')}", f"name={run.unique('bc')}&name={run.unique('cd')}", "name=", "name=%20"),
        *("name__contains=Ab-", "name__contains=ab-", "name__icontains=aB-", "name__startswith=b", "name__iendswith=z"),
        *("name__other=z", "description=x", f"id={UNKNOWN}", "colour=red", "parent_id=default", "is_domain=false"),
        *("limit=4", "limit=x", "name=" + "n" * 65),
    ):
        run.admin.get(f"/projects?domain_id={domain}&{query}")
    run.admin.get("/projects?domain_id=no_such")
    for path in ("/projects?is_domain=true&", "/projects?", "/domains?", "/domains?enabled=false&"):
        run.admin.get(f"{path}name={run.unique('d')}")


def case_pages(run):
    domain = make(run, "domain", "d")
    for kind in ("project", "user", "group"):
        keys = sorted(make(run, kind, name, domain_id=domain) for name in (f"{kind}-a", f"{kind}-b", f"{kind}-c"))
        for place, key in enumerate(keys):  # the order is that of the random ids
            name = run.admin.unrecorded.ok("PATCH", f"/{kind}s/{key}", {kind: {"name": f"{kind} {place}"}})[kind][
                "name"
            ]
            run.names[key] = name
        for query in (
            "limit=2",
            "limit=3",
            f"limit=1&marker={keys[0]}",
            f"marker={keys[1]}",
            f"marker={UNKNOWN}",
            "limit=0",
        ):
            run.admin.get(f"/{kind}s?domain_id={domain}&{query}")


def case_domains(run):
    try_creates(run, "domain", [{}, *_FIELDS, {"name": f" {run.unique('spaced')} "}, {"name": run.unique("n0")}])
    chosen = run.name(run.unique("").strip("-").rjust(32, "a"), "chosen")
    ids = vary(explicit_domain_id=[chosen, chosen, "A" * 32, "word", "", None])
    try_creates(run, "domain", [fields | {"name": run.unique(f"e{n}")} for n, fields in enumerate(ids)])
    run.admin.get(f"/domains/{run.project}")
    run.admin.get(f"/domains/{UNKNOWN}")
    run.admin.delete(f"/domains/{UNKNOWN}")


def case_domain_updates(run):
    domain = make(run, "domain", "d")
    run.admin.delete(f"/domains/{domain}")
    run.admin.delete(f"/projects/{domain}")
    try_updates(run.admin, "domain", domain, [{}, *_FIELDS, {"name": "Default"}, {"id": domain}, {"name": "Federated"}])
    try_updates(run.admin, "project", domain, vary(is_domain=[True, False], parent_id=[None, "default"]))
    run.admin.delete(f"/projects/{domain}")
    variants = [{}, {"domain_id": None}, {"parent_id": "default"}, {"domain_id": "default"}, {"name": "Default"}]
    try_creates(run, "project", variants, is_domain=True)


def case_names_ignore_case(run):
    for kind in ("project", "domain", "user", "group", "role"):
        first, second = make(run, kind, f"first-{kind}"), make(run, kind, f"second-{kind}")
        name = {kind: {"name": run.unique(f"FIRST-{kind}")}}
        run.admin.post(f"/{kind}s", name)
        if kind != "project":  # Keystone fails on it
            run.admin.patch(f"/{kind}s/{second}", name)
        run.admin.patch(f"/{kind}s/{first}", name)


def case_immutable(run):
    for kind in ("project", "domain", "role"):
        key = make(run, kind, kind + "-fixed", options={"immutable": True})
        run.admin.delete(f"/{kind}s/{key}")
        lifted = {"options": {"immutable": False}}
        changes = [{"description": "x"}, {"options": {"immutable": True}}, {"options": {}}, lifted | {"colour": "red"}]
        try_updates(run.admin, kind, key, [*changes, lifted | {"id": key}, {"options": {"immutable": None}}])
    domain = make(run, "domain", "d")
    project = make(run, "project", "inside", domain_id=domain, options={"immutable": True})
    run.admin.patch(f"/domains/{domain}", {"domain": {"enabled": False}})
    run.admin.delete(f"/domains/{domain}")
    run.admin.get(f"/projects/{project}")
