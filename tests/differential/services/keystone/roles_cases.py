"""Roles and their assignments."""

from tests.differential.services.keystone.accounts import (
    UNKNOWN,
    add_user,
    find_role,
    make,
    try_creates,
    try_updates,
    validate,
    vary,
)

_FIELDS = vary(
    name=["", " ", "x" * 256, None],
    description=[None, "", "d" * 255, "d" * 256, 1],
    options=[{}, None, {"other": True}],
    colour=["red"],
)


def case_roles(run):
    domain = make(run, "domain", "d")
    others = vary(domain_id=[None, "", domain, UNKNOWN], name=[f" {run.unique('s')} ", run.unique("n0")])
    try_creates(run, "role", [{}, *_FIELDS, *others, {"name": run.unique("n0"), "domain_id": domain}])
    role = make(run, "role", "r")
    fixed = vary(id=[role, UNKNOWN], domain_id=[None, domain], name=[run.unique("n0")])
    try_updates(run.admin, "role", role, [{}, *_FIELDS, *fixed])
    for query in (f"name={run.unique('n0')}", f"domain_id={domain}", "name=member", "name=", "domain_id="):
        run.admin.get(f"/roles?{query}")
    for method in ("GET", "DELETE"):
        run.admin.request(method, f"/roles/{UNKNOWN}")


def _try_grants(run, actor):
    domain, role = make(run, "domain", "d"), make(run, "role", "r")
    holder, spare = f"{actor}s/{make(run, actor, 'holder')}", make(run, "role", "spare")
    for start, end in (
        *((f"/{target}", "") for target in (f"projects/{run.project}", f"domains/{domain}", "system")),
        *((f"/OS-INHERIT/{to}", "/inherited_to_projects") for to in (f"projects/{run.project}", f"domains/{domain}")),
    ):
        for method in ("HEAD", "DELETE", "PUT", "PUT", "GET"):
            run.admin.request(method, f"{start}/{holder}/roles/{role}{end}")
        if "OS-INHERIT/projects" not in start:
            run.admin.get(f"{start}/{holder}/roles{end}")
            run.admin.get(f"{start}/{actor}s/{UNKNOWN}/roles{end}")
        run.admin.put(f"{start}/{holder}/roles/{UNKNOWN}{end}")
        run.admin.get(f"/role_assignments?role.id={role}&include_names")
        run.admin.delete(f"{start}/{holder}/roles/{role}{end}")
        run.admin.put(f"{start}/{actor}s/{UNKNOWN}/roles/{spare}{end}")
    for target in (f"projects/{UNKNOWN}", f"domains/{UNKNOWN}", f"domains/{run.project}"):
        run.admin.put(f"/{target}/{holder}/roles/{role}")


def case_user_grants(run):
    _try_grants(run, "user")


def case_group_grants(run):
    _try_grants(run, "group")


def case_domain_roles(run):
    domain, other = make(run, "domain", "d"), make(run, "domain", "other")
    role, project = make(run, "role", "r", domain_id=domain), make(run, "project", "p", domain_id=domain)
    client = add_user(run, "u", "reader", {"project": {"id": project}})
    for target in (f"projects/{project}", f"projects/{run.project}", f"domains/{domain}", f"domains/{other}", "system"):
        run.admin.put(f"/{target}/users/{client.user_id}/roles/{role}")
    validate(run, client)
    for query in ("include_names", "effective"):
        run.admin.get(f"/role_assignments?scope.project.id={project}&{query}")
    run.admin.patch(f"/domains/{domain}", {"domain": {"enabled": False}})
    run.admin.delete(f"/domains/{domain}")
    run.admin.get(f"/roles/{role}")


def case_assignments(run):
    admin, domain = run.admin.unrecorded, make(run, "domain", "d")
    top = make(run, "project", "top", domain_id=domain)
    low = make(run, "project", "low", domain_id=domain, parent_id=top)
    user, group, role = make(run, "user", "u"), make(run, "group", "g"), make(run, "role", "r")
    member, reader = find_role(run, "member"), find_role(run, "reader")
    for path in (
        f"/groups/{group}/users/{user}",
        f"/projects/{top}/users/{user}/roles/{member}",
        f"/projects/{top}/groups/{group}/roles/{reader}",
        f"/domains/{domain}/users/{user}/roles/{role}",
        f"/system/users/{user}/roles/{role}",
        f"/OS-INHERIT/projects/{top}/users/{user}/roles/{role}/inherited_to_projects",
        f"/OS-INHERIT/domains/{domain}/groups/{group}/roles/{member}/inherited_to_projects",
    ):
        admin.ok("PUT", path)
    of_user, inherited = f"user.id={user}", "scope.OS-INHERIT:inherited_to"
    for query in (
        *(
            of_user,
            f"group.id={group}",
            f"role.id={role}",
            f"{of_user}&role.id={reader}",
            f"{of_user}&group.id={group}",
        ),
        *(f"scope.project.id={key}{tree}" for key in (top, low, UNKNOWN) for tree in ("", "&include_subtree")),
        *(f"scope.domain.id={domain}{more}" for more in ("", f"&{inherited}=projects", f"&scope.project.id={top}")),
        *(f"{of_user}&{more}" for more in ("scope.system=all", f"{inherited}=projects", f"{inherited}=x")),
        *(
            f"{of_user}&include_subtree",
            f"user.id={UNKNOWN}",
            "role.id=no_such",
            f"scope.system=all&scope.domain.id={domain}",
        ),
    ):
        run.admin.get(f"/role_assignments?{query}")
        run.admin.get(f"/role_assignments?{query}&effective")
    for flags in ("effective=0", "effective=false", "effective&include_names"):
        run.admin.get(f"/role_assignments?{of_user}&{flags}")
    for removed in (f"/roles/{role}", f"/projects/{low}", f"/users/{user}"):
        run.admin.delete(removed)
        run.admin.get(f"/role_assignments?scope.project.id={top}&include_subtree&effective")


def case_tokens_follow_grants(run):
    client, role = add_user(run, "u", "reader", {"project": {"id": run.project}}), make(run, "role", "r")
    start = f"/projects/{run.project}/users/{client.user_id}/roles"
    run.admin.put(f"{start}/{role}")
    for path in (f"{start}/{find_role(run, 'reader')}", f"/roles/{role}"):
        run.admin.delete(path)
        validate(run, client)
